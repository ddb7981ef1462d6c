//! The digest of a member's history: a start value plus a hash of each applied entry.
//!
//! It is a sum, so a member can subtract entries again, and can shift all its values to continue a peer's digest.

use crate::member::internal::alarms::FIRST_TERM;
use proto::raftpb::Entry;
use raft::AppliedEntries;
use std::collections::VecDeque;
use stdx::mix::mix;
use types::MemberId;

/// The newest entries, for each of which the digest is kept.
const RECENT_MAX: usize = 16_384;
/// Older points that are kept.
const MARKS_MAX: usize = 256;

/// A member's history after one entry.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Point {
    #[prost(uint64, tag = 1)]
    pub index: u64,
    #[prost(uint64, tag = 2)]
    pub term: u64,
    #[prost(fixed64, tag = 3)]
    pub digest: u64,
    /// The store revision; 0 if the entry was applied before this boot.
    #[prost(int64, tag = 4)]
    pub revision: i64,
    /// A hash of the auth store and the lease IDs; 0 if it is unknown too, as from release 0.5.0.
    #[prost(fixed64, tag = 5)]
    pub access: u64,
}

/// The newest applied entry with a request; see [`raft::ForkGuard`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Anchor {
    #[prost(uint64, tag = 1)]
    pub index: u64,
    #[prost(fixed64, tag = 2)]
    hash: u64,
    #[prost(uint64, tag = 3)]
    term: u64,
}

impl Anchor {
    /// `None` if `entry` has no request.
    pub fn of(entry: &Entry) -> Option<Self> {
        raft::has_request(entry).then(|| Self { index: entry.index, hash: hash_of(entry), term: entry.term })
    }
}

/// Names a state that was verified once. Equal digests of one lineage show equal states; of two lineages, members adopt the lower.
///
/// The default is the origin of the cluster: its bootstrap, or its restore from a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(crate) struct Lineage {
    #[prost(uint64, tag = 1)]
    pub index: u64,
    /// Distinguishes digests that began at the same index.
    #[prost(fixed64, tag = 2)]
    pub salt: u64,
}

/// Invariants: `recent` ends at `head`; `marks` is not empty, ascends, and has the first entry of each term after its first.
#[derive(Debug)]
pub(crate) struct Digest {
    lineage: Lineage,
    head: Point,
    recent: VecDeque<Point>,
    /// The first entry of each term, and those 1, 2, 4, 8... entries later: histories part at an election.
    marks: VecDeque<Point>,
    term_start: Option<u64>,
    pub anchor: Option<Anchor>,
}

impl Digest {
    pub fn new(lineage: Lineage, head: Point) -> Self {
        Self::with_marks(lineage, head, &[])
    }

    /// Continues at `head`. Marks after it are dropped.
    pub fn with_marks(lineage: Lineage, head: Point, marks: &[Point]) -> Self {
        let mut marks: VecDeque<_> = marks.iter().copied().filter(|mark| mark.index <= head.index).collect();
        if marks.is_empty() {
            marks.push_back(head);
        }
        let first_of_term = marks.iter().position(|mark| mark.term == head.term);
        let term_start = first_of_term.filter(|first| *first > 0).map(|first| marks[first].index);
        Self { lineage, head, recent: [head].into(), marks, term_start, anchor: None }
    }

    pub fn lineage(&self) -> Lineage {
        self.lineage
    }

    pub fn head(&self) -> Point {
        self.head
    }

    pub fn marks(&self) -> impl DoubleEndedIterator<Item = Point> {
        self.marks.iter().copied()
    }

    /// Adds the next entry, after which the state has this `revision` and `access`.
    pub fn push(&mut self, entry: &Entry, revision: i64, access: u64) {
        assert_eq!(entry.index, self.head.index + 1, "the digest covers every entry");
        if entry.term != self.head.term {
            self.term_start = Some(entry.index);
        }
        let anchor = Anchor::of(entry);
        let hash = anchor.map_or_else(|| hash_of(entry), |anchor| anchor.hash);
        self.anchor = anchor.or(self.anchor);
        let digest = self.head.digest.wrapping_add(hash);
        self.head = Point { index: entry.index, term: entry.term, digest, revision, access };
        push_bounded(&mut self.recent, self.head, RECENT_MAX);
        let offset = self.term_start.map(|start| entry.index - start);
        if offset.is_some_and(|offset| offset == 0 || offset.is_power_of_two()) {
            push_bounded(&mut self.marks, self.head, MARKS_MAX);
        }
    }

    /// Supplies what a digest rebuilt from the WAL does not know of the state at its head.
    pub fn set_state(&mut self, revision: i64, access: u64) {
        self.head = Point { revision, access, ..self.head };
        self.recent.pop_back();
        self.recent.push_back(self.head);
    }

    /// Continues a peer's digest, which is this one plus `offset`.
    pub fn adopt(&mut self, lineage: Lineage, offset: u64) {
        self.lineage = lineage;
        for point in self.marks.iter_mut().chain(&mut self.recent).chain([&mut self.head]) {
            point.digest = point.digest.wrapping_add(offset);
        }
    }

    /// The point at `index`, if it is kept.
    pub fn at(&self, index: u64) -> Option<Point> {
        let age = usize::try_from(self.head.index.checked_sub(index)?).ok()?;
        let recent = self.recent.iter().nth_back(age).copied();
        recent.or_else(|| self.mark_before(index).filter(|mark| mark.index == index))
    }

    /// Whether a history that equals this one up to `index` has the same entries as a Raft log that ends at `last`, wherever their terms
    /// are equal. Histories part only at elections, but the first entry of a term is empty, and shows nothing.
    pub fn identifies(&self, index: u64, (last_index, last_term): (u64, u64)) -> bool {
        let before = index.checked_sub(1).and_then(|index| self.mark_before(index));
        index >= last_index || before.is_some_and(|mark| mark.term == last_term)
    }

