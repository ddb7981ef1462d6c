//! What the directory at a discovery URL means.
//!
//! `_config/size` holds the number of founders. Each member creates a key named after its ID, whose value is its part of
//! `--initial-cluster`. The first ones by creation index are the cluster.

use crate::{Members, Url};
use serde::Deserialize;
use std::collections::BTreeSet;

/// Why discovery fails for good. Each text begins as Go's does.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say it")]
pub enum Error {
    #[error("discovery: size key not found; set _config/size below the discovery URL")]
    SizeNotFound,
    #[error("discovery: size key is bad; set _config/size to a positive number")]
    BadSize,
    #[error(
        "discovery: cluster is full; add this member with 'etcdctl member add', or use a new discovery URL"
    )]
    Full,
    #[error(
        "discovery: found duplicate id; this member has registered before: check --data-dir, or use a new discovery URL"
    )]
    DuplicateId,
    #[error("discovery: found duplicate name; give each member its own --name and use a new discovery URL")]
    DuplicateName,
    #[error(
        "discovery cluster has duplicate url {0}; give each member its own peer URLs and use a new discovery URL"
    )]
    DuplicateUrl(String),
    #[error("discovery: invalid URL in the registration {0:?}; use a new discovery URL")]
    InvalidUrl(String),
    #[error("discovery: bad discovery endpoint: {0}; check --discovery and --discovery-proxy")]
    BadEndpoint(String),
}

/// A v2 key or directory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Node {
    key: String,
    value: String,
    created_index: u64,
    nodes: Vec<Node>,
}

impl Node {
    fn name(&self) -> &str {
        self.key.rsplit('/').next().unwrap_or_default()
    }
}

/// The founders that have registered so far.
#[derive(Debug)]
pub struct Registry {
    size: usize,
    founders: Vec<Node>,
}

impl Registry {
    /// From the key `_config/size` and the directory.
    ///
    /// # Errors
    /// [`Error::BadSize`].
    pub fn new(size: &Node, directory: Node) -> Result<Self, Error> {
        let size = size.value.parse().ok().filter(|size| *size > 0).ok_or(Error::BadSize)?;
        let mut founders = directory.nodes;
        founders.retain(|node| node.name() != "_config");
        founders.sort_by_key(|node| node.created_index);
        founders.truncate(size);
        Ok(Self { size, founders })
    }

    /// How many founders have yet to register.
    pub fn missing(&self) -> usize {
        self.size - self.founders.len()
    }

    /// Whether the member `id` is among the founders.
    ///
    /// # Errors
    /// [`Error::Full`] if it cannot become one either.
    pub fn includes(&self, id: &str) -> Result<bool, Error> {
        let is_founder = self.founders.iter().any(|node| node.name() == id);
        if is_founder || self.missing() > 0 { Ok(is_founder) } else { Err(Error::Full) }
    }

    /// The founders with their peer URLs.
    ///
    /// # Errors
    /// A registration is malformed, or two share a name or URL.
    pub fn members(&self) -> Result<Members, Error> {
        let (mut members, mut seen) = (Members::new(), BTreeSet::new());
        for pair in self.founders.iter().flat_map(|node| node.value.split(',')) {
            let (name, url) = pair.split_once('=').unwrap_or_default();
            let url = Url::parse(url).map_err(|_| Error::InvalidUrl(pair.to_owned()))?;
            if !seen.insert(url.clone()) {
                return Err(Error::DuplicateUrl(url.to_string()));
            }
            members.entry(name.to_owned()).or_default().push(url);
        }
        members.values_mut().for_each(|urls| urls.sort());
        if members.len() == self.founders.len() { Ok(members) } else { Err(Error::DuplicateName) }
    }
}

/// The value that a member registers.
pub fn registration(name: &str, peer_urls: &[String]) -> String {
    let mut pairs: Vec<_> = peer_urls.iter().map(|url| format!("{name}={url}")).collect();
    pairs.sort();
    pairs.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registry(size: &str, entries: &[(u64, &str)]) -> Result<Registry, Error> {
        let node = |&(index, value): &(u64, &str)| Node {
            key: format!("/t/{index}"),
            value: value.into(),
            created_index: index,
            nodes: Vec::new(),
        };
        let config = Node { key: "/t/_config".into(), ..Node::default() };
        Registry::new(
            &node(&(0, size)),
            Node { nodes: entries.iter().map(node).chain([config]).collect(), ..Node::default() },
        )
    }

    #[test]
    fn the_first_to_register_are_the_founders() {
        let entries = [(9, "a=http://a:1"), (3, "b=http://b:2,b=http://b:1"), (5, "c=http://c:1")];
        let full = registry("2", &entries).unwrap();
        assert_eq!((full.includes("5"), full.includes("9")), (Ok(true), Err(Error::Full)));
        assert_eq!(crate::join_urls(&full.members().unwrap()["b"]), "http://b:1,http://b:2");
        let open = registry("4", &entries).unwrap();
        assert_eq!((open.missing(), open.includes("7")), (1, Ok(false)));
    }

    #[test]
    fn bad_sizes_and_registrations_are_rejected() {
        for size in ["", "0", "-1", "99999999999999999999"] {
            assert_eq!(registry(size, &[]).unwrap_err(), Error::BadSize);
        }
        let error =
            |second| registry("2", &[(1, "a=http://a:1"), (2, second)]).unwrap().members().unwrap_err();
        assert_eq!(error("a=http://b:1"), Error::DuplicateName);
        assert_eq!(error("b=http://a:1"), Error::DuplicateUrl("http://a:1".into()));
        assert_eq!(error("b"), Error::InvalidUrl("b".into()));
    }
}
