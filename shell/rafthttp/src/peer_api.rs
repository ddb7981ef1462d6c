//! What members ask each other beside the log.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Method, Response};
use membership::Member;
use membership::bootstrap::{Status, Waiting};
use mvcc::HashAnswer;
use node::PeerHash;
use serde::Deserialize;
use tokio::time::timeout;
use types::{ClusterId, MemberId, Version};

use crate::client::{Client, Error, request};
use crate::headers::{CLUSTER_ID, Identity, Mismatch, PEER_URLS};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// A member reads its whole history for its hash.
const HASH_TIMEOUT: Duration = Duration::from_secs(30);
const SLOW_DISK_BYTES_PER_SECOND: u64 = 20 << 20;
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// In a response to `/version`: the cluster version that the member holds. It counts as its release.
pub const HOLD: http::HeaderName = http::HeaderName::from_static("x-oxetcd-hold-cluster-version");

/// In every response of a member that waits without a usable WAL: the name of a [`Waiting`].
pub const WAITING: http::HeaderName = http::HeaderName::from_static("x-oxetcd-waiting");

/// What a member says at `/version`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct PeerVersion {
    /// Its release.
    pub etcdserver: String,
    /// The version of its cluster, or `not_decided`.
    pub etcdcluster: String,
}

impl Client {
    /// Asks a member for its versions; the first of its `urls` that answers counts.
    ///
    /// # Errors
    /// That of the last URL.
    pub async fn version(&self, urls: &[String]) -> Result<PeerVersion, Error> {
        self.version_and_hold(urls).await.map(|(version, _)| version)
    }

