//! Gets hashes that can be compared: of the same revision, after the same compaction.

use super::cluster::Cluster;
use super::collect::Callers;
use super::facts::{Fault, Hash, Hashes};
use super::visit::Caller;
use proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

type Responses = BTreeMap<u64, Result<Hash, Fault>>;

/// Asks all voters that gave their status; a learner rejects the RPC. A difference is returned only if it was seen twice.
pub(super) async fn collect(
    cluster: &Cluster<'_>,
    callers: &Callers,
    is_required: bool,
    end: Instant,
) -> Hashes {
    let voters: Vec<_> = cluster.voters().filter(|member| member.status.is_some()).collect();
    let asked: Vec<_> = voters
        .iter()
        .filter_map(|member| Some((member.id, callers.get(&member.visit?.url)?.clone())))
        .collect();
    let largest =
        voters.iter().filter_map(|member| member.vitals.as_ref()).map(|it| it.db_in_use_bytes).max();
    match largest {
        _ if asked.len() < 2 => return Hashes::NotAsked,
        Some(bytes) if bytes > UNASKED_BYTES_MAX && !is_required => return Hashes::TooLarge(bytes),
        _ => {}
    }
    // A member that is cut off may be behind the others' compaction.
    let has_quorum = voters.iter().any(|member| member.is_working());
    let current = voters.iter().filter(|member| member.is_working() || !has_quorum);
    let mut revision = current.filter_map(|it| Some(it.vitals.as_ref()?.revision)).min().unwrap_or(0);
    let mut has_differed = false;
    let mut result = Responses::new();
    for _ in 0..ATTEMPTS_MAX {
        let responses = ask(&asked, revision, end).await;
        let hashes: Vec<Hash> = responses.values().flatten().copied().collect();
        let differs = hashes.iter().any(|a| hashes.iter().any(|b| a.contradicts(b)));
        let is_complete = hashes.len() == asked.len() && hashes.iter().all(|it| it.is_comparable(&hashes[0]));
        let is_futile = responses.values().any(|it| matches!(it, Err(Fault::Denied(..) | Fault::Silent)));
        if (differs && has_differed) || (!differs && (is_complete || is_futile)) {
            return Hashes::Asked(responses);
        }
        if differs {
            has_differed = true;
            result = asked.iter().map(|(id, _)| (*id, Err(Fault::other(UNCONFIRMED)))).collect();
        } else {
            // A compaction has come between. An idle cluster agrees on its newest revision, which is requested as 0. A busy
            // one does not, but its responses name a revision for the attempt after that.
            revision = if revision == 0 { hashes.iter().map(|it| it.revision).min().unwrap_or(0) } else { 0 };
            result = responses;
        }
        if timeout_at(end, sleep(PAUSE)).await.is_err() {
            break;
        }
    }
    Hashes::Asked(result)
}

async fn ask(asked: &[(u64, Caller)], revision: i64, end: Instant) -> Responses {
    let mut tasks = JoinSet::new();
    for (id, caller) in asked.iter().cloned() {
        tasks.spawn(async move {
            let limit = end.saturating_duration_since(Instant::now());
            let call = caller
                .call(limit, |client| async move { client.hash_kv(pb::HashKvRequest { revision }).await });
            let response = timeout_at(end, call).await.unwrap_or(Err(Fault::Silent));
            (id, response.and_then(|response| hash_of(id, revision, &response)))
        });
    }
    tasks.join_all().await.into_iter().collect()
}

fn hash_of(id: u64, requested: i64, response: &pb::HashKvResponse) -> Result<Hash, Fault> {
    let header = response.header.unwrap_or_default();
    if header.member_id != id {
        return Err(Fault::other("a proxy sent the request to another member"));
    }
    // etcd 3.5 does not name the hashed revision.
    let revision =
        [requested, response.hash_revision].into_iter().find(|it| *it > 0).unwrap_or(header.revision);
    Ok(Hash { compact_revision: response.compact_revision.max(0), revision, value: response.hash })
}

impl Hash {
    pub(super) fn is_comparable(&self, other: &Self) -> bool {
        (self.compact_revision, self.revision) == (other.compact_revision, other.revision)
    }

    pub(super) fn contradicts(&self, other: &Self) -> bool {
        self.is_comparable(other) && self.value != other.value
    }
}

/// A hash reads the whole database.
const UNASKED_BYTES_MAX: u64 = 256_000_000;
const ATTEMPTS_MAX: usize = 10;
const PAUSE: Duration = Duration::from_millis(200);
const UNCONFIRMED: &str = "the hashes differed once, and there was no time to confirm it";
