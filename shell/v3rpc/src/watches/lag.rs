//! The watch streams of a thread that are behind, for the usage report.

use super::{Stream, Target, Watches};
use std::cmp::Reverse;
use std::sync::Arc;
use tokio::task::yield_now;
use usage::Lag;
use usage::text::truncate;
use watch::StreamId;

impl Watches {
    /// The streams to clients that are furthest behind. Other tasks run between its bounded steps.
    pub(crate) async fn lagging(&self) -> Vec<Lag> {
        let mut lags = Vec::new();
        let mut after = self.add_lagging(None, &mut lags);
        while after.is_some() {
            yield_now().await;
            after = self.add_lagging(after, &mut lags);
        }
        lags
    }

    /// One step of [`watch::Hub::lagging`].
    fn add_lagging(&self, after: Option<StreamId>, lags: &mut Vec<Lag>) -> Option<StreamId> {
        let (hub, streams) = (self.hub.borrow(), self.streams.borrow());
        let next = hub.as_ref()?.lagging(after, |lag| {
            if let Some(outlet) = streams.get(&lag.stream)
                && matches!(outlet.target, Target::Client { .. })
            {
                let (client, key) = (outlet.client.borrow().to_string(), truncate(lag.key).to_vec());
                lags.push(Lag { client, key, watchers: lag.watchers as u64, lag_revisions: lag.revisions });
            }
        });
        lags.sort_by_key(|lag| Reverse((lag.lag_revisions, lag.watchers)));
        lags.truncate(usage::ROWS_MAX);
        next
    }
}

impl Stream {
    /// Names the stream's client, as [`usage::Sample::client`].
    pub fn set_client(&self, client: Arc<str>) {
        self.outlet.client.replace(client);
    }
}