    /// The index of one of a peer's `points` by which it has applied another entry since the oldest of them. Lineages do not matter:
    /// over equal entries, two digests keep the same distance.
    pub fn differs_between(&self, points: &[Point]) -> Option<u64> {
        let distance = |it: &Point| Some((it.index, it.digest.wrapping_sub(self.at(it.index)?.digest)));
        let distances = points.iter().filter_map(distance);
        let (_, oldest) = distances.clone().min()?;
        distances.filter(|(_, distance)| *distance != oldest).map(|(index, _)| index).min()
    }

    fn mark_before(&self, index: u64) -> Option<Point> {
        let after = self.marks.partition_point(|mark| mark.index <= index);
        after.checked_sub(1).map(|position| self.marks[position])
    }
}

impl AppliedEntries for Digest {
    fn anchor(&self) -> Option<u64> {
        self.anchor.map(|anchor| anchor.index)
    }

    fn differs_from(&self, entry: &Entry) -> bool {
        if let Some(anchor) = self.anchor.filter(|it| (it.index, it.term) == (entry.index, entry.term)) {
            return anchor.hash != hash_of(entry);
        }
        let own = self.at(entry.index).filter(|own| own.term == entry.term);
        let before = entry.index.checked_sub(1).and_then(|index| self.at(index));
        own.zip(before).is_some_and(|(own, before)| own.digest.wrapping_sub(before.digest) != hash_of(entry))
    }

    /// Terms only rise along a Raft log.
    fn admits(&self, index: u64, term: u64) -> bool {
        if index > self.head.index {
            return term >= self.head.term;
        }
        self.mark_before(index).map_or(term <= self.marks[0].term, |mark| mark.term == term)
    }
}

/// The hash of what HashKV does not cover. It is never 0.
pub(crate) fn access_of(applier: &apply::Applier) -> u64 {
    mix(applier.auth().digest(), applier.leases().digest()) | 1
}

/// Names the member that has written a backend, and the newest request in it. It is never 0.
pub(crate) fn stamp_of(member: MemberId, anchor: Option<Anchor>) -> u64 {
    mix(member.0, anchor.map_or(0, |anchor| anchor.hash)) | 1
}

/// What `entry` adds to a digest. Bootstrap entries add nothing: each founder encodes its own, and a restore has none.
pub(crate) fn hash_of(entry: &Entry) -> u64 {
    if entry.term <= FIRST_TERM {
        return 0;
    }
    let data = entry.data.as_deref().unwrap_or_default();
    let content = u64::from(crc32c::crc32c(data)) | (data.len() as u64) << 32;
    [entry.index, entry.term, content].into_iter().fold(0, mix)
}

fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, len_max: usize) {
    if queue.len() >= len_max {
        queue.pop_front();
    }
    queue.push_back(item);
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    fn entry(index: u64, term: u64, data: &'static str) -> Entry {
        Entry { index, term, data: Some(data.into()), ..Entry::default() }
    }

    #[test]
    fn what_a_digest_remembers_equals_the_full_history() {
        for seed in 0..4 {
            let mut rng = Prng::new(seed);
            let mut digest = Digest::new(Lineage::default(), Point::default());
            let (mut all, mut term) = (vec![Point::default()], 2);
            for index in 1..40_000 {
                term += u64::from(rng.chance(1, 10u64.pow(1 + seed as u32)));
                digest.push(&entry(index, term, "x"), index.cast_signed(), 0);
                all.push(digest.head());
            }
            for point in &all {
                assert!(digest.admits(point.index, point.term), "seed {seed}: {point:?}");
                assert!(digest.at(point.index).is_none_or(|kept| kept == *point), "seed {seed}: {point:?}");
            }
            for point in &all[all.len() - 100..] {
                assert_eq!(digest.at(point.index), Some(*point));
                assert!(
                    !digest.admits(point.index, point.term + 1)
                        && !digest.admits(point.index, point.term - 1)
                );
            }
            assert!(!digest.admits(50_000, term - 1) && !digest.admits(1, term + 1));
        }
    }

    #[test]
    fn digests_of_different_lineages_show_a_differing_entry() {
        let digest_of = |start: u64, third| {
            let mut digest = Digest::new(Lineage::default(), Point { digest: start, ..Point::default() });
            (1..)
                .zip(["a", "b", third, "d"])
                .for_each(|(index, data)| digest.push(&entry(index, 2, data), 0, 0));
            digest
        };
        let points =
            |digest: Digest, indexes: &[u64]| Vec::from_iter(indexes.iter().flat_map(|it| digest.at(*it)));
        let own = digest_of(5, "c");
        assert_eq!(own.differs_between(&points(digest_of(9, "c"), &[4, 1, 2, 3])), None);
        assert_eq!(own.differs_between(&points(digest_of(9, "x"), &[4, 1, 2, 3])), Some(3));
        assert_eq!(own.differs_between(&points(digest_of(9, "x"), &[3, 4])), None);
    }

    #[test]
    fn the_hash_of_an_entry_is_stable_and_covers_its_place_and_bytes() {
        let hashes =
            [(7, 2, "a"), (8, 2, "a"), (7, 3, "a"), (7, 2, "b")].map(|(i, t, d)| hash_of(&entry(i, t, d)));
        assert_eq!(std::collections::BTreeSet::from(hashes).len(), 4);
        assert_eq!(hashes[0], 0x5aea_6eed_78b5_5141);
        assert_eq!(hash_of(&entry(1, 1, "a")), 0);
        assert_eq!(hash_of(&entry(5, 2, "")), hash_of(&Entry { data: None, ..entry(5, 2, "") }));
    }
}
