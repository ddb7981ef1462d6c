//! What the index knows about one key.

use super::deleted::Deleted;
use super::revisions::{Position, Revisions};
use std::ops::ControlFlow;
use types::Revision;

/// The state of one key at some revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    /// The newest change of the key at or below that revision: where its record is.
    pub modified: Revision,
    /// The main revision that created the key. The sub revision is always 0, because records do not store it.
    pub created: Revision,
    /// Number of changes since then, this one included.
    pub version: i64,
    /// The record's size, or 0 if the index does not know it, as for large records and older versions.
    pub record_len: u32,
}

impl Found {
    /// The state just after the creation of a key at `revision`.
    pub(super) fn created(revision: Revision, record_len: u32) -> Self {
        Self { modified: revision, created: Revision::new(revision.main, 0), version: 1, record_len }
    }
}

/// The key is not alive, so there is nothing to delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("key not found")]
pub(crate) struct NotFound;

/// The revisions of one key, oldest first, in generations: a generation begins with the creation of the key and, unless
/// it is the last one, ends with a tombstone.
///
/// # Invariants
/// * Revisions grow strictly, within a generation and from one to the next.
/// * No generation is empty, and all but the newest are ended.
///
/// Source: `docs/internals/formats/backend.md 3.1` and `3.2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum KeyGenerations {
    /// One generation, alive, of which only the newest revision is kept: most keys, and no allocation.
    Single(Single),
    /// The same after its deletion, so that deleting many keys allocates nothing.
    Deleted(Deleted),
    /// Everything else.
    Many(Box<Lives>),
}

const _: () = assert!(size_of::<KeyGenerations>() == 24, "there are millions of these");

/// The state of a key with one revision, in fewer bytes than [`Found`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C)]
pub(super) struct Single {
    tag: Tag,
    /// Little endian.
    version: [u8; 3],
    /// The sub revision in the high bits, and the record's length in the low [`Single::LEN_BITS`].
    sub_and_len: u32,
    modified_main: i64,
    created_main: i64,
}

/// Its unused values tell the variants of [`KeyGenerations`] apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Tag {
    Single,
}

/// All generations of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lives {
    /// Oldest first.
    older: Vec<Generation>,
    newest: Generation,
}

/// The revisions of a key from a creation to the next deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Generation {
    created_main: i64,
    /// Version at the newest revision; a tombstone counts.
    version: i64,
    /// Length of the newest revision's record, 0 if it is not known.
    record_len: u32,
    /// The kept revisions. Compaction drops the oldest, so the first one need not be `created`.
    revisions: Revisions,
    /// The newest revision is a tombstone.
    is_ended: bool,
}

impl Single {
    const LEN_BITS: u32 = 20;

    /// `None` if a number is too large for it, or no release writes it. Lengths that are too large are forgotten.
    fn new(found: &Found) -> Option<Self> {
        let sub = u32::try_from(found.modified.sub).ok().filter(|sub| *sub < 1 << (32 - Self::LEN_BITS))?;
        let len = if found.record_len < 1 << Self::LEN_BITS { found.record_len } else { 0 };
        let [low, middle, high, 0] = u32::try_from(found.version).ok().filter(|it| *it > 0)?.to_le_bytes()
        else {
            return None;
        };
        Some(Self {
            tag: Tag::Single,
            modified_main: found.modified.main,
            created_main: found.created.main,
            version: [low, middle, high],
            sub_and_len: sub << Self::LEN_BITS | len,
        })
    }

    fn found(&self) -> Found {
        let [low, middle, high] = self.version;
        Found {
            modified: Revision::new(self.modified_main, (self.sub_and_len >> Self::LEN_BITS).into()),
            created: Revision::new(self.created_main, 0),
            version: u32::from_le_bytes([low, middle, high, 0]).into(),
            record_len: self.sub_and_len & ((1 << Self::LEN_BITS) - 1),
        }
    }
}

impl KeyGenerations {
    /// A key created at `revision`, with a record of `record_len` bytes.
    pub(super) fn new(revision: Revision, record_len: u32) -> Self {
        Self::restored(Found::created(revision, record_len))
    }

    /// A key whose oldest record on disk is `found.modified`; its earlier ones were compacted.
    pub(super) fn restored(found: Found) -> Self {
        match Single::new(&found) {
            Some(single) => Self::Single(single),
            None => Self::of(Generation::restored(found)),
        }
    }

    fn of(newest: Generation) -> Self {
        Self::Many(Box::new(Lives { older: Vec::new(), newest }))
    }

