//! The packed revisions of one generation of a key. A frequently written key has very many between two compactions.

use super::keys::reserve;
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};
use std::iter::successors;
use types::Revision;

/// Ascending revisions, at least one. Most take two or three bytes.
///
/// They lie in pages: the number of revisions before the page, its first revision, and the steps from each revision to the
/// next. So one of them is found by a search among the pages, and then along one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Revisions {
    newest: Revision,
    len: usize,
    /// The concatenated pages, all but the last padded with zeros to [`PAGE_LEN`]. Empty if there is only one revision.
    pages: Vec<u8>,
}

/// One of several revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub revision: Revision,
    /// Number of newer ones.
    pub newer: usize,
}

const PAGE_LEN: usize = 256;

impl Revisions {
    pub fn new(revision: Revision) -> Self {
        Self { newest: revision, len: 1, pages: Vec::new() }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn newest(&self) -> Revision {
        self.newest
    }

    pub fn oldest(&self) -> Revision {
        if self.pages.is_empty() { self.newest } else { Page::new(&self.pages).first }
    }

    /// The newest one with a main number at or below `at`.
    pub fn find(&self, at: i64) -> Option<Position> {
        self.find_until(Revision::new(at, i64::MAX))
    }

    /// The newest one at or below `until`.
    #[inline]
    pub fn find_until(&self, until: Revision) -> Option<Position> {
        // Reads are nearly always of the newest state.
        if self.newest <= until {
            return Some(Position { revision: self.newest, newer: 0 });
        }
        let (full, last) = self.pages.as_chunks::<PAGE_LEN>();
        let begins_until = |page: &[u8]| Page::new(page).first <= until;
        let page = if !last.is_empty() && begins_until(last) {
            Page::new(last)
        } else {
            Page::new(&full[full.partition_point(|page| begins_until(page)).checked_sub(1)?])
        };
        let (before, older) = (page.before, page.revisions().take_while(|revision| *revision <= until));
        let (number, revision) = older.enumerate().last()?;
        Some(Position { revision, newer: self.len - 1 - before - number })
    }

    /// All that have a main number of at least `from`, ascending, after at most a page of older ones.
    pub fn near(&self, from: i64) -> impl Iterator<Item = Revision> {
        let (full, _) = self.pages.as_chunks::<PAGE_LEN>();
        let is_paged = !self.pages.is_empty() && self.newest.main >= from;
        let first = full.partition_point(|page| Page::new(page).first.main < from).saturating_sub(1);
        let pages = if is_paged { &self.pages[first * PAGE_LEN..] } else { &[] };
        pages
            .chunks(PAGE_LEN)
            .flat_map(|page| Page::new(page).revisions())
            .chain((!is_paged).then_some(self.newest))
    }

    /// Adds one, which is above all others.
    pub fn push(&mut self, revision: Revision) {
        if self.pages.is_empty() {
            self.begin_page(0, self.newest);
        }
        let step = Step::new(self.newest, revision);
        let page_end = self.pages.len().next_multiple_of(PAGE_LEN);
        if self.pages.len() + step.encoded_len() <= page_end {
            reserve(&mut self.pages, step.encoded_len());
            step.write(&mut self.pages);
        } else {
            self.pages.resize(page_end, 0);
            self.begin_page(self.len, revision);
        }
        self.newest = revision;
        self.len += 1;
    }

    /// Forgets all but the newest `len`, at least one.
    pub fn keep_newest(&mut self, len: usize) {
        if len < self.len {
            let pages = self.pages.chunks(PAGE_LEN).map(Page::new);
            let mut kept = pages.flat_map(Page::revisions).skip(self.len - len);
            let mut rest = Self::new(kept.next().expect("at least one is kept"));
            kept.for_each(|revision| rest.push(revision));
            rest.pages.shrink_to_fit();
            *self = rest;
        }
    }

    fn begin_page(&mut self, before: usize, first: Revision) {
        let step = Step::new(Revision::new(0, 0), first);
        reserve(&mut self.pages, encoded_len_varint(before as u64) + step.encoded_len());
        encode_varint(before as u64, &mut self.pages);
        step.write(&mut self.pages);
    }
}

/// Some neighbouring revisions.
struct Page<'a> {
    /// Number of those before it.
    before: usize,
    first: Revision,
    steps: &'a [u8],
}

impl<'a> Page<'a> {
    fn new(mut bytes: &'a [u8]) -> Self {
        let before = read(&mut bytes) as usize;
        let first = Step::read(&mut bytes).from(Revision::new(0, 0));
        Self { before, first, steps: bytes }
    }

