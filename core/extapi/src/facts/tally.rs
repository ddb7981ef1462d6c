//! Counters by name, in bounded memory.

use super::history::{Counter, History};
use crate::usage::text::NAME_BYTES_MAX;
use std::collections::BTreeMap;

const ROWS_MAX: usize = 256;

/// A [`Counter`] for each name, with a note `T` on its last event.
#[derive(Debug, Default)]
pub struct Tally<T = String> {
    total: u64,
    rows: BTreeMap<Box<str>, (Counter, T)>,
    swept_at: u64,
}

impl Tally {
    /// The row of the names that found no room.
    pub const OTHERS: &str = "others";
}

impl<T: Clone + Default> Tally<T> {
    /// Counts events at the second `now`. It calls `note` at most once per second and row.
    pub fn add(&mut self, name: &str, now: u64, count: u64, note: impl FnOnce() -> T) {
        self.total += count;
        let mut name = &name[..name.floor_char_boundary(2 * NAME_BYTES_MAX)];
        if !self.rows.contains_key(name) {
            if std::mem::replace(&mut self.swept_at, now) != now {
                self.rows.retain(|_, (counter, _)| counter.is_recent(now));
            }
            if self.rows.len() >= ROWS_MAX {
                name = Tally::OTHERS;
            }
            self.rows.entry(name.into()).or_default();
        }
        if let Some((counter, last)) = self.rows.get_mut(name)
            && counter.add(now, count)
        {
            *last = note();
        }
    }

    /// The events of all names since the start.
    pub fn total(&self) -> u64 {
        self.total
    }

    /// The name, note and history of each row that had an event in the last minutes.
    pub fn rows(&self, now: u64) -> impl Iterator<Item = (String, T, History)> {
        let recent = self.rows.iter().filter(move |(_, (counter, _))| counter.is_recent(now));
        recent.map(move |(name, (counter, note))| (name.to_string(), note.clone(), counter.history(now)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::MEMORY_SECONDS;
    use super::*;

    #[test]
    fn a_flood_of_names_shares_one_row_until_the_others_have_aged() {
        let mut tally = Tally::<u64>::default();
        (0..1000).for_each(|number| tally.add(&number.to_string(), 1, 1, || number));
        let rows = Vec::from_iter(tally.rows(1));
        assert_eq!((rows.len(), rows.iter().map(|row| row.2.total).sum()), (ROWS_MAX + 1, 1000));

        let later = MEMORY_SECONDS + 2;
        tally.add(&"é".repeat(1000), later, 1, || 7);
        let rows = Vec::from_iter(tally.rows(later).map(|(name, note, _)| (name.len(), note)));
        assert_eq!((rows, tally.total()), (vec![(2 * NAME_BYTES_MAX, 7)], 1001));
    }
}
