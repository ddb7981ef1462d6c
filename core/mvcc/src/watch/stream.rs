//! The hub's state for one stream: its watchers, and what waits for its client to have room.

use crate::watch::event::Batch;
use crate::watch::hub::{Content, Message};
use crate::watch::lane::Lane;
use crate::watch::watcher_group::{BYTES_MAX, WatcherId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

#[derive(Debug, Default)]
pub(crate) struct Stream {
    pub watchers: BTreeMap<i64, WatcherId>,
    /// How many of them a compaction has cancelled.
    pub ended: usize,
    /// How many of the others are unsynced.
    pub unsynced: usize,
    /// By how many the late messages to its synced watchers have recently outnumbered the timely ones.
    late_messages: usize,
    next_watch_id: i64,
    pub is_full: bool,
    /// Watchers that left their group because the stream was blocked.
    pub waiting: BTreeSet<WatcherId>,
    /// Groups of this stream alone. They pause while it is blocked, so their watchers need not leave them.
    pub lane: Lane,
    /// It is in the hub's queue of resumed streams.
    pub is_scheduled: bool,
    /// The rest of one piece of history or one tick, and cancellations. Sent before anything newer.
    pending: VecDeque<(WatcherId, Message)>,
    /// Bytes of the distinct batches queued since `pending` was empty.
    pending_bytes: usize,
    /// The last piece that the stream began to receive.
    piece: u64,
    /// It has requested the progress of the whole stream.
    pub asks: bool,
    /// It is in the hub's list of streams that wait for progress.
    pub is_asking: bool,
    /// Its watchers are due a progress notification.
    pub is_ticked: bool,
    /// The hub's revision at the last progress request or tick. The notification must have at least this revision.
    pub asked_at: i64,
}

impl Stream {
    /// Allocates the next unused watch ID. IDs that the client chooses do not advance the counter.
    pub fn unused_watch_id(&mut self) -> i64 {
        loop {
            let id = self.next_watch_id;
            self.next_watch_id += 1;
            if !self.watchers.contains_key(&id) {
                return id;
            }
        }
    }

    /// Counts a message that reached a synced watcher `lag` revisions late; returns whether that watcher becomes unsynced.
    ///
    /// A full stream is no evidence of a slow client: one batch of writes can fill it before the socket was written.
    pub fn falls_behind(&mut self, lag: i64) -> bool {
        if lag < LATE_REVISIONS_MIN {
            self.late_messages = self.late_messages.saturating_sub(1);
            return false;
        }
        self.late_messages = LATE_MESSAGES_MAX.min(self.late_messages + 1);
        self.late_messages == LATE_MESSAGES_MAX
    }

    pub fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    pub fn is_last_pending(&self, watcher: WatcherId) -> bool {
        self.pending.back().is_some_and(|(last, _)| *last == watcher)
    }

    /// Whether a new message must wait.
    pub fn is_blocked(&self) -> bool {
        self.is_full || self.has_pending()
    }

    /// Whether the stream was unblocked at the first message of `piece`.
    pub fn admits(&mut self, piece: u64) -> bool {
        if !self.is_blocked() {
            self.piece = piece;
        }
        self.piece == piece
    }

    /// Accounts for a message of `batch` that is about to be queued; false if that would hold too much memory, or a view.
    pub fn reserve(&mut self, batch: &Arc<Batch>) -> bool {
        if let Some((_, Message { content: Content::Events { batch: last, .. }, .. })) = self.pending.back()
            && Arc::ptr_eq(last, batch)
        {
            return true;
        }
        let bytes_max = BYTES_MAX + self.watchers.len() * PENDING_BYTES_PER_WATCHER;
        let fits = batch.bytes().is_some() && self.pending_bytes < bytes_max;
        if fits {
            self.pending_bytes += batch.encoded_len();
        }
        fits
    }

    pub fn push_pending(&mut self, watcher: WatcherId, message: Message) {
        self.pending.push_back((watcher, message));
    }

    pub fn pop_pending(&mut self) -> Option<(WatcherId, Message)> {
        let next = self.pending.pop_front();
        if self.pending.is_empty() {
            (self.pending, self.pending_bytes) = (VecDeque::new(), 0);
        }
        next
    }
}

/// The queue's limit grows with the watchers, so that the number of times a large revision is read does not.
const PENDING_BYTES_PER_WATCHER: usize = 1024;
/// Both are far above the 128 queued responses at which etcd makes a watcher unsynced.
const LATE_REVISIONS_MIN: i64 = 1000;
const LATE_MESSAGES_MAX: usize = 1000;
