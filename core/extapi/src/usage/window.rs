//! A sliding window as a ring of time slots.

/// The current slot and the [`FULL_SLOTS`] before it. Slots begin at multiples of their length, so those of all
/// threads line up.
#[derive(Clone, Debug)]
pub(crate) struct Window<T> {
    slot_ns: u64,
    /// Each with the time at which it begins.
    slots: [(u64, T); SLOTS],
    current: usize,
    current_ends_ns: u64,
}

impl<T> Window<T> {
    /// A window of at least `length_ns`.
    pub fn new(length_ns: u64, empty: impl Fn() -> T) -> Self {
        let slots = std::array::from_fn(|_| (0, empty()));
        Self { slot_ns: length_ns / FULL_SLOTS, slots, current: 0, current_ends_ns: 0 }
    }

    /// The slot of `now_ns`, which `clear` empties when it is reused. An earlier time counts as the latest.
    #[inline]
    pub fn at(&mut self, now_ns: u64, clear: impl FnOnce(&mut T)) -> &mut T {
        if now_ns >= self.current_ends_ns {
            let begins_ns = now_ns - now_ns % self.slot_ns;
            self.current = (self.current + 1) % SLOTS;
            self.current_ends_ns = begins_ns.saturating_add(self.slot_ns);
            self.slots[self.current].0 = begins_ns;
            clear(&mut self.slots[self.current].1);
        }
        &mut self.slots[self.current].1
    }

    /// The slots that are in the window at `now_ns`.
    pub fn slots(&self, now_ns: u64) -> impl Iterator<Item = &T> {
        let begins_ns = begins_ns(self.slot_ns * FULL_SLOTS, now_ns);
        self.slots.iter().filter(move |(at, _)| *at >= begins_ns).map(|(_, slot)| slot)
    }
}

/// When a window of `length_ns` begins, as of `now_ns`.
pub(crate) fn begins_ns(length_ns: u64, now_ns: u64) -> u64 {
    (now_ns - now_ns % (length_ns / FULL_SLOTS)).saturating_sub(length_ns)
}

const FULL_SLOTS: u64 = 5;
const SLOTS: usize = FULL_SLOTS as usize + 1;
