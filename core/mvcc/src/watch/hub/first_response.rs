//! Joins the pieces of history into one response for a watcher that starts in the past.
//!
//! etcd sends up to 1,000 revisions in a response, however far apart they are. Clients that list the versions of a key
//! therefore take the first response for its whole history.

use crate::watch::event::{Batch, Builder};
use crate::watch::outline::Runs;
use crate::watch::watcher_group::{REVISIONS_MAX, Selected, WatcherId};
use std::collections::BTreeMap;

/// Invariant: these watchers are unsynced and in the shared lane, so no client can make the hub keep this memory.
#[derive(Debug, Default)]
pub(super) struct FirstResponses {
    /// `None` until a watcher has events.
    watchers: BTreeMap<WatcherId, Option<Box<Collected>>>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Collected {
    /// The revision at which the first piece began.
    from: i64,
    revisions: usize,
    runs: Runs,
    events: Builder,
}

impl FirstResponses {
    pub fn begin(&mut self, id: WatcherId) {
        self.watchers.insert(id, None);
    }

    /// Adds the events of a piece that begins at revision `from`. Returns false if the caller must send them itself.
    pub fn collect(
        &mut self,
        id: WatcherId,
        (runs, batch): (&Runs, &Batch),
        from: i64,
        is_last_piece: bool,
    ) -> bool {
        let Some(collected) = self.watchers.get_mut(&id) else { return false };
        let (more_bytes, more_revisions) = (batch.bytes().len(), runs.revisions());
        let (bytes, revisions) = match collected.as_deref() {
            Some(collected) => (collected.events.encoded_len(), collected.revisions),
            // There is nothing to join, so the watchers share the batch.
            None if is_last_piece || more_revisions == REVISIONS_MAX => return false,
            None => (0, 0),
        };
        let fits = revisions + more_revisions <= REVISIONS_MAX
            && bytes + more_bytes <= RESPONSE_BYTES_MAX
            && self.bytes + more_bytes <= TOTAL_BYTES_MAX;
        if fits {
            let collected =
                collected.get_or_insert_with(|| Box::new(Collected { from, ..Collected::default() }));
            collected.revisions += more_revisions;
            collected.runs.append(runs);
            collected.events.append(batch);
            self.bytes += more_bytes;
        }
        fits
    }

    /// Stops collecting for a watcher. Returns its events, if any, with the revision at which they begin.
    pub fn finish(&mut self, id: WatcherId) -> Option<(i64, Selected)> {
        let Collected { from, runs, events, .. } = *self.watchers.remove(&id)??;
        self.bytes -= events.encoded_len();
        Some((from, Selected { runs, batch: Some(events.finish()) }))
    }
}

/// Well below the 4 MiB that gRPC clients accept by default.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
const TOTAL_BYTES_MAX: usize = 4 * RESPONSE_BYTES_MAX;
