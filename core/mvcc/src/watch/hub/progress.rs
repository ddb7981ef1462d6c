//! Progress notifications, on request, periodic and offered.

use super::{Content, FEW_WATCHERS, Hub, Message, Room, Sink, StreamId, Watcher, WatcherState};
use crate::watch::stream::{Pending, Stream};

impl Hub {
    /// Requests a progress notification for the whole stream. A step sends it after the events up to the current
    /// revision. As in etcd, the request is dropped if the stream has an unsynced watcher, one with a future start
    /// revision, or none.
    pub fn ask_progress(&mut self, stream: StreamId) {
        self.ask(stream, |stream| stream.asks = true);
    }

    /// Schedules the stream's periodic progress notifications. A step sends one to each synced watcher that has asked
    /// for them and has had no event since the last tick.
    pub fn tick(&mut self, stream: StreamId) {
        self.ask(stream, |stream| stream.is_ticked = true);
    }

    /// Schedules a notification of the current revision for each synced watcher of the stream that accepts periodic ones, unless
    /// it knows that revision. A stream with many watchers gets none, as it would cost more than the client's request.
    pub fn offer_progress(&mut self, id: StreamId) {
        let is_small = |stream: &&mut Stream| (1..=FEW_WATCHERS).contains(&stream.watchers.len());
        let Some(stream) = self.streams.get_mut(&id).filter(is_small) else { return };
        stream.offers_to = self.revision;
        if !std::mem::replace(&mut stream.is_asking, true) {
            self.asking.push(id);
        }
    }

    fn ask(&mut self, id: StreamId, mark: impl FnOnce(&mut Stream)) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| !stream.watchers.is_empty()) else {
            return;
        };
        if !std::mem::replace(&mut stream.is_asking, true) {
            self.asking.push(id);
        }
        stream.asked_at = self.revision;
        mark(stream);
    }

    /// Sends the progress notifications that are due, once the watchers that keep up have all events up to the request.
    pub(super) fn send_progress(&mut self, sink: Sink<'_>) {
        // With many watchers, a newer view may always arrive before a piece is delivered.
        let revision = self.revision.min(self.live - 1);
        if self.is_live_suspended() {
            return;
        }
        let progress = |watch_id| Message { watch_id, revision, content: Content::Progress };
        for id in std::mem::take(&mut self.asking) {
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            if stream.asked_at > revision {
                self.asking.push(id);
                continue;
            }
            let live = self.shared.synced.get(&(revision + 1)).copied();
            let was_blocked = stream.is_blocked();
            self.work += 1;
            let first_future = self.future_starts.range((id, self.revision + 1, 0)..).next();
            let has_future = first_future.is_some_and(|(stream, ..)| *stream == id);
            let active = stream.watchers.len() - stream.ended;
            stream.asks &= active > 0 && stream.unsynced == 0 && !has_future;
            let in_live = live.and_then(|live| self.groups.get(&live)).map_or(0, |group| group.len_of(id));
            let all_have_started =
                self.future_starts.range((id, revision + 1, 0)..(id, i64::MAX, 0)).next().is_none();
            if stream.asks && !was_blocked && in_live == active && all_have_started {
                stream.asks = false;
                stream.told = revision;
                stream.is_full = sink(id, progress(WHOLE_STREAM)) == Room::Full;
            }
            let is_offered = stream.told < stream.offers_to.min(revision);
            if is_offered {
                stream.told = revision;
            }
            // The request waits for the stream's events. A blocked stream returns to the list when it has room.
            stream.is_asking = (stream.asks || stream.told < stream.offers_to) && !was_blocked;
            self.asking.extend(stream.is_asking.then_some(id));
            let is_ticked = std::mem::take(&mut stream.is_ticked);
            if !is_ticked && !is_offered {
                continue;
            }
            for number in stream.watchers.values().copied().collect::<Vec<_>>() {
                let Some(Watcher { spec, place, is_busy, told, .. }) = self.watchers.get_mut(&number) else {
                    continue;
                };
                self.work += 1;
                let is_synced = spec.start_revision <= revision && Some(*place) == live.map(WatcherState::In);
                let is_due = is_ticked && !std::mem::take(is_busy) || is_offered && *told < revision;
                if !is_due || !spec.wants_progress || !is_synced || was_blocked {
                    continue;
                }
                if stream.is_full {
                    stream.pending.push_back((number, Pending::Message(progress(spec.watch_id))));
                    self.pending += 1;
                } else {
                    stream.is_full = sink(id, progress(spec.watch_id)) == Room::Full;
                }
            }
        }
    }
}

/// The id in messages about all watchers of a stream.
const WHOLE_STREAM: i64 = -1;
