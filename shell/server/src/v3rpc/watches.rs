//! A network thread as the host of watch streams: views from the member, metrics, and lags for the usage report.

use crate::shared::ToNode;
use crate::v3rpc::local::Local;
use crate::v3rpc::watch_responses::WatchReplies;
use extapi::usage::Lag;
use extapi::usage::text::Name;
use service::watch::{Activity, Sessions, WatchHost};
use std::cmp::Reverse;
use std::rc::Rc;

impl WatchHost for Local {
    type Responses = WatchReplies;

    fn sessions(&self) -> &Sessions<WatchReplies> {
        &self.sessions
    }

    fn subscribe(&self, is_subscribed: bool) {
        self.member().proposer.push(ToNode::ShowViews { thread: self.thread(), is_shown: is_subscribed });
    }

    fn free_disk_bytes(&self) -> u64 {
        self.member().stats.debugging.free_disk_bytes.get()
    }

    fn prepare(self: &Rc<Self>) {
        crate::v3rpc::usage::serve_lags(self);
        let local = self.clone();
        os::unwind::spawn_local(async move {
            loop {
                local.member().quarantined().await;
                if local.member().is_repairing() {
                    local.sessions.end_for_repair();
                } else {
                    local.sessions.end_for_suspension();
                }
            }
        });
    }

    #[inline]
    fn observe(&self, activity: Activity<'_>) {
        let (stats, timings) = (self.stats(), &self.watch_stats);
        match activity {
            Activity::Counts(counts) => {
                stats.watch_streams.set(counts.streams as u64);
                stats.watchers.set(counts.watchers as u64);
                stats.watchers_behind.set(counts.watchers_behind as u64);
            }
            Activity::Delivered(events @ 1.., took) => {
                stats.watch_events.add(events);
                timings.sends.observe(stdx::nanos(took));
                timings.sends_per_event.observe(stdx::nanos(took) / events);
            }
            Activity::Request(took) => timings.requests.observe(stdx::nanos(took)),
            Activity::Tick(took) => timings.progress_ticks.observe(stdx::nanos(took)),
            Activity::Unreadable(error) => tracing::error!(%error, "cannot read the history for watchers"),
            _ => {}
        }
    }
}

/// The thread's streams that are furthest behind. Other tasks run between its bounded steps.
pub(crate) async fn lagging(local: &Local) -> Vec<Lag> {
    let (mut lags, mut after) = (Vec::new(), None);
    loop {
        after = local.sessions.lagging(after, |stream, lag| {
            let (client, key) = (
                stream.replies.account().client().name().to_string(),
                Name::new(lag.key).as_bytes().to_vec(),
            );
            lags.push(Lag { client, key, watchers: lag.watchers as u64, lag_revisions: lag.revisions });
        });
        lags.sort_by_key(|lag| Reverse((lag.lag_revisions, lag.watchers)));
        lags.truncate(extapi::usage::ROWS_MAX);
        if after.is_none() {
            return lags;
        }
        tokio::task::yield_now().await;
    }
}
