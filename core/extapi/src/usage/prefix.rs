//! How keys are grouped into prefixes, and which prefixes are worth a row.

use crate::usage::text::truncate;
use std::cmp::Reverse;

/// The lengths of the prefixes that end a component of `key`, ascending.
///
/// | Key | Prefixes |
/// |---|---|
/// | with a `/` after its first byte | up to each of them: `/registry/`, `/registry/pods/` |
/// | else with `:`, `.`, `_` or `-` | up to each of them: `app:`, `app:users:` |
/// | else text | up to its first digit: `key` for `key0017` |
/// | binary | its first 1, 2 and 4 bytes |
///
/// Separators count only up to the first byte that is not text.
pub fn components(key: &[u8]) -> impl Iterator<Item = usize> {
    let start = usize::from(key.starts_with(b"/"));
    let text = key[start..].utf8_chunks().next().map_or(&[][..], |chunk| chunk.valid().as_bytes());
    let text = &text[..text.iter().position(u8::is_ascii_control).unwrap_or(text.len())];
    let is_path = text.contains(&b'/');
    let is_separator = move |byte: u8| if is_path { byte == b'/' } else { b":._-".contains(&byte) };
    let unseparated = if text.iter().copied().any(is_separator) {
        [None; 3]
    } else if text.len() < 4 && start + text.len() < key.len() {
        [1, 2, 4].map(Some)
    } else {
        [Some(text.iter().position(u8::is_ascii_digit).unwrap_or(text.len()).max(1)), None, None]
    };
    let separated = text.iter().zip(1..).filter(move |(byte, _)| is_separator(**byte)).map(|(_, end)| end);
    let ends = separated.chain(unseparated.into_iter().flatten());
    ends.map(move |end| start + end).filter(|end| *end <= key.len())
}

/// The prefixes that a report counts `key` under, shortest first. The first is one byte after a leading `/`: it
/// collects the keys that share no component, such as UUIDs.
pub(crate) fn levels(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let key = truncate(key);
    let first = key.len().min(1 + usize::from(key.starts_with(b"/")));
    let deeper = components(key).take(DEPTH_MAX).filter(move |end| *end > first);
    std::iter::once(first).chain(deeper).map(|end| &key[..end])
}

/// Chooses at most `rows_max` of `prefixes`, which are sorted [`levels`] with the weight of all keys under them.
/// Returns their positions, heaviest first.
///
/// These are the hierarchical heavy hitters: a prefix gets a row if it weighs at least a threshold beyond the longer
/// prefixes that have one. The threshold is halved while the rows fit. So one large namespace is named, and a thousand
/// small ones appear as their parent.
pub(crate) fn select(prefixes: &[(&[u8], u64)], rows_max: usize) -> Vec<usize> {
    let position = |prefix: &[u8]| prefixes.binary_search_by_key(&prefix, |(prefix, _)| prefix).ok();
    let parent =
        |prefix: &[u8]| levels(prefix).filter(|up| up.len() < prefix.len()).filter_map(position).last();
    let parents: Vec<Option<usize>> = prefixes.iter().map(|(prefix, _)| parent(prefix)).collect();
    let heaviest_first = |row: &usize| (Reverse(prefixes[*row].1), *row);
    let mut threshold = prefixes.iter().map(|(_, weight)| *weight).max().unwrap_or(0);
    let mut rows = Vec::new();
    while threshold > 0 {
        let mut finer = rows_above(prefixes, &parents, threshold);
        if finer.len() > rows_max {
            // The remaining room is for keys that no row covers.
            let is_covered =
                |row| std::iter::successors(Some(row), |row| parents[*row]).any(|row| rows.contains(&row));
            finer.retain(|row| !is_covered(*row));
            finer.sort_unstable_by_key(heaviest_first);
            finer.truncate(rows_max - rows.len());
            rows.append(&mut finer);
            break;
        }
        (rows, threshold) = (finer, threshold / 2);
    }
    rows.sort_unstable_by_key(heaviest_first);
    rows
}

