//! What a context holds: the values of the global flags that say where a cluster is, and who connects. It has no secrets.

use crate::session::CLUSTER_FLAGS;
use cli::{Failure, Flags};
use std::collections::BTreeMap;

/// Values by flag, as they would be given.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub(super) struct Settings(pub BTreeMap<String, String>);

pub(super) const STORED: [&str; 11] = [
    "endpoints",
    "discovery-srv",
    "discovery-srv-name",
    "insecure-discovery",
    "cacert",
    "cert",
    "key",
    "insecure-skip-tls-verify",
    "insecure-transport",
    "user",
    "password-file",
];
pub(super) const PATHS: [&str; 4] = ["cacert", "cert", "key", "password-file"];

impl Settings {
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(flag, value)| (flag.as_str(), value.as_str()))
    }

    /// The SRV domain, or else the endpoints.
    pub(super) fn cluster(&self) -> &str {
        CLUSTER_FLAGS.iter().find_map(|flag| self.0.get(*flag)).map_or("", String::as_str)
    }

    /// Why these settings would not lead to the same cluster from every directory, or must not be stored.
    pub(super) fn check(&self) -> Result<(), String> {
        for (flag, value) in self.iter() {
            if !STORED.contains(&flag) {
                return Err(format!("a context has no setting {flag:?}"));
            }
            if value.is_empty() {
                return Err(format!("{flag} is empty"));
            }
            if PATHS.contains(&flag) && !value.starts_with('/') {
                return Err(format!("{flag} needs an absolute path"));
            }
            if flag == "endpoints" && value.split(',').any(is_relative_socket) {
                return Err("a Unix socket needs an absolute path, as in unix:///run/etcd.sock".to_owned());
            }
        }
        if self.cluster().is_empty() {
            return Err("a context needs endpoints".to_owned());
        }
        Ok(())
    }

    /// Sets the flags that are neither set nor replaced by another that is.
    pub(super) fn fill(&self, flags: &mut Flags) -> Result<(), Failure> {
        let before = flags.clone();
        for (flag, value) in self.iter() {
            let rivals: &[&str] = match flag {
                "endpoints" | "discovery-srv" | "discovery-srv-name" => &CLUSTER_FLAGS,
                "cert" | "key" => &["cert", "key"],
                "password-file" => &["user"],
                _ => &[],
            };
            if !rivals.iter().chain([&flag]).any(|flag| is_set(&before, flag)) {
                flags
                    .set(flag, value)
                    .map_err(|why| Failure::error(format!("invalid {flag} in the context: {why}")))?;
            }
        }
        Ok(())
    }
}

/// An empty `--user` and the like count as omitted.
pub(super) fn is_set(flags: &Flags, flag: &str) -> bool {
    flags.is_given(flag) && !flags.shown(flag).is_empty()
}

fn is_relative_socket(endpoint: &str) -> bool {
    endpoint.trim().split_once(':').is_some_and(|(scheme, path)| {
        matches!(&*scheme.to_ascii_lowercase(), "unix" | "unixs")
            && !path.strip_prefix("//").unwrap_or(path).starts_with(['/', '@'])
    })
}
