//! The releases that peers name in their requests.

use crate::headers::{CLUSTER_ID, FROM, OWN_VERSION, VERSION, parse_id};
use crate::transport::Transport;
use http::HeaderMap;
use membership::PeerRelease;
use types::{ClusterId, MemberId};

/// Senders that are remembered. They need not be members yet, as this member may lag.
const SENDERS_MAX: usize = 64;

/// The last release of each recent sender. A peer that restarts opens its streams again, and so reports an upgrade at once.
#[derive(Debug, Default)]
pub struct PeerReleases(Vec<(MemberId, PeerRelease)>);

impl PeerReleases {
    /// Takes the headers of a request to `transport`. Those of another cluster are ignored.
    /// Returns the sender if it is new or has changed its release.
    pub fn record(&mut self, transport: &Transport, headers: &HeaderMap) -> Option<(MemberId, PeerRelease)> {
        self.record_in(transport.identity().cluster, headers)
    }

    /// The senders with their releases.
    pub fn as_slice(&self) -> &[(MemberId, PeerRelease)] {
        &self.0
    }

    fn record_in(&mut self, cluster: ClusterId, headers: &HeaderMap) -> Option<(MemberId, PeerRelease)> {
        let sender = sender(cluster, headers)?;
        let is_news = !self.0.contains(&sender);
        self.0.retain(|(id, _)| *id != sender.0);
        self.0.insert(0, sender);
        self.0.truncate(SENDERS_MAX);
        is_news.then_some(sender)
    }
}

fn sender(cluster: ClusterId, headers: &HeaderMap) -> Option<(MemberId, PeerRelease)> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let release = match text(OWN_VERSION) {
        Some(own) => PeerRelease::Oxetcd(own.parse().ok()?),
        None => PeerRelease::Etcd(text(VERSION)?.parse().ok()?),
    };
    (text(CLUSTER_ID)? == cluster.to_string()).then_some((parse_id(text(FROM)?)?, release))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Identity;
    use types::Version;

    #[test]
    fn the_last_request_of_each_sender_in_this_cluster_counts() {
        let mut releases = PeerReleases::default();
        let mut call = |id, cluster, go: Option<&str>| {
            let identity = Identity { own: MemberId(id), cluster: ClusterId(cluster), peer_urls: Vec::new() };
            let mut headers = identity.request_headers(None);
            if let Some(release) = go {
                headers.remove(OWN_VERSION);
                headers.insert(VERSION, release.parse().unwrap());
            }
            releases.record_in(ClusterId(1), &headers);
            releases.as_slice().to_vec()
        };
        let go = |patch| (MemberId(7), PeerRelease::Etcd(Version::new(3, 5, patch)));
        assert_eq!(call(7, 1, Some("3.5.33")), [go(33)]);
        assert_eq!(call(7, 1, Some("3.5.37")), [go(37)]);
        assert_eq!(call(7, 2, Some("3.5.33")), [go(37)]);
        assert_eq!(call(7, 1, Some("nonsense")), [go(37)]);
        assert_eq!(
            call(7, 1, None),
            [(MemberId(7), PeerRelease::Oxetcd(types::OWN_VERSION.parse().unwrap()))]
        );
        assert_eq!((8..200).map(|id| call(id, 1, None).len()).max(), Some(SENDERS_MAX));
    }
}
