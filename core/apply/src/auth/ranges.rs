//! The keys that somebody may touch: a union of ranges.

use bytes::Bytes;
use std::collections::BTreeSet;

/// Whether a range, as requests and permissions name it, has a key and ends after it.
pub(crate) fn is_well_formed(key: &[u8], range_end: &[u8]) -> bool {
    !key.is_empty() && (matches!(range_end, [] | [0]) || key < range_end)
}

/// Sorted ranges with something between each two.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(Vec<Range>);

/// The keys from `start` up to and without `end`; without an end, all that follow.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Range {
    start: Bytes,
    end: Option<Bytes>,
}

impl Range {
    /// As requests and permissions name it: no `range_end` is the key alone, a zero byte is no end.
    fn new(key: &[u8], range_end: &[u8]) -> Self {
        let end = match range_end {
            [] => Some([key, &[0]].concat().into()),
            [0] => None,
            end => Some(Bytes::copy_from_slice(end)),
        };
        Self { start: Bytes::copy_from_slice(key), end }
    }

    fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }
}

impl Ranges {
    /// The union of ranges, each a key and a `range_end`.
    pub fn union<'a>(ranges: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        let mut all: Vec<Range> = ranges.map(|(key, end)| Range::new(key, end)).collect();
        all.retain(|range| !range.is_empty());
        all.sort_unstable_by(|one, other| one.start.cmp(&other.start));
        let mut merged: Vec<Range> = Vec::with_capacity(all.len());
        for range in all {
            match merged.last_mut() {
                Some(last) if last.end.as_ref().is_none_or(|end| range.start <= *end) => {
                    // No end is behind all others.
                    last.end = last.end.take().zip(range.end).map(|(one, other)| one.max(other));
                }
                _ => merged.push(range),
            }
        }
        Self(merged)
    }

    /// Whether every key of the range is among these. One that holds no key counts as a place, which must be among them.
    pub fn cover(&self, key: &[u8], range_end: &[u8]) -> bool {
        let Some(around) = self.around(key) else { return false };
        around.end.as_ref().is_none_or(|end| range_end != [0] && range_end <= end)
    }

    /// Whether each of `keys` is among these; takes one lookup for each range, however many keys are in it.
    pub fn cover_keys(&self, keys: &BTreeSet<Bytes>) -> bool {
        let mut unchecked = keys.first();
        while let Some(key) = unchecked {
            let Some(around) = self.around(key) else { return false };
            unchecked = around.end.as_ref().and_then(|end| keys.range::<Bytes, _>(end..).next());
        }
        true
    }

    /// Whether every key of `range` is among these.
    pub fn contain(&self, range: &Range) -> bool {
        let Some(around) = self.around(&range.start) else { return false };
        around.end.as_ref().is_none_or(|end| range.end.as_ref().is_some_and(|own| own <= end))
    }

    /// The range that holds `key`.
    pub fn around(&self, key: &[u8]) -> Option<&Range> {
        let after = self.0.partition_point(|range| range.start <= key);
        self.0[..after].last().filter(|range| range.end.as_ref().is_none_or(|end| key < end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn union(ranges: &[(&str, &str)]) -> Ranges {
        Ranges::union(ranges.iter().map(|(key, end)| (key.as_bytes(), end.as_bytes())))
    }

    #[test]
    fn ranges_that_touch_are_one_and_a_gap_is_a_gap() {
        let ranges = union(&[("c", "e"), ("a", "c"), ("x", ""), ("g", "h"), ("b", "d"), ("n", "m")]);
        assert_eq!(ranges.0.len(), 3);
        for (key, end, is_covered) in [
            ("a", "e", true),
            ("a", "e\0", false),
            ("a", "", true),
            ("d\u{7f}", "", true),
            ("e", "", false),
            ("0", "b", false),
            ("d", "h", false),
            ("x", "", true),
            ("x", "x\0", true),
            ("x", "y", false),
            ("x\0", "", false),
            ("a", "\0", false),
            ("b", "b", true),
            ("f", "f", false),
            ("n", "", false),
        ] {
            assert_eq!(ranges.cover(key.as_bytes(), end.as_bytes()), is_covered, "{key:?} to {end:?}");
        }
    }

    #[test]
    fn a_set_of_keys_is_covered_if_each_key_is() {
        let ranges = union(&[("b", "d"), ("e", ""), ("g", "\0")]);
        for subset in 0..256 {
            let bits = (0..8).filter(|bit| subset >> bit & 1 == 1);
            let keys: BTreeSet<Bytes> = bits.map(|bit| vec![b'a' + bit].into()).collect();
            assert_eq!(ranges.cover_keys(&keys), keys.iter().all(|key| ranges.cover(key, b"")), "{keys:?}");
        }
    }

    #[test]
    fn only_a_range_without_an_end_covers_one() {
        let ranges = union(&[("k", "\0"), ("l", "m"), ("a", "k")]);
        assert_eq!(ranges.0.len(), 1);
        assert!(ranges.cover(b"b", b"\0") && ranges.cover(b"\xff\xff", b""));
        assert!(!ranges.cover(b"\0", b"\0"));
        assert!(union(&[("\0", "\0")]).cover(b"\0", b"\0"));
    }
}
