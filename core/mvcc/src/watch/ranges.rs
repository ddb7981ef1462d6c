//! Finds the watched ranges that contain a key.

use crate::KeyRange;
use crate::watch::interval_tree::{End, IntervalTree, Span};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// Maps key ranges to numbers, such as indexes into a watcher group's `interests`.
#[derive(Debug, Default)]
pub struct Ranges {
    singles: BTreeMap<Bytes, Vec<u32>>,
    spans: IntervalTree,
}

impl Ranges {
    /// The numbers of exactly this range.
    pub fn of(&self, range: &KeyRange) -> &[u32] {
        let numbers = match span(range) {
            Ok(span) => self.spans.get(&span),
            Err(key) => self.singles.get(key),
        };
        numbers.map_or(&[], Vec::as_slice)
    }

    /// Adds `number` to `range`.
    pub fn insert(&mut self, range: &KeyRange, number: u32) {
        match span(range) {
            Err(key) => self.singles.entry(key.clone()).or_default().push(number),
            Ok(span) => self.spans.insert(span, number),
        }
    }

    /// Removes `number` from `range`.
    pub fn remove(&mut self, range: &KeyRange, number: u32) {
        match span(range) {
            Ok(span) => self.spans.remove(&span, number),
            Err(key) => {
                let Some(numbers) = self.singles.get_mut(key) else { return };
                numbers.retain(|other| *other != number);
                if numbers.is_empty() {
                    self.singles.remove(key);
                }
            }
        }
    }

    /// Appends the numbers of all ranges that `key` is in, each once. Returns how many spans it examined.
    pub fn find(&self, key: &[u8], found: &mut Vec<u32>) -> usize {
        found.extend(self.singles.get(key).into_iter().flatten());
        self.spans.find(key, found)
    }

    /// Appends the numbers of all ranges that share a key with `range`, each once, and maybe of ranges without keys.
    pub fn find_overlapping(&self, range: &KeyRange, found: &mut Vec<u32>) {
        match span(range) {
            Err(key) => drop(self.find(key, found)),
            Ok(_) if range.is_empty() => {}
            Ok(span) => {
                let singles = self.singles.range::<Bytes, _>(&span.start..);
                found.extend(
                    singles.take_while(|(key, _)| span.end.is_after(key)).flat_map(|(_, numbers)| numbers),
                );
                self.spans.find_overlapping(&span, found);
            }
        }
    }

    /// Visits each range once, until `visit` breaks.
    pub(crate) fn try_for_each(
        &self,
        mut visit: impl FnMut(&KeyRange) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        self.singles.keys().try_for_each(|key| visit(&KeyRange::Single(key.clone())))?;
        self.spans.try_for_each(&mut |Span { start, end }| {
            visit(&match end {
                End::Before(end) => KeyRange::Span { start: start.clone(), end: end.clone() },
                End::Never => KeyRange::From(start.clone()),
            })
        })
    }
}

/// The span of a range, or its one key. A range without keys is a span that no key is in.
fn span(range: &KeyRange) -> Result<Span, &Bytes> {
    match range {
        KeyRange::Single(key) => Err(key),
        KeyRange::Span { start, end } => Ok(Span { start: start.clone(), end: End::Before(end.clone()) }),
        KeyRange::From(start) => Ok(Span { start: start.clone(), end: End::Never }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    fn any_key(random: &mut Prng) -> Bytes {
        let len = random.below(4);
        (0..len).map(|_| b'a' + random.below(4) as u8).collect::<Vec<u8>>().into()
    }

    #[test]
    fn finds_what_a_look_at_every_range_finds() {
        let mut random = Prng::new(7);
        for _ in 0..20 {
            let mut ranges = Ranges::default();
            let mut plain: BTreeMap<u32, KeyRange> = BTreeMap::new();
            for number in 0..600 {
                let (key, end) = (any_key(&mut random), any_key(&mut random));
                let range = match random.below(8) {
                    0 => KeyRange::From(key),
                    1 | 2 => KeyRange::Single(key),
                    _ => KeyRange::Span { start: key, end },
                };
                ranges.insert(&range, number);
                assert!(ranges.of(&range).contains(&number));
                plain.insert(number, range);
                if random.below(3) == 0 {
                    let gone = random.below(u64::from(number) + 1) as u32;
                    if let Some(range) = plain.remove(&gone) {
                        ranges.remove(&range, gone);
                        assert!(!ranges.of(&range).contains(&gone));
                    }
                }
                let key = any_key(&mut random);
                let mut found = Vec::new();
                ranges.find(&key, &mut found);
                found.sort_unstable();
                let expected: Vec<u32> = plain
                    .iter()
                    .filter(|(_, range)| range.contains(&key))
                    .map(|(number, _)| *number)
                    .collect();
                assert_eq!(found, expected, "{key:?}");

                let (other, mut found) = (KeyRange::new(&key, &any_key(&mut random)), Vec::new());
                ranges.find_overlapping(&other, &mut found);
                found.retain(|number| !plain[number].is_empty());
                found.sort_unstable();
                let overlaps = |range: &KeyRange| {
                    let first = range.start().max(other.start());
                    range.contains(first) && other.contains(first)
                };
                let expected = plain.iter().filter(|(_, range)| overlaps(range)).map(|(number, _)| *number);
                assert_eq!(found, Vec::from_iter(expected), "{other:?}");
            }
        }
    }
}
