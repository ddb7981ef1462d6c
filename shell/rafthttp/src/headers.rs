//! What members say about themselves in every request, and the checks of it.

use http::header::HeaderName;
use http::{HeaderMap, HeaderValue};
use net::HttpResponse;
use types::{ClusterId, MemberId, Version};

/// The cluster, in requests and answers.
pub const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");
pub(crate) const FROM: HeaderName = HeaderName::from_static("x-server-from");
const TO: HeaderName = HeaderName::from_static("x-raft-to");
pub(crate) const VERSION: HeaderName = HeaderName::from_static("x-server-version");
/// Ours alone: members of Go etcd of the same release say everything else too.
pub(crate) const OWN_VERSION: HeaderName = HeaderName::from_static("x-oxetcd-version");
const CLUSTER_VERSION_MIN: HeaderName = HeaderName::from_static("x-min-cluster-version");
pub(crate) const PEER_URLS: HeaderName = HeaderName::from_static("x-peerurls");

/// Why a peer's request gets status 412. Only the body tells these apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mismatch {
    Cluster,
    Addressee,
    Version,
}

impl Mismatch {
    const ALL: [Self; 3] = [Self::Cluster, Self::Addressee, Self::Version];

    /// The body, which scripts also search the server log for.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Cluster => "cluster ID mismatch",
            Self::Addressee => "to field mismatch",
            Self::Version => "incompatible version",
        }
    }

    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|mismatch| body.trim_ascii() == mismatch.text().as_bytes())
    }
}

/// The oldest cluster version that this release takes part in.
const OLDEST: Version = Version::new(3, 0, 0);
/// What a member without headers about it is taken for.
const UNSAID: Version = Version::new(2, 0, 0);

/// Who a member is.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The member.
    pub own: MemberId,
    /// Its cluster.
    pub cluster: ClusterId,
    /// Where others reach it (`--initial-advertise-peer-urls`).
    pub peer_urls: Vec<String>,
}

impl Identity {
    /// The headers of every request to another member; `to` for streams.
    pub(crate) fn request_headers(&self, to: Option<MemberId>) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(FROM, value(&self.own.to_string()));
        headers.insert(VERSION, value(&types::ETCD_VERSION.to_string()));
        headers.insert(OWN_VERSION, value(types::OWN_VERSION));
        headers.insert(CLUSTER_VERSION_MIN, value(&OLDEST.to_string()));
        headers.insert(CLUSTER_ID, value(&self.cluster.to_string()));
        headers.insert(PEER_URLS, value(&self.peer_urls.join(",")));
        if let Some(to) = to {
            headers.insert(TO, value(&to.to_string()));
        }
        headers
    }

    /// Adds what every answer says.
    pub(crate) fn sign(&self, response: &mut HttpResponse) {
        response.headers_mut().insert(CLUSTER_ID, value(&self.cluster.to_string()));
    }

    /// Adds what the answers about streams say; without the version the other member takes us for too old.
    pub(crate) fn sign_stream(&self, response: &mut HttpResponse) {
        self.sign(response);
        response.headers_mut().insert(VERSION, value(&types::ETCD_VERSION.to_string()));
    }

    /// Refuses who speaks another version, or belongs to another cluster, with a status and a text.
    pub(crate) fn check(&self, headers: &HeaderMap) -> Result<Sender, (u16, &'static str)> {
        let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
        let version = |name| text(name).map_or(Some(UNSAID), |text| text.parse::<Version>().ok());
        let fits = version(VERSION).is_some_and(|version| version.level() >= OLDEST)
            && version(CLUSTER_VERSION_MIN).is_some_and(|min| min.level() <= types::ETCD_VERSION.level());
        let is_foreign = text(CLUSTER_ID).unwrap_or_default() != self.cluster.to_string();
        if !fits || is_foreign {
            let (message, reason) = if fits {
                ("request cluster ID mismatch", Mismatch::Cluster.text())
            } else {
                ("failed version compatibility check", Mismatch::Version.text())
            };
            tracing::warn!(
                "local-member-id" = %self.own,
                "local-member-cluster-id" = %self.cluster,
                "local-member-server-version" = %types::ETCD_VERSION,
                "local-member-server-minimum-cluster-version" = %OLDEST,
                "remote-peer-server-name" = text(FROM).unwrap_or_default(),
                "remote-peer-server-version" = text(VERSION).unwrap_or_default(),
                "remote-peer-server-minimum-cluster-version" = text(CLUSTER_VERSION_MIN).unwrap_or_default(),
                "remote-peer-cluster-id" = text(CLUSTER_ID).unwrap_or_default(),
                "{message}"
            );
            return Err((412, reason));
        }
        let urls = text(PEER_URLS).unwrap_or_default();
        let urls: Result<Vec<String>, _> =
            urls.split(',').map(|url| types::Url::parse(url).map(String::from)).collect();
        Ok(Sender {
            id: text(FROM).and_then(parse_id),
            release: version(VERSION).unwrap_or(UNSAID),
            is_go: !headers.contains_key(OWN_VERSION),
            to: text(TO).map(str::to_owned),
            // Those that cannot be reached are as good as none.
            peer_urls: urls.unwrap_or_default(),
        })
    }
}

