//! Corruption checks: members compare hashes of their history, and the leader raises the CORRUPT alarm.
//!
//! Source: etcd's `corrupt.go`.

use crate::maintenance::hash_at;
use crate::wait::all;
use crate::{Error, Host, Result, propose, read};
use backend::CompactionHash;
use mvcc::HashAnswer;
use node::{Contradiction, PeerHash, minority};
use proto::etcdserverpb::AlarmType;
use std::time::Duration;
use types::MemberId;

/// What a check found, for the server log.
#[derive(Clone, Debug)]
pub enum Finding {
    /// A peer gave no hash, and why.
    Unreachable(MemberId, String),
    /// This member and a peer have different hashes of the same history.
    DifferentHash(HashAnswer, PeerHash),
    /// They have compacted at different revisions, so their hashes say nothing.
    DifferentCompaction(HashAnswer, PeerHash),
    /// This member hashed the same history twice with different results.
    UnstableHash(HashAnswer, HashAnswer),
    /// A follower contradicts the leader, whose hash comes with its newest revision and compacted revision.
    Follower(HashAnswer, PeerHash, Contradiction),
    /// A member disagrees with the quorum about a compaction; member 0 if no quorum agrees.
    CompactionMismatch(CompactionHash, MemberId),
    /// The alarm could not be raised.
    AlarmFailed(Error),
}

/// Compares with the peers before clients are served; returns whether none has a different history.
///
/// # Errors
/// The local history cannot be hashed.
pub async fn check_at_start(host: &impl Host, mut report: impl FnMut(Finding)) -> Result<bool> {
    let own = hash_at(host, 0).await?;
    let mut is_consistent = true;
    for peer in peer_hashes(host, own.hash_revision).await? {
        match peer {
            Ok(peer) if peer.differs_from(&own) => {
                report(Finding::DifferentHash(own, peer));
                is_consistent = false;
            }
            Ok(peer) if peer.answer.hash != own.hash => report(Finding::DifferentCompaction(own, peer)),
            Ok(_) => {}
            Err(finding) => report(finding),
        }
    }
    Ok(is_consistent)
}

/// Runs `check` after every `pause` at whose end this member leads.
pub async fn repeat_as_leader(host: &impl Host, pause: Duration, check: impl AsyncFn()) {
    loop {
        host.sleep(pause).await;
        if host.leader() == Some(host.settings().id) {
            check().await;
        }
    }
}

/// Compares the newest data with that of the peers; returns how many responded.
///
/// # Errors
/// The local history cannot be hashed, or the read index fails.
pub async fn check_data(host: &impl Host, mut report: impl FnMut(Finding)) -> Result<usize> {
    let first = hash_at(host, 0).await?;
    let peers: Vec<PeerHash> = peer_hashes(host, first.hash_revision).await?.into_iter().flatten().collect();
    let revision = read::linearizable_view(host).await?.state.store.revision();
    let second = hash_at(host, 0).await?;
    if contradict(first, second) {
        report(Finding::UnstableHash(first, second));
        raise_alarm(host, host.settings().id, report).await;
        return Ok(0);
    }
    let contradicts =
        |peer: &PeerHash| Some((*peer, peer.contradicts(&first, revision, second.compact_revision)?));
    if let Some((peer, contradiction)) = peers.iter().find_map(contradicts) {
        let leader = HashAnswer { hash: first.hash, hash_revision: revision, ..second };
        report(Finding::Follower(leader, peer, contradiction));
        raise_alarm(host, peer.member, report).await;
    }
    Ok(peers.len())
}

/// Compares the hashes of recent compactions, newest first, until all members have one; returns how many were compared.
///
/// # Errors
/// The member has not started.
pub async fn check_compactions(host: &impl Host, mut report: impl FnMut(Finding)) -> Result<usize> {
    let (hashes, members) =
        host.view().map(|view| (view.compaction_hashes.clone(), view.state.cluster.members().len()))?;
    for (earlier, hash) in hashes.iter().rev().enumerate() {
        // A peer may not have reached this compaction yet, or have forgotten it.
        let is_comparable = |peer: &PeerHash| peer.answer.compact_revision == hash.compact_revision;
        let peers = peer_hashes(host, hash.revision).await?.into_iter().flatten().filter(is_comparable);
        let mut found: Vec<(MemberId, u32)> = peers.map(|peer| (peer.member, peer.answer.hash)).collect();
        found.push((host.settings().id, hash.hash));
        let wrong = minority(&found, members);
        for member in &wrong {
            report(Finding::CompactionMismatch(*hash, *member));
            raise_alarm(host, *member, &mut report).await;
        }
        if !wrong.is_empty() || found.len() == members {
            return Ok(earlier + 1);
        }
    }
    Ok(hashes.len())
}

async fn peer_hashes(host: &impl Host, revision: i64) -> Result<Vec<std::result::Result<PeerHash, Finding>>> {
    let cluster = host.view()?.state.cluster.clone();
    let peers = cluster.members().filter(|member| member.id != host.settings().id);
    let requests = peers.map(|peer| async move {
        host.peer_hash(peer, revision).await.map_err(|error| Finding::Unreachable(peer.id, error))
    });
    Ok(all(requests).await)
}

/// Whether the same history gave two hashes.
fn contradict(first: HashAnswer, second: HashAnswer) -> bool {
    first.hash != second.hash && HashAnswer { hash: first.hash, ..second } == first
}

/// Raises [`apply::Alarm::ROLLBACK`].
///
/// # Errors
/// The proposal failed or timed out.
pub async fn raise_rollback_alarm(host: &impl Host) -> Result<()> {
    propose::raise_alarm(host, types::ROLLBACK_ALARM_ID, AlarmType::Corrupt).await
}

async fn raise_alarm(host: &impl Host, member: MemberId, mut report: impl FnMut(Finding)) {
    if let Err(error) = propose::raise_alarm(host, member, AlarmType::Corrupt).await {
        report(Finding::AlarmFailed(error));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_two_hashes_of_one_history_contradict_each_other() {
        let first = HashAnswer { hash: 1, compact_revision: 5, hash_revision: 9 };
        assert!(!contradict(first, first));
        assert!(contradict(first, HashAnswer { hash: 2, ..first }));
        assert!(!contradict(first, HashAnswer { hash: 2, hash_revision: 10, ..first }));
        assert!(!contradict(first, HashAnswer { hash: 2, compact_revision: 6, ..first }));
    }
}
