//! What each new view adds to the counters that operators read.

use apply::{Alarm, Counts, RequestKind};
use node::View;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use types::MemberId;
use v3rpc::stats::MemberStats;

/// What the views before have told.
#[derive(Debug, Default)]
pub(crate) struct ApplyMetrics {
    counts: Counts,
    leader: Option<MemberId>,
    alarms: Arc<BTreeSet<Alarm>>,
}

impl ApplyMetrics {
    /// The member has begun anew, and counts from zero.
    pub fn renew(&mut self) {
        self.counts = Counts::default();
    }

    /// Counts what `view` has that the one before had not, and that took `took`. Requests that were applied together have
    /// an equal share of it, for nobody looks at the clock between them; shares above `slow` are slow ones.
    pub fn look(&mut self, view: &View, took: Duration, slow: Duration, stats: &MemberStats) {
        // Also when the one that was lost leads again.
        if view.leader != self.leader {
            self.leader = view.leader;
            stats.leader_changes.add(u64::from(view.leader.is_some()));
        }
        if !Arc::ptr_eq(&self.alarms, &view.state.alarms) {
            let before = std::mem::replace(&mut self.alarms, view.state.alarms.clone());
            before.difference(&self.alarms).for_each(|alarm| stats.set_alarm(*alarm, false));
            self.alarms.iter().for_each(|alarm| stats.set_alarm(*alarm, true));
        }
        let (counts, before) = (&view.state.counts, std::mem::replace(&mut self.counts, view.state.counts));
        let applied = counts.total() - before.total();
        let Some(each) = u32::try_from(applied).ok().and_then(|applied| took.checked_div(applied)) else {
            return;
        };
        if each > slow {
            stats.slow_applies.add(applied);
        }
        for kind in RequestKind::ALL.iter().copied() {
            let (now, then) = (counts.requests(kind), before.requests(kind));
            for (has_succeeded, count) in
                [(true, now.succeeded - then.succeeded), (false, now.refused - then.refused)]
            {
                if count > 0 {
                    stats.count_applied(kind, has_succeeded, count, each);
                }
            }
        }
    }
}
