//! Joins the pieces of history into one response for a watcher that starts in the past.
//!
//! etcd sends up to 1,000 revisions in a response, however far apart they are. Clients that list the versions of a key
//! therefore take the first response for its whole history.

use crate::watch::event::{Batch, Builder};
use crate::watch::watcher_group::{REVISIONS_MAX, WatcherId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Invariant: these watchers are unsynced and in the shared lane, so no client can make the hub keep this memory.
#[derive(Debug, Default)]
pub(super) struct FirstResponses {
    /// The first revision and the events so far, once there are any.
    watchers: BTreeMap<WatcherId, Option<Box<(i64, Builder)>>>,
    bytes: usize,
}

impl FirstResponses {
    pub fn begin(&mut self, id: WatcherId) {
        self.watchers.insert(id, None);
    }

    /// Adds the events of a piece that begins at revision `from`. Returns false if the caller must send them itself.
    pub fn collect(&mut self, id: WatcherId, batch: &Batch, from: i64, is_last_piece: bool) -> bool {
        let Some(collected) = self.watchers.get_mut(&id) else { return false };
        let (bytes, revisions) = match collected.as_deref() {
            Some((_, events)) => (events.encoded_len(), events.revisions),
            // There is nothing to join, so the watchers share the batch.
            None if is_last_piece || batch.revisions == REVISIONS_MAX => return false,
            None => (0, 0),
        };
        let fits = revisions + batch.revisions <= REVISIONS_MAX
            && bytes + batch.encoded_len() <= RESPONSE_BYTES_MAX
            && self.bytes + batch.encoded_len() <= TOTAL_BYTES_MAX;
        if fits {
            collected.get_or_insert_with(|| Box::new((from, Builder::default()))).1.append(batch);
            self.bytes += batch.encoded_len();
        }
        fits
    }

    /// Stops collecting for a watcher. Returns its events, if any, with the revision at which they begin.
    pub fn finish(&mut self, id: WatcherId) -> Option<(i64, Arc<Batch>)> {
        let (from, mut events) = *self.watchers.remove(&id)??;
        self.bytes -= events.encoded_len();
        Some((from, events.take()))
    }
}

/// Well below the 4 MiB that gRPC clients accept by default.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const TOTAL_BYTES_MAX: usize = 4 * RESPONSE_BYTES_MAX;