    fn revisions(self) -> impl Iterator<Item = Revision> {
        let mut steps = self.steps;
        successors(Some(self.first), move |before| {
            // Zeros fill the page: no step begins with one.
            steps.first().filter(|byte| **byte != 0)?;
            Some(Step::read(&mut steps).from(*before))
        })
    }
}

/// The distance between two revisions.
struct Step {
    /// The difference of the main revisions times two, plus 1 if `sub` follows.
    main: u64,
    /// The sub revision of the later one.
    sub: u64,
}

impl Step {
    fn new(from: Revision, to: Revision) -> Self {
        // Below 2^62 and 2^32, as `Revision::MAIN_MAX` and `SUB_MAX` have it.
        let (main, sub) = ((to.main - from.main) as u64, to.sub as u64);
        Self { main: main << 1 | u64::from(sub > 0), sub }
    }

    fn from(&self, before: Revision) -> Revision {
        Revision::new(before.main + (self.main >> 1) as i64, self.sub as i64)
    }

    fn encoded_len(&self) -> usize {
        encoded_len_varint(self.main) + if self.sub > 0 { encoded_len_varint(self.sub) } else { 0 }
    }

    fn write(&self, out: &mut Vec<u8>) {
        encode_varint(self.main, out);
        if self.sub > 0 {
            encode_varint(self.sub, out);
        }
    }

    fn read(bytes: &mut &[u8]) -> Self {
        let main = read(bytes);
        Self { main, sub: if main & 1 == 1 { read(bytes) } else { 0 } }
    }
}

fn read(bytes: &mut &[u8]) -> u64 {
    decode_varint(bytes).expect("as it was written")
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    /// Steps as they come, small and as large as they can be.
    fn random_revisions(prng: &mut Prng) -> Vec<Revision> {
        let main_max = [3, 20_000, 1 << 40][prng.below(3) as usize];
        let mut newest = Revision::new(prng.below(main_max) as i64, prng.below(3) as i64);
        let mut revisions = vec![newest];
        for _ in 0..prng.below(500) {
            let sub = [0, 1, 200, Revision::SUB_MAX][prng.below(4) as usize];
            newest = if sub > newest.sub && prng.chance(1, 2) {
                Revision::new(newest.main, sub)
            } else {
                Revision::new(newest.main + 1 + prng.below(main_max) as i64, sub)
            };
            revisions.push(newest);
        }
        revisions
    }

    fn packed(revisions: &[Revision]) -> Revisions {
        let mut packed = Revisions::new(revisions[0]);
        revisions[1..].iter().for_each(|revision| packed.push(*revision));
        packed
    }

    #[test]
    fn behaves_as_a_vector() {
        for seed in 0..500 {
            let mut prng = Prng::new(seed);
            let mut model = random_revisions(&mut prng);
            let mut revisions = packed(&model);
            for _ in 0..3 {
                assert_eq!((revisions.len(), revisions.newest()), (model.len(), model[model.len() - 1]));
                for nearby in &model {
                    let at = nearby.main + prng.below(3) as i64 - 1;
                    let count = model.partition_point(|revision| revision.main <= at);
                    let expected = count.checked_sub(1).map(|last| model[last]);
                    let found = revisions.find(at);
                    assert_eq!(found.map(|found| found.revision), expected, "seed {seed}");
                    assert!(found.is_none_or(|found| found.newer == model.len() - count), "seed {seed}");
                    if prng.chance(1, 50) {
                        let newer = revisions.near(at + 1).filter(|revision| revision.main > at);
                        assert!(newer.eq(model[count..].iter().copied()), "seed {seed}");
                    }
                }
                let kept = 1 + prng.below(model.len() as u64) as usize;
                model.drain(..model.len() - kept);
                revisions.keep_newest(kept);
                assert_eq!(revisions, packed(&model));
            }
        }
    }

    #[test]
    fn the_largest_revision_fits() {
        let (first, last) = (Revision::new(0, 0), Revision::new(Revision::MAIN_MAX, Revision::SUB_MAX));
        let revisions = packed(&[first, last]);
        assert_eq!(revisions.find(last.main - 1).map(|found| found.revision), Some(first));
        assert_eq!(revisions.newest(), last);
    }

    #[test]
    fn most_revisions_take_few_bytes() {
        let revisions: Vec<Revision> = (1..1000).map(|main| Revision::new(main * 5000, 0)).collect();
        assert!(packed(&revisions).pages.len() < 2200);
    }
}
