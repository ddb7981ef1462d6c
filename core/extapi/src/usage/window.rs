//! A sliding window as a ring of time slots.

use std::time::Duration;
use stdx::Instant;

/// The current slot and the [`FULL_SLOTS`] before it. Slots begin at multiples of their length, so those of all
/// threads line up.
#[derive(Clone, Debug)]
pub(crate) struct Window<T> {
    slot_length: Duration,
    /// Each with the time at which it begins.
    slots: [(Instant, T); SLOTS],
    current: usize,
    current_ends_at: Instant,
}

impl<T> Window<T> {
    /// A window of at least `length`.
    pub fn new(length: Duration, empty: impl Fn() -> T) -> Self {
        let slots = std::array::from_fn(|_| (Instant::ZERO, empty()));
        Self { slot_length: length / FULL_SLOTS, slots, current: 0, current_ends_at: Instant::ZERO }
    }

    /// The slot of `now`, which `clear` empties when it is reused. An earlier time counts as the latest.
    #[inline]
    pub fn at(&mut self, now: Instant, clear: impl FnOnce(&mut T)) -> &mut T {
        if now >= self.current_ends_at {
            let begins_at = now.rounded_down(self.slot_length);
            self.current = (self.current + 1) % SLOTS;
            self.current_ends_at = begins_at + self.slot_length;
            self.slots[self.current].0 = begins_at;
            clear(&mut self.slots[self.current].1);
        }
        &mut self.slots[self.current].1
    }

    /// The slots that are in the window at `now`.
    pub fn slots(&self, now: Instant) -> impl Iterator<Item = &T> {
        let begins_at = begins_at(self.slot_length * FULL_SLOTS, now);
        self.slots.iter().filter(move |(at, _)| *at >= begins_at).map(|(_, slot)| slot)
    }
}

/// When a window of `length` begins, as of `now`.
pub(crate) fn begins_at(length: Duration, now: Instant) -> Instant {
    now.rounded_down(length / FULL_SLOTS) - length
}

const FULL_SLOTS: u32 = 5;
const SLOTS: usize = FULL_SLOTS as usize + 1;