fn rows_above(prefixes: &[(&[u8], u64)], parents: &[Option<usize>], threshold: u64) -> Vec<usize> {
    let (mut rows, mut covered) = (Vec::new(), vec![0_u64; prefixes.len()]);
    // A parent sorts before its children.
    for (row, (_, weight)) in prefixes.iter().enumerate().rev() {
        if weight.saturating_sub(covered[row]) >= threshold {
            rows.push(row);
            covered[row] = *weight;
        }
        if let Some(parent) = parents[row] {
            covered[parent] = covered[parent].saturating_add(covered[row]);
        }
    }
    rows
}

/// As in `/registry/GROUP/RESOURCE/NAMESPACE/`.
const DEPTH_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::usage::text::escape;
    use std::collections::BTreeMap;
    use stdx::prng::Prng;

    #[test]
    fn keys_are_split_by_their_own_convention() {
        let check = |key: &[u8], expected: &str| {
            assert_eq!(levels(key).map(escape).collect::<Vec<_>>().join(" "), expected);
        };
        check(b"/registry/pods/prod/web-1", "/r /registry/ /registry/pods/ /registry/pods/prod/");
        check(b"/r/a.io/certs/ns/x/y", "/r /r/ /r/a.io/ /r/a.io/certs/ /r/a.io/certs/ns/");
        check(b"app:users:17", "a app: app:users:");
        check(b"key0017", "k key");
        check(b"/key0017", "/k /key");
        check(b"foo", "f foo");
        check(b"12345", "1");
        check(b"/", "/");
        check(b"\0\0\0\x07\x01/", r"\x00 \x00\x00 \x00\x00\x00\x07");
        check(b"table\0/1", "t table");
        check(&[b'a'; 1000], &format!("a {}", "a".repeat(128)));
    }

    /// `select` finds the parents of a prefix from the prefix alone.
    #[test]
    fn a_prefix_has_the_parents_of_its_keys() {
        let mut random = Prng::new(2);
        for _ in 0..50_000 {
            let (alphabet, len) = (b"//:-aab1\0\xc3\xa9\xff", 1 + random.below(9));
            let key: Vec<u8> = (0..len).map(|_| alphabet[random.below(12) as usize]).collect();
            let all: Vec<_> = levels(&key).collect();
            for (depth, prefix) in all.iter().enumerate() {
                let parents: Vec<_> = levels(prefix).filter(|up| up.len() < prefix.len()).collect();
                assert_eq!(parents, all[..depth], "{}", escape(&key));
            }
        }
    }

    fn selected(keys: impl Iterator<Item = (String, u64)>, rows_max: usize) -> Vec<String> {
        let mut weights = BTreeMap::<Vec<u8>, u64>::new();
        for (key, weight) in keys {
            levels(key.as_bytes()).for_each(|prefix| *weights.entry(prefix.to_vec()).or_default() += weight);
        }
        let prefixes: Vec<_> = weights.iter().map(|(prefix, weight)| (prefix.as_slice(), *weight)).collect();
        select(&prefixes, rows_max).into_iter().map(|row| escape(prefixes[row].0)).collect()
    }

    #[test]
    fn a_large_namespace_is_named_and_many_small_ones_are_their_parent() {
        let small = (0..1000).map(|number| (format!("/registry/secrets/ns{number}/token"), 10));
        let large = [("/registry/pods/prod/web", 50_000), ("/registry/pods/dev/web", 700), ("/other/x", 1)];
        let keys = small.chain(large.map(|(key, weight)| (key.to_owned(), weight)));
        assert_eq!(selected(keys, 8), ["/registry/pods/prod/", "/registry/secrets/", "/registry/pods/dev/"]);
    }

    #[test]
    fn more_equal_prefixes_than_rows_fill_the_rows() {
        assert_eq!(
            selected(('a'..='z').map(|letter| (format!("/{letter}pp/key"), 5)), 2),
            ["/app/", "/bpp/"]
        );
        assert!(selected(std::iter::empty(), 2).is_empty());
    }
}
