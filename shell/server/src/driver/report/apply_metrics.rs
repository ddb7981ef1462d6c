//! Updates the apply and alarm metrics from each new view.

use crate::shared::LocalMember;
use apply::{Alarm, Counts, RequestKind};
use node::View;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The values of the previous view, to compute differences from.
#[derive(Debug, Default)]
pub(crate) struct ApplyMetrics {
    counts: Counts,
    /// Time spent on entries that no view has shown yet.
    unshown: Duration,
    alarms: Arc<BTreeSet<Alarm>>,
}

impl ApplyMetrics {
    /// Resets the baseline after a new boot, whose counts start from zero.
    pub fn renew(&mut self) {
        self.counts = Counts::default();
        self.unshown = Duration::ZERO;
    }

    /// Apply has paused after working for `took`; the time counts for the next view.
    pub fn paused(&mut self, took: Duration) {
        self.unshown += took;
    }

    /// Records what is new in `view`; `took` is the time spent applying it. The requests of a batch share that time equally,
    /// because the clock is not read between them. If the batch was slow, its costliest request is logged.
    pub fn look(&mut self, view: &View, took: Duration, node: &mut node::Node, member: &LocalMember) {
        let (slow, stats) = (member.limits.slow_read, &member.stats.member);
        let (took, costliest) = (took + std::mem::take(&mut self.unshown), node.take_costliest());
        if !Arc::ptr_eq(&self.alarms, &view.state.alarms) {
            let before = std::mem::replace(&mut self.alarms, view.state.alarms.clone());
            before.difference(&self.alarms).for_each(|alarm| stats.set_alarm(*alarm, false));
            self.alarms.iter().for_each(|alarm| stats.set_alarm(*alarm, true));
        }
        let (counts, before) = (&view.state.counts, std::mem::replace(&mut self.counts, view.state.counts));
        member.stats.debugging.applied.add(&before, counts);
        let applied = counts.total() - before.total();
        let Some(each) = u32::try_from(applied).ok().and_then(|applied| took.checked_div(applied)) else {
            if node.applier().is_amid_entry() {
                self.unshown = took;
            }
            return;
        };
        if took > slow {
            stats.slow_applies.add(if each > slow { applied } else { 1 });
            let (entry, outcome) = costliest.unzip();
            let request = entry.as_ref().map(apply::summarize);
            let revision = view.state.store.revision();
            let response =
                outcome.and_then(Result::ok).map(|bytes| apply::Summary::response_size(revision, bytes));
            tracing::warn!(
                ?took,
                "expected-duration" = ?slow,
                prefix = "",
                request,
                response = response.unwrap_or_default(),
                error = outcome.and_then(Result::err).map(super::node_log::internal_text),
                "batch-size" = applied,
                "apply request took too long"
            );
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
