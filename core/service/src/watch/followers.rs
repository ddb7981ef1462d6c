//! Progress notifications that a client gets without asking, while it shows that it waits for them.
//!
//! kube-apiserver serves a consistent read once its watch has reached the store's revision, but requests progress at most every
//! 100 ms. A request that soon follows another therefore means that a read has waited. The stream then *follows* the store's
//! revision until the client may ask again.

use mvcc::watch::StreamId;
use std::collections::BTreeMap;
use std::time::Duration;
use stdx::Instant;

/// The most time between two requests that shows a wait.
const REQUEST_GAP_MAX: Duration = Duration::from_millis(150);
/// Longer than the client's pause between requests, and so much shorter than `REQUEST_GAP_MAX` that a busy client renews it.
const FOLLOW_TIME: Duration = Duration::from_millis(120);
/// The least time between two notifications.
const OFFER_INTERVAL: Duration = Duration::from_millis(2);

/// The streams of one thread that follow the store's revision.
pub(super) struct Followers<S = StreamId> {
    /// When each stream stops following.
    until: BTreeMap<S, Instant>,
    /// The revision that was offered last, and when the next may be.
    revision: i64,
    next_at: Instant,
}

impl<S> Default for Followers<S> {
    fn default() -> Self {
        Self { until: BTreeMap::new(), revision: 0, next_at: Instant::ZERO }
    }
}

impl<S: Copy + Ord> Followers<S> {
    /// Notes a progress request of `stream`, whose previous one came at `previous`.
    pub fn requested(&mut self, stream: S, previous: Option<Instant>, now: Instant) {
        if previous.is_some_and(|previous| now - previous <= REQUEST_GAP_MAX) {
            self.until.insert(stream, now + FOLLOW_TIME);
        }
    }

    pub fn remove(&mut self, stream: S) {
        self.until.remove(&stream);
    }

    /// Calls `offer` for each follower if `revision` is new to them. If it is too early, returns when to call again.
    pub fn offer(&mut self, revision: i64, now: Instant, offer: impl FnMut(S)) -> Option<Instant> {
        if self.until.is_empty() || revision == self.revision {
            return None;
        }
        if now < self.next_at {
            return Some(self.next_at);
        }
        self.until.retain(|_, until| now < *until);
        self.until.keys().copied().for_each(offer);
        self.revision = revision;
        self.next_at = now + OFFER_INTERVAL;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_repeated_request_is_followed_by_offers_which_are_spaced_and_end() {
        let stream = 7_u8;
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        // The times of the offers while the revision grows every millisecond.
        let offers = |previous: Option<u64>| {
            let (mut followers, mut times) = (Followers::default(), Vec::new());
            followers.requested(stream, previous.map(at), at(1000));
            for ms in 1000..2000_u64 {
                followers.offer(ms.cast_signed(), at(ms), |_| times.push(ms));
            }
            times
        };
        assert_eq!([offers(None), offers(Some(800))], [[0; 0]; 2]);
        assert_eq!(offers(Some(900)), Vec::from_iter((1000..1120).step_by(2)));
    }
}