    async fn version_and_hold(&self, urls: &[String]) -> Result<(PeerVersion, Option<Version>), Error> {
        let mut last = Error::Timeout;
        for url in urls {
            let version = self.get(url, "/version").await.and_then(|response| {
                let hold = response.headers().get(HOLD).and_then(|hold| hold.to_str().ok()?.parse().ok());
                let version = serde_json::from_slice(response.body());
                version.map(|version| (version, hold)).map_err(|error| Error::Answer(error.to_string()))
            });
            match version {
                Ok(version) => return Ok(version),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// The members that the one at `url` knows, and the identity of their cluster.
    ///
    /// # Errors
    /// [`Error`].
    pub async fn members(&self, url: &str) -> Result<(ClusterId, Vec<Member>), Error> {
        let response = self.get(url, "/members").await?;
        let id = response.headers().get(CLUSTER_ID).and_then(|id| id.to_str().ok());
        let id = id.and_then(|id| u64::from_str_radix(id, 16).ok());
        let id = id.ok_or_else(|| Error::Answer("no cluster ID".into()))?;
        let members =
            Member::list_from_json(response.body()).map_err(|error| Error::Answer(error.to_string()))?;
        if membership::address::owner(url, &members).is_none() {
            self.forget(url);
        }
        Ok((ClusterId(id), members))
    }

    /// Sends a request with this `query` to `url`, on a path that proxies for Raft pass on.
    ///
    /// # Errors
    /// [`Error`]; the status of a response does not matter.
    pub async fn ping(&self, url: &str, query: &str) -> Result<(), Error> {
        self.get(url, &format!("/raft/probing?{query}")).await.map(drop)
    }

    /// Whether a member of `cluster` that is not `id` responds at `url`.
    ///
    /// No response names its sender. But a stream request from `id` to nobody gets status 412 from a peer of `id`, and 404
    /// from `id` itself. Neither opens a stream.
    pub async fn is_other_member(&self, url: &str, cluster: ClusterId, id: MemberId) -> bool {
        self.knock(url, cluster, id)
            .await
            .is_some_and(|it| Mismatch::parse(it.body()) == Some(Mismatch::Addressee))
    }

    /// Whether the member at `url` has recorded the removal of `id` from `cluster`.
    pub async fn has_removed(&self, url: &str, cluster: ClusterId, id: MemberId) -> bool {
        self.knock(url, cluster, id).await.is_some_and(|response| response.status() == 410)
    }

    /// A stream request from `id` to nobody.
    async fn knock(&self, url: &str, cluster: ClusterId, id: MemberId) -> Option<Response<Bytes>> {
        let mut headers =
            Identity { own: id, cluster, peer_urls: Vec::new() }.request_headers(Some(MemberId(0)));
        // The receiver would dial them.
        headers.remove(PEER_URLS);
        let request = request(Method::GET, &format!("/raft/stream/message/{id}"), headers, Bytes::new());
        timeout(ANSWER_TIMEOUT, self.ask(url, request, ANSWER_BYTES_MAX)).await.ok()?.ok()
    }

    /// Whether the member at `url` runs, or waits without a usable WAL.
    ///
    /// # Errors
    /// [`Error`].
    pub async fn status(&self, url: &str) -> Result<Status, Error> {
        Self::status_in(&self.get(url, "/members").await?)
    }

    /// As [`Client::status`], with its errors, but a member that waits must confirm that `url` is its own.
    pub async fn confirmed_status(&self, url: &str) -> Result<Status, Error> {
        let response = self.get(url, "/members").await?;
        if response.headers().contains_key(WAITING) && !crate::addressee::is_confirmed(&response) {
            return Err(Error::Refused(
                "an empty member of a release before 0.5.0 responds, which may be of another cluster; run the same release on all".into(),
            ));
        }
        Self::status_in(&response)
    }

    fn status_in(response: &Response<Bytes>) -> Result<Status, Error> {
        if let Some(waiting) =
            response.headers().get(WAITING).and_then(|name| Waiting::parse(name.as_bytes()))
        {
            return Ok(Status::Waiting(waiting));
        }
        if !response.headers().contains_key(CLUSTER_ID) {
            return Err(Error::Status(response.status().as_u16()));
        }
        let members = Member::list_from_json(response.body());
        members.map(Status::Running).map_err(|error| Error::Answer(error.to_string()))
    }

    /// Whether the member at `url` says that its cluster is on the way to an older release.
    ///
    /// # Errors
    /// [`Error`]; members of 3.4 do not know the question.
    pub async fn downgrade_is_enabled(&self, url: &str) -> Result<bool, Error> {
        let response = self.get(url, "/downgrade/enabled").await?;
        if !response.status().is_success() {
            return Err(Error::Status(response.status().as_u16()));
        }
        match response.body().trim_ascii() {
            b"true" => Ok(true),
            b"false" => Ok(false),
            _ => Err(Error::Answer("neither true nor false".into())),
        }
    }

    /// The hash of the history up to `revision` at the member with `urls`.
    ///
    /// # Errors
    /// [`Error::Refused`] with the member's words if it cannot tell, else that of the last URL.
    pub async fn hash(
        &self,
        member: MemberId,
        urls: &[String],
        cluster: ClusterId,
        revision: i64,
    ) -> Result<PeerHash, Error> {
        self.hash_of_size(member, urls, cluster, revision, 0).await
    }

    /// As [`Client::hash`], with its errors, but also waits for as long as a slow disk takes to read `size_bytes`.
    pub async fn hash_of_size(
        &self,
        member: MemberId,
        urls: &[String],
        cluster: ClusterId,
        revision: i64,
        size_bytes: u64,
    ) -> Result<PeerHash, Error> {
        let allowed = HASH_TIMEOUT + Duration::from_secs(size_bytes / SLOW_DISK_BYTES_PER_SECOND);
        let mut last = Error::Timeout;
        for url in urls {
            let body = format!("{{\"revision\":{revision}}}");
            let mut request = request(Method::GET, "/members/hashkv", HeaderMap::new(), Bytes::from(body));
            let id = HeaderValue::from_str(&cluster.to_string()).unwrap_or(HeaderValue::from_static(""));
            request.headers_mut().insert(CLUSTER_ID, id);
            request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            let asked = self.ask(url, request, ANSWER_BYTES_MAX);
            match timeout(allowed, asked).await.unwrap_or(Err(Error::Timeout)) {
                Ok(response) if response.status() == 200 => {
                    let answer: HashJson = serde_json::from_slice(response.body())
                        .map_err(|error| Error::Answer(error.to_string()))?;
                    return Ok(answer.into_hash(member));
                }
                Ok(response) => {
                    return Err(Error::Refused(String::from_utf8_lossy(response.body()).trim().to_owned()));
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn get(&self, url: &str, path: &str) -> Result<Response<Bytes>, Error> {
        let asked =
            self.ask(url, request(Method::GET, path, HeaderMap::new(), Bytes::new()), ANSWER_BYTES_MAX);
        timeout(ANSWER_TIMEOUT, asked).await.unwrap_or(Err(Error::Timeout))
    }
}

/// What a member says at `/members/hashkv`; numbers that are 0 are left out.
#[derive(Default, Deserialize)]
#[serde(default)]
struct HashJson {
    header: HeaderJson,
    hash: u32,
    compact_revision: i64,
    hash_revision: i64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct HeaderJson {
    revision: i64,
}

impl HashJson {
    fn into_hash(self, member: MemberId) -> PeerHash {
        let Self { header, hash, compact_revision, hash_revision } = self;
        PeerHash {
            member,
            revision: header.revision,
            answer: HashAnswer { hash, compact_revision, hash_revision },
        }
    }
}

/// The lowest release among members that have `urls`, and whether all of them have said theirs.
/// `failed` gets the position and the error of each member that did not respond.
pub async fn lowest_release(
    client: &Rc<Client>,
    members: Vec<Vec<String>>,
    failed: impl Fn(usize, &Error),
) -> (Option<Version>, bool) {
    // All at once: one that does not answer keeps nobody waiting.
    let ask = |urls: Vec<String>| {
        let client = client.clone();
        os::unwind::spawn_local(async move { client.version_and_hold(&urls).await })
    };
    let asked: Vec<_> = members.into_iter().map(ask).collect();
    let mut lowest: Option<Version> = None;
    let mut is_complete = true;
    for (position, answer) in asked.into_iter().enumerate() {
        let version =
            answer.await.ok().and_then(|result| result.inspect_err(|error| failed(position, error)).ok());
        let release = version.and_then(|(version, hold)| hold.or(version.etcdserver.parse::<Version>().ok()));
        is_complete &= release.is_some();
        lowest = lowest.into_iter().chain(release.map(Version::level)).min();
    }
    (lowest, is_complete)
}