    /// Adds a put that was read from the backend.
    ///
    /// # Panics
    /// If its revision is not above all earlier ones.
    pub(super) fn restore_put(&mut self, restored: Found) {
        if self.is_alive() {
            self.put(restored.modified, restored.record_len);
            return;
        }
        // A new generation. Its first records are compacted if the preceding tombstone is at the compacted revision too.
        self.assert_newer(restored.modified);
        self.lives().begin(Generation::restored(restored));
    }

    /// The newest change of the key, tombstones included.
    pub(super) fn newest(&self) -> Revision {
        match self {
            Self::Single(single) => single.found().modified,
            Self::Deleted(deleted) => deleted.tombstone(),
            Self::Many(lives) => lives.newest.revisions.newest(),
        }
    }

    /// The oldest change of the key that is not compacted.
    pub(super) fn oldest(&self) -> Revision {
        match self {
            Self::Single(single) => single.found().modified,
            Self::Deleted(deleted) => deleted.before().map_or(deleted.tombstone(), |found| found.modified),
            Self::Many(lives) => lives.older.first().unwrap_or(&lives.newest).revisions.oldest(),
        }
    }

    /// Adds a put at `revision`, with a record of `record_len` bytes, and returns the key's state after it.
    ///
    /// # Panics
    /// If `revision` is not above all earlier ones.
    pub(super) fn put(&mut self, revision: Revision, record_len: u32) -> Found {
        self.assert_newer(revision);
        let lives = self.lives();
        if lives.newest.is_ended {
            lives.begin(Generation::restored(Found::created(revision, record_len)));
        } else {
            lives.newest.push(revision, record_len);
        }
        lives.newest.newest_state()
    }

    /// Adds a deletion at `revision`.
    ///
    /// # Errors
    /// [`NotFound`] if the key is not alive; nothing changes then.
    ///
    /// # Panics
    /// If `revision` is not above all earlier ones.
    pub(super) fn tombstone(&mut self, revision: Revision) -> Result<(), NotFound> {
        self.assert_newer(revision);
        if !self.is_alive() {
            return Err(NotFound);
        }
        if let Self::Single(single) = self
            && let Some(deleted) = Deleted::new(Some(single.found()), revision)
        {
            *self = Self::Deleted(deleted);
            return Ok(());
        }
        let newest = &mut self.lives().newest;
        newest.push(revision, 0);
        newest.is_ended = true;
        Ok(())
    }

    /// The key's state at main revision `at`; `None` if it was not alive then.
    pub(super) fn get(&self, at: i64) -> Option<Found> {
        self.get_until(Revision::new(at, i64::MAX))
    }

    /// The same after the change `until`, which may be amid a transaction.
    #[inline]
    pub(super) fn get_until(&self, until: Revision) -> Option<Found> {
        match self {
            Self::Single(single) => Some(single.found()).filter(|found| found.modified <= until),
            Self::Deleted(deleted) if deleted.tombstone() <= until => None,
            Self::Deleted(deleted) => deleted.before().filter(|found| found.modified <= until),
            Self::Many(lives) => {
                let life = lives.at(until);
                let position = life.revisions.find_until(until)?;
                (!life.is_tombstone(position)).then(|| life.state(position))
            }
        }
    }

    /// Calls `visit` with the revision of each change from main revision `from` on, ascending, until it breaks.
    pub(super) fn changes_from<B>(
        &self,
        from: i64,
        mut visit: impl FnMut(Revision) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let mut visit = |change: Revision| {
            if change.main < from { ControlFlow::Continue(()) } else { visit(change) }
        };
        match self {
            Self::Single(single) => visit(single.found().modified),
            Self::Deleted(deleted) => {
                deleted.before().into_iter().try_for_each(|found| visit(found.modified))?;
                visit(deleted.tombstone())
            }
            Self::Many(lives) => {
                lives.since(from).flat_map(|life| life.revisions.near(from)).try_for_each(visit)
            }
        }
    }

    /// Calls `keep` with each revision that a compaction at `at` keeps although it is not above `at`: that of the state
    /// at `at`, and a tombstone at exactly `at`.
    ///
    /// A transaction that deletes and puts one key leaves a tombstone and a live record with one main revision. etcd
    /// 3.7.1 keeps only the tombstone of the two; here the live record is kept as well (`docs/internals/differences.md`).
    pub(super) fn kept_by_compaction(&self, at: i64, mut keep: impl FnMut(Revision)) {
        match self {
            Self::Single(single) if single.modified_main <= at => keep(single.found().modified),
            Self::Single(_) => {}
            Self::Deleted(deleted) if deleted.tombstone().main == at => keep(deleted.tombstone()),
            Self::Deleted(_) => self.get(at).into_iter().for_each(|found| keep(found.modified)),
            Self::Many(lives) => {
                lives.since(at).map_while(|life| life.kept(at)).for_each(|kept| keep(kept.revision))
            }
        }
    }

