//! The hub's state for one stream: its watchers, and what waits for its client to have room.

use crate::watch::hub::Message;
use crate::watch::lane::{Lane, Mode};
use crate::watch::outline::Outline;
use crate::watch::watcher_group::WatcherId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

/// A response that waits for room.
#[derive(Debug)]
pub(crate) enum Pending {
    /// A progress notification or cancellation.
    Message(Message),
    /// Events up to `revision`, which stay in history meanwhile.
    Events { outline: Arc<Outline>, revision: i64, mode: Mode },
}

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
    pub pending: VecDeque<(WatcherId, Pending)>,
    /// The oldest revision from which events for its synced watchers are yet to be encoded, since it became blocked.
    pub reads_from: Option<i64>,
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
    /// The revision of its last progress notification that was requested or offered.
    pub told: i64,
    /// Progress is offered until `told` has reached this revision.
    pub offers_to: i64,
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

    /// Notes that events of a watcher in `mode` will be encoded later.
    pub fn will_read(&mut self, outline: &Outline, mode: Mode) {
        if mode == Mode::Synced {
            let first = outline.first_revision();
            self.reads_from = Some(self.reads_from.map_or(first, |earlier| earlier.min(first)));
        }
    }
}

/// Both are far above the 128 queued responses at which etcd makes a watcher unsynced.
const LATE_REVISIONS_MIN: i64 = 1000;
const LATE_MESSAGES_MAX: usize = 1000;
