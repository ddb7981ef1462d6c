//! Compacts each minute to the revision of a minute earlier, as kube-apiserver does.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use proto::etcdserverpb::{CompactionRequest, CompactionResponse};

use super::constants::LEADER;
use super::shared::Shared;
use crate::harness::client::Client;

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
    for seconds in COMPACTION_SECONDS {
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

pub(crate) const COMPACTION_SECONDS: [u32; 5] = [30, 90, 150, 210, 270];