    /// Forgets what a compaction at `at` drops. Returns false if that is everything but a tombstone at `at`, which no read
    /// needs.
    pub(super) fn compact(&mut self, at: i64) -> bool {
        if !self.is_alive() && self.newest().main <= at {
            return false;
        }
        let Self::Many(lives) = self else { return true };
        lives.older.retain_mut(|life| life.compact(at));
        assert!(lives.newest.compact(at), "a life that lasts beyond the compaction keeps a revision");
        lives.older.shrink_to_fit();
        if lives.older.is_empty() && !lives.newest.is_ended && lives.newest.revisions.len() == 1 {
            *self = Self::restored(lives.newest.newest_state());
        }
        true
    }

    /// Whether the newest change is a put.
    pub(super) fn is_alive(&self) -> bool {
        match self {
            Self::Single(_) => true,
            Self::Deleted(_) => false,
            Self::Many(lives) => !lives.newest.is_ended,
        }
    }

    fn assert_newer(&self, revision: Revision) {
        let newest = self.newest();
        assert!(revision > newest, "revision {revision} of a key is not above its newest one {newest}");
    }

    /// Converts this history to the `Many` form, and returns its generations.
    fn lives(&mut self) -> &mut Lives {
        match self {
            Self::Single(single) => *self = Self::of(Generation::restored(single.found())),
            Self::Deleted(deleted) => {
                *self = Self::of(Generation::deleted(deleted.before(), deleted.tombstone()))
            }
            Self::Many(_) => {}
        }
        match self {
            Self::Many(lives) => lives,
            Self::Single(_) | Self::Deleted(_) => unreachable!("replaced above"),
        }
    }
}

impl Lives {
    /// The first generation that had not ended at `until`, or else the newest.
    #[inline]
    fn at(&self, until: Revision) -> &Generation {
        let has_ended = |life: &Generation| life.revisions.newest() <= until;
        // Reads are nearly always of the newest generation.
        if self.older.last().is_none_or(has_ended) {
            return &self.newest;
        }
        &self.older[self.older.partition_point(has_ended)]
    }

    /// The newest generation, and before it those that ended at main revision `from` or later.
    fn since(&self, from: i64) -> impl Iterator<Item = &Generation> {
        let ended = self.older.partition_point(|life| life.revisions.newest().main < from);
        self.older[ended..].iter().chain([&self.newest])
    }

    /// Adds a generation after the newest one, which has ended.
    fn begin(&mut self, generation: Generation) {
        self.older.push(std::mem::replace(&mut self.newest, generation));
    }
}

impl Generation {
    /// A generation of which only the newest revision is known.
    fn restored(found: Found) -> Self {
        let Found { modified, created, version, record_len } = found;
        let revisions = Revisions::new(modified);
        Self { created_main: created.main, version, record_len, revisions, is_ended: false }
    }

    /// A generation that `tombstone` has ended, with its state `before` unless that is compacted.
    fn deleted(before: Option<Found>, tombstone: Revision) -> Self {
        let Some(before) = before else {
            let revisions = Revisions::new(tombstone);
            return Self { created_main: 0, version: 1, record_len: 0, revisions, is_ended: true };
        };
        let mut life = Self { is_ended: true, ..Self::restored(before) };
        life.push(tombstone, 0);
        life
    }

    fn newest_state(&self) -> Found {
        self.state(Position { revision: self.revisions.newest(), newer: 0 })
    }

    fn state(&self, Position { revision, newer }: Position) -> Found {
        Found {
            modified: revision,
            created: Revision::new(self.created_main, 0),
            // `newer` fits: each of them takes memory.
            version: self.version - newer as i64,
            record_len: if newer == 0 { self.record_len } else { 0 },
        }
    }

    fn push(&mut self, revision: Revision, record_len: u32) {
        self.revisions.push(revision);
        self.record_len = record_len;
        self.version = self.version.saturating_add(1);
    }

    fn is_tombstone(&self, position: Position) -> bool {
        self.is_ended && position.newer == 0
    }

    /// The newest revision at or below `at`, unless it is a tombstone below `at`.
    fn kept(&self, at: i64) -> Option<Position> {
        let position = self.revisions.find(at)?;
        (!self.is_tombstone(position) || position.revision.main == at).then_some(position)
    }

    /// Drops all revisions at or below `at` but the kept one. Returns false if no revision is left.
    fn compact(&mut self, at: i64) -> bool {
        if let Some(position) = self.kept(at) {
            self.revisions.keep_newest(position.newer + 1);
        } else if self.revisions.newest().main <= at {
            return false;
        }
        true
    }
}