/// What a request says of who sent it.
#[derive(Debug)]
pub(crate) struct Sender {
    pub id: Option<MemberId>,
    pub release: Version,
    /// It runs Go etcd.
    pub is_go: bool,
    /// Whom it takes us for.
    pub to: Option<String>,
    pub peer_urls: Vec<String>,
}

/// The cluster ID of a peer that rejected a request for having another.
pub(crate) fn foreign_cluster(response: &http::Response<bytes::Bytes>) -> Option<&str> {
    let is_foreign = response.status() == 412 && Mismatch::parse(response.body()) == Some(Mismatch::Cluster);
    is_foreign.then(|| response.headers().get(CLUSTER_ID).and_then(|id| id.to_str().ok()).unwrap_or_default())
}

pub(crate) fn parse_id(text: &str) -> Option<MemberId> {
    membership::parse_member_id(text.as_bytes()).ok().filter(|id| id.0 != 0)
}

fn value(text: &str) -> HeaderValue {
    // URLs are checked when flags are read; whatever passes there and fits no header is left out.
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity() -> Identity {
        Identity { own: MemberId(0xa), cluster: ClusterId(0xc), peer_urls: vec!["http://h:1".into()] }
    }

    #[test]
    fn a_member_is_known_by_its_headers() {
        let headers = identity().request_headers(Some(MemberId(0xb)));
        let sender = identity().check(&headers).unwrap();
        assert_eq!((sender.id, sender.to.as_deref()), (Some(MemberId(0xa)), Some("b")));
        assert_eq!(sender.peer_urls, ["http://h:1"]);
    }

    #[test]
    fn other_clusters_and_versions_are_refused() {
        let refused = |name: HeaderName, value: Option<&'static str>| {
            let mut headers = identity().request_headers(None);
            match value {
                Some(value) => drop(headers.insert(name, HeaderValue::from_static(value))),
                None => drop(headers.remove(name)),
            }
            identity().check(&headers).err().map(|(status, _)| status)
        };
        assert_eq!(refused(CLUSTER_ID, Some("d")), Some(412));
        assert_eq!(refused(VERSION, None), Some(412), "as old as 2.0");
        assert_eq!(refused(VERSION, Some("nonsense")), Some(412));
        assert_eq!(refused(VERSION, Some("3.4.0")), None);
        assert_eq!(refused(VERSION, Some("4.0.0")), None, "the newer one decides");
        assert_eq!(refused(CLUSTER_VERSION_MIN, Some("3.99.0")), Some(412));
        assert_eq!(refused(FROM, None), None);
    }

    #[test]
    fn every_mismatch_is_parsed_from_its_body() {
        for mismatch in Mismatch::ALL {
            assert_eq!(Mismatch::parse(format!("{}\n", mismatch.text()).as_bytes()), Some(mismatch));
        }
        assert_eq!(Mismatch::parse(b"cluster ID mismatch: stale"), None);
    }
}
