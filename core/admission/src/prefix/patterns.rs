//! Finds the patterns that match the beginning of a key, in a time that does not grow with their number.

use smallvec::SmallVec;

/// A search mostly waits for memory, so the bytes that it compares are stored in the nodes.
type InlineBytes = SmallVec<[u8; 16]>;

/// A radix tree of patterns. `*` matches any bytes up to the first occurrence of the byte that follows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Patterns {
    /// The number of the pattern that ends here.
    number: Option<usize>,
    /// The first byte of each of the `literals`, ascending.
    firsts: InlineBytes,
    literals: Vec<Literal>,
    /// By the byte after the `*`.
    wildcards: Vec<(u8, Patterns)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[repr(align(64))]
struct Literal {
    text: InlineBytes,
    next: Patterns,
}

impl Patterns {
    /// Adds `pattern`, which must not end with `*`.
    pub fn insert(&mut self, pattern: &[u8], number: usize) {
        match *pattern {
            [] => self.number = Some(number),
            [b'*'] => unreachable!("a rule has a separator after each *"),
            [b'*', separator, ref rest @ ..] => {
                let known = self.wildcards.iter().position(|(other, _)| *other == separator);
                let at = known.unwrap_or_else(|| {
                    self.wildcards.push((separator, Self::default()));
                    self.wildcards.len() - 1
                });
                self.wildcards[at].1.insert(rest, number);
            }
            [first, ..] => {
                let text = &pattern[..pattern.iter().position(|byte| *byte == b'*').unwrap_or(pattern.len())];
                let at = self.firsts.binary_search(&first).unwrap_or_else(|at| {
                    self.firsts.insert(at, first);
                    self.literals.insert(at, Literal { text: text.into(), next: Self::default() });
                    at
                });
                let literal = &mut self.literals[at];
                let shared = literal.text.iter().zip(text).take_while(|(a, b)| a == b).count();
                if shared < literal.text.len() {
                    let text = literal.text.drain(shared..).collect();
                    let tail = Literal { text, next: std::mem::take(&mut literal.next) };
                    literal.next.firsts.push(tail.text[0]);
                    literal.next.literals.push(tail);
                }
                literal.next.insert(&pattern[shared..], number);
            }
        }
    }

    /// Calls `visit` with the length of each prefix of `key` that a pattern matches, and that pattern's number. Of two patterns for
    /// one prefix, the one whose `*` begins later comes first.
    pub fn visit(&self, key: &[u8], visit: &mut impl FnMut(usize, usize)) {
        self.visit_from(key, 0, visit);
    }

    /// The recursion is bounded by the length of a pattern.
    fn visit_from(&self, key: &[u8], at: usize, visit: &mut impl FnMut(usize, usize)) {
        if let Some(number) = self.number {
            visit(at, number);
        }
        let rest = &key[at..];
        let Some(first) = rest.first() else { return };
        if let Ok(found) = self.firsts.binary_search(first) {
            let Literal { text, next } = &self.literals[found];
            if text.len() == 1 || rest.starts_with(text) {
                next.visit_from(key, at + text.len(), visit);
            }
        }
        for (separator, next) in &self.wildcards {
            if let Some(len) = rest.iter().position(|byte| byte == separator) {
                next.visit_from(key, at + len + 1, visit);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    fn matched_len(pattern: &[u8], key: &[u8]) -> Option<usize> {
        match pattern {
            [] => Some(0),
            [b'*', separator, rest @ ..] => {
                let len = key.iter().position(|byte| byte == separator)? + 1;
                Some(len + matched_len(rest, &key[len..])?)
            }
            [first, rest @ ..] => Some(1 + matched_len(rest, key.strip_prefix(&[*first])?)?),
        }
    }

    #[test]
    fn it_finds_what_trying_every_pattern_finds() {
        let mut matches = 0;
        for seed in 0..200 {
            let mut rng = Prng::new(seed);
            let mut text = |parts: &[&str], len| -> Vec<u8> {
                (0..rng.below(len))
                    .flat_map(|_| parts[rng.below(parts.len() as u64) as usize].bytes())
                    .collect()
            };
            let mut all: Vec<_> = (0..20).map(|_| text(&["a", "b", "/", "*/", "*:"], 6)).collect();
            all.sort();
            all.dedup();
            let mut patterns = Patterns::default();
            all.iter().enumerate().rev().for_each(|(number, pattern)| patterns.insert(pattern, number));
            for _ in 0..50 {
                let (key, mut found) = (text(&["a", "b", "/", ":"], 10), Vec::new());
                patterns.visit(&key, &mut |len, number| found.push((number, len)));
                found.sort_unstable();
                let expected =
                    all.iter().enumerate().filter_map(|(at, it)| Some((at, matched_len(it, &key)?)));
                assert_eq!(found, Vec::from_iter(expected), "seed {seed}");
                matches += found.len();
            }
        }
        assert!(matches > 10_000, "{matches}");
    }
}
