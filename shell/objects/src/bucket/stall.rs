//! Tells a bucket that is slow from one that has stopped responding.

use super::BucketStore;
use object_store::list::PaginatedListOptions;
use std::time::Duration;

impl BucketStore {
    /// Whether nothing has moved for as long as the retry of a small request may take.
    pub(super) fn has_stalled(&self, waited: Duration) -> bool {
        let (silence, timeout) = (self.timeout.activity.silence(waited), self.timeout.duration);
        // Buffers can hide the progress of a large upload for minutes. While the server responds to other requests, that
        // upload is left to its own timeout.
        if silence > timeout / 5 && self.timeout.activity.drain_time() > Duration::ZERO {
            self.probe();
        }
        silence > 2 * timeout
    }

    /// Starts a small listing, unless the last one is in flight. Its response counts as progress.
    fn probe(&self) {
        let Ok(in_flight) = self.probe.clone().try_lock_owned() else { return };
        let (client, prefix) = (self.client.clone(), self.bucket.prefix.clone());
        let options = PaginatedListOptions { max_keys: Some(1), ..Default::default() };
        drop(self.runtime.spawn(async move {
            let _in_flight = in_flight;
            Ok(client.api().list_paginated(Some(&prefix), options).await.map(drop)?)
        }));
    }
}
