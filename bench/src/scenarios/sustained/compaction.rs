//! Compacts each minute to the revision of a minute earlier, as kube-apiserver does.

use std::ops::Range;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use proto::etcdserverpb::{CompactionRequest, CompactionResponse};

use super::workload::RESOURCES;
use super::{LEADER, MEMBERS, Shared};
use crate::harness::client::Client;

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

#[derive(Default)]
pub(super) struct Compactions {
    /// Of each RPC. The members remove the revisions afterwards.
    pub(super) times: Vec<Range<Duration>>,
    /// How many a watcher or a list held back. In a scaled run a member can stall for longer than the interval, and its
    /// clients would otherwise lose their revisions.
    pub(super) held_back: usize,
}

pub(super) async fn run(shared: &Shared) -> anyhow::Result<Compactions> {
    let Shared { clock, revisions, targets, .. } = shared;
    let client = Client::connect(&targets[LEADER]).await?;
    let (mut next, mut compacted, mut done) = (revisions.written.load(Relaxed), 0, Compactions::default());
    for seconds in TIMES_SECONDS {
        clock.sleep_until(clock.scaled(seconds)).await;
        let wanted = std::mem::replace(&mut next, revisions.written.load(Relaxed));
        let in_use = revisions.watched.iter().flatten().chain(&revisions.listed);
        let revision = in_use.map(|revision| revision.load(Relaxed)).fold(wanted, i64::min);
        done.held_back += usize::from(revision < wanted);
        if revision > compacted {
            let (start, request) = (clock.now(), CompactionRequest { revision, physical: false });
            client.unary::<CompactionResponse>("etcdserverpb.KV/Compact", &request).await?;
            done.times.push(start..clock.now());
            compacted = revision;
        }
    }
    Ok(done)
}

pub(super) const TIMES_SECONDS: [u32; 5] = [30, 90, 150, 210, 270];
