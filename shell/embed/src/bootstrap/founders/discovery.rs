//! How the members of a new cluster find each other through another etcd (`--discovery-endpoints`).
//!
//! Source: etcd's `v3discovery`. The operator writes the cluster size to `_config/size`. Each member registers under `members`,
//! and the first ones to do so form the cluster.

use crate::bootstrap::peers::joining::JoinError;
use client::Client;
use proto::etcdserverpb::{PutRequest, RangeRequest, RangeResponse};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::runtime::{Builder, LocalOptions};

/// Between two polls of the registered members.
const PAUSE: Duration = Duration::from_millis(500);

/// The settings of v3 discovery, in which the members of a new cluster find each other through another etcd.
#[derive(Clone, Debug)]
pub struct Discovery {
    /// The client configuration for the discovery service.
    pub service: client::Config,
    /// The cluster's name in the discovery service (`--discovery-token`).
    pub token: String,
}

/// Names with their peer URLs.
type Members = Vec<(String, Vec<String>)>;

impl Discovery {
    /// Registers the member `name` with its peer `urls`, and waits until all members have registered.
    ///
    /// # Errors
    /// [`JoinError::Discovery`] if the size key is missing or invalid, or the cluster is full. Failed requests are retried indefinitely.
    pub(crate) fn find(&self, name: &str, urls: &[String]) -> Result<Members, JoinError> {
        let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default())?;
        runtime.block_on(async {
            let client = Client::new(self.service.clone()).map_err(|error| JoinError::Discovery(error.to_string()))?;
            let own = format!("{}/{}", self.members_key(), membership::member_id(urls, &self.token, None));
            let mut is_registered = false;
            loop {
                match self.look(&client, &own, is_registered).await? {
                    Some(Look::Complete(members)) if is_registered => return Ok(members),
                    Some(_) if !is_registered => {
                        let text: Vec<String> = urls.iter().map(|url| format!("{name}={url}")).collect();
                        let put =
                            PutRequest { key: own.clone().into(), value: text.join(",").into(), ..PutRequest::default() };
                        match client.put(put).await {
                            Ok(_) => {
                                tracing::info!("memberKey" = %own, "register member itself successfully");
                                is_registered = true;
                                continue;
                            }
                            Err(error) => tracing::warn!(%error, "failed to register members itself to the discovery service"),
                        }
                    }
                    Some(Look::Waiting(found, size)) => {
                        tracing::info!("clusterSize" = size, "found-peers" = found, "waiting for peers from discovery service");
                    }
                    _ => {}
                }
                tokio::time::sleep(PAUSE).await;
            }
        })
    }

    fn members_key(&self) -> String {
        format!("/_etcd/registry/{}/members", self.token)
    }

    /// The registered members; `None` if the service does not respond.
    async fn look(&self, client: &Client, own: &str, is_registered: bool) -> Result<Option<Look>, JoinError> {
        let size_key = format!("/_etcd/registry/{}/_config/size", self.token);
        let Some(size) = get(client, size_key.into_bytes(), Vec::new()).await else { return Ok(None) };
        let refused = |text: &str| JoinError::Discovery(text.into());
        let size = size.kvs.first().ok_or_else(|| refused("discovery: size key not found"))?;
        let size = cluster_size(&size.value).ok_or_else(|| refused("discovery: size key is bad"))?;
        let prefix = self.members_key().into_bytes();
        let mut end = prefix.clone();
        // The prefix ends in a letter, so this cannot overflow.
        end.last_mut().into_iter().for_each(|last| *last += 1);
        let Some(mut found) = get(client, prefix, end).await else { return Ok(None) };
        found.kvs.sort_by_key(|pair| pair.create_revision);
        found.kvs.truncate(size);
        let is_own = found.kvs.iter().any(|pair| pair.key == own.as_bytes());
        if found.kvs.len() == size && !is_own {
            return Err(refused("discovery: cluster is full"));
        }
        if found.kvs.len() < size || !is_registered {
            return Ok(Some(Look::Waiting(found.kvs.len(), size)));
        }
        let values = found.kvs.iter().map(|pair| String::from_utf8_lossy(&pair.value));
        let mut members = BTreeMap::<String, Vec<String>>::new();
        for part in values.collect::<Vec<_>>().join(",").split(',') {
            let (name, url) =
                part.trim().split_once('=').ok_or_else(|| refused("discovery: invalid peer URL"))?;
            members.entry(name.to_owned()).or_default().push(url.to_owned());
        }
        Ok(Some(Look::Complete(members.into_iter().collect())))
    }
}

/// Parses the value of the size key.
fn cluster_size(value: &[u8]) -> Option<usize> {
    str::from_utf8(value).ok()?.parse().ok().filter(|size| *size > 0)
}

enum Look {
    /// The number of registered members, and the cluster size.
    Waiting(usize, usize),
    Complete(Members),
}

async fn get(client: &Client, key: Vec<u8>, range_end: Vec<u8>) -> Option<RangeResponse> {
    let request = RangeRequest { key: key.into(), range_end: range_end.into(), ..RangeRequest::default() };
    let answer = client.range(request).await;
    answer.inspect_err(|error| tracing::warn!(%error, "failed to query the discovery service")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A size of -1 made Go etcd hang or crash (security audit of 2020).
    #[test]
    fn a_cluster_has_at_least_one_member() {
        assert_eq!(cluster_size(b"3"), Some(3));
        for text in [&b"0"[..], b"-1", b"", b"three", b"99999999999999999999", b"\xff"] {
            assert_eq!(cluster_size(text), None, "{text:?}");
        }
    }
}
