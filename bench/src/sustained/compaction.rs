//! Compacts each minute to the revision of a minute earlier, as kube-apiserver does.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use proto::etcdserverpb::{CompactionRequest, CompactionResponse};

use super::workload::RESOURCES;
use super::{LEADER, MEMBERS, Shared};
use crate::client::Client;

/// How far the clients have come.
pub(super) struct Revisions {
    /// Of the newest acknowledged write.
    pub(super) written: AtomicI64,
    /// Of the last event or progress notification, by API server and resource.
    pub(super) watched: [[AtomicI64; RESOURCES.len()]; MEMBERS],
    /// By API server, a lower bound for its list in progress; `i64::MAX` without one.
    pub(super) listed: [AtomicI64; MEMBERS],
}

impl Revisions {
    pub(super) fn new(start: i64) -> Revisions {
        Revisions {
            written: start.into(),
            watched: [[start; RESOURCES.len()]; MEMBERS].map(|watchers| watchers.map(AtomicI64::new)),
            listed: [i64::MAX; MEMBERS].map(AtomicI64::new),
        }
    }
}

/// Returns how many compactions a watcher or a list held back. In a scaled run a member can stall for longer than the
/// interval, and its clients would otherwise lose their revisions.
pub(super) async fn run(shared: &Shared) -> anyhow::Result<usize> {
    let Shared { clock, revisions, targets, .. } = shared;
    let client = Client::connect(&targets[LEADER]).await?;
    let (mut next, mut compacted, mut held_back) = (revisions.written.load(Relaxed), 0, 0);
    for seconds in TIMES_SECONDS {
        clock.sleep_until(clock.scaled(seconds)).await;
        let wanted = std::mem::replace(&mut next, revisions.written.load(Relaxed));
        let in_use = revisions.watched.iter().flatten().chain(&revisions.listed);
        let revision = in_use.map(|revision| revision.load(Relaxed)).fold(wanted, i64::min);
        held_back += usize::from(revision < wanted);
        if revision > compacted {
            let request = CompactionRequest { revision, physical: false };
            client.unary::<CompactionResponse>("etcdserverpb.KV/Compact", &request).await?;
            compacted = revision;
        }
    }
    Ok(held_back)
}

pub(super) const TIMES_SECONDS: [u32; 5] = [30, 90, 150, 210, 270];
