//! Sorting keys that have long prefixes in common.

/// The positions of `keys` in the order of the keys; those of equal keys ascend.
pub(super) fn order(keys: &[&[u8]]) -> impl Iterator<Item = usize> + use<> {
    let mut entries: Vec<Entry> = (0..keys.len()).map(|position| Entry(position as u128)).collect();
    sort(&mut entries, keys, 0, ROUNDS_MAX);
    entries.into_iter().map(Entry::position)
}

/// From the top: a window of [`WINDOW_BYTES`] of a key, how many of them the key has, and its position in 32 bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry(u128);

impl Entry {
    fn position(self) -> usize {
        self.0 as u32 as usize
    }

    fn window(self) -> u128 {
        self.0 >> 32
    }

    fn load(&mut self, rest: &[u8]) {
        let (mut bytes, len) = ([0; 16], rest.len().min(WINDOW_BYTES));
        bytes[..len].copy_from_slice(&rest[..len]);
        bytes[WINDOW_BYTES] = len as u8;
        self.0 = u128::from_be_bytes(bytes) | self.position() as u128;
    }
}

/// Sorts entries whose keys are equal up to `start`, a window at a time: comparing keys whole would read each many times.
fn sort(entries: &mut [Entry], keys: &[&[u8]], start: usize, rounds: usize) {
    let rest = |entry: &Entry| &keys[entry.position()][start..];
    if entries.len() <= FEW_KEYS || rounds == 0 {
        return entries.sort_unstable_by_key(|entry| (rest(entry), entry.position()));
    }
    for entry in &mut *entries {
        entry.load(rest(entry));
    }
    entries.sort_unstable();
    for same in entries.chunk_by_mut(|a, b| a.window() == b.window()) {
        if same.len() > 1 && usize::from(same[0].window() as u8) == WINDOW_BYTES {
            sort(same, keys, start + WINDOW_BYTES, rounds - 1);
        }
    }
}

const WINDOW_BYTES: usize = 11;
/// Keys that are not worth a round of their own.
const FEW_KEYS: usize = 4;
/// Bounds the recursion for very long keys.
const ROUNDS_MAX: usize = 24;

#[cfg(test)]
mod tests {
    #[test]
    fn the_order_is_that_of_a_stable_sort_whatever_the_keys_have_in_common() {
        let mut prng = stdx::prng::Prng::new(1);
        let shared = [b"".as_slice(), b"/registry", &[0; 300], &[b'x'; 22]];
        let key = |_| {
            let mut key = shared[prng.below(4) as usize].to_vec();
            key.extend((0..prng.below(12)).map(|_| prng.below(2) as u8));
            key
        };
        let keys: Vec<Vec<u8>> = (0..3000).map(key).collect();
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        let mut expected: Vec<usize> = (0..keys.len()).collect();
        expected.sort_by_key(|position| keys[*position]);
        assert!(super::order(&keys).eq(expected));
    }
}
