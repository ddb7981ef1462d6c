//! The hash of the key space at a revision, read in bounded steps from a view.

use crate::hash::HashKv;
use crate::index::HashKeep;
use crate::range::STEP_BYTES_MAX;
use crate::view::View;
use crate::{Error, Result};
use std::ops::ControlFlow;
use types::Revision;

/// The response of HashKV.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashAnswer {
    /// CRC-32C of the history; see [`HashKv`].
    pub hash: u32,
    /// The revision compacted at when the read began, -1 if never.
    pub compact_revision: i64,
    /// The revision hashed.
    pub hash_revision: i64,
}

/// Computes HashKV in steps. It reads the revision and the compacted revision once, and the caller restarts it after another compaction
/// ([`Error::Overtaken`]). The result therefore never depends on the progress of the deletes (contract C4).
pub struct HashRead {
    view: View,
    revision: i64,
    compact_revision: i64,
    phase: Phase,
}

enum Phase {
    Keep(HashKeep),
    Feed(HashKv, Revision),
}

impl HashRead {
    /// Starts the hash at `requested`; 0 is the newest revision.
    ///
    /// # Errors
    /// [`Error::FutureRevision`], [`Error::Compacted`] (for a positive revision). [`Error::Overtaken`] if a compaction
    /// above the view's revision was applied, which the next view will show: start again on that one.
    pub fn new(view: View, requested: i64) -> Result<Self> {
        let compact_revision = view.compact_revision();
        let revision = if requested == 0 { view.revision() } else { requested };
        if requested > 0 && requested < compact_revision {
            return Err(Error::Compacted);
        }
        if compact_revision > view.revision() {
            return Err(Error::Overtaken);
        }
        if revision > view.revision() {
            return Err(Error::FutureRevision);
        }
        let phase = Phase::Keep(HashKeep::new(revision, compact_revision));
        Ok(Self { view, revision, compact_revision, phase })
    }

    /// Reads the rest from `newest` if that has the same records, so that no old pages stay pinned. Returns whether it does.
    pub fn move_to(&mut self, newest: &View) -> bool {
        // After a repair or a snapshot install, the store is another.
        let is_same = newest.is_of_same_store(&self.view)
            && newest.revision() >= self.revision
            && newest.compact_revision() == self.compact_revision;
        if is_same {
            self.view = newest.clone();
        }
        is_same
    }

    /// Does a bounded part of the work: about `records` records, and few more than [`STEP_BYTES_MAX`] bytes. Returns the
    /// hash at the end.
    ///
    /// # Errors
    /// [`Error::Overtaken`]: start again on a fresh view. [`Error::Backend`] for the file.
    pub fn step(&mut self, records: usize) -> Result<Option<HashAnswer>> {
        match &mut self.phase {
            Phase::Keep(keep) => {
                if let Some(keep) = keep.step(self.view.index(), records) {
                    let hash = HashKv::new(self.revision, self.compact_revision, keep);
                    self.phase = Phase::Feed(hash, Revision::default());
                }
                if self.view.compact_revision() != self.compact_revision {
                    return Err(Error::Overtaken);
                }
                Ok(None)
            }
            Phase::Feed(hash, next) => {
                let (mut seen, mut bytes, mut bad) = (0, 0, None);
                let rest = self.view.data().scan(*next, &mut |key, value| {
                    let is_past =
                        Revision::from_key(key).is_some_and(|(found, _)| found.main > self.revision);
                    if is_past || seen >= records.max(1) || bytes >= STEP_BYTES_MAX || bad.is_some() {
                        return ControlFlow::Break(());
                    }
                    (seen, bytes) = (seen + 1, bytes + key.len() + value.len());
                    bad = hash.feed(key, value).err();
                    ControlFlow::Continue(())
                })?;
                if let Some(error) = bad {
                    return Err(Error::bad_record(
                        self.view.data(),
                        rest.unwrap_or(*next),
                        error.to_string(),
                    ));
                }
                if let Some(rest) = rest.filter(|rest| rest.main <= self.revision) {
                    *next = rest;
                    return Ok(None);
                }
                Ok(Some(HashAnswer {
                    hash: hash.finish(),
                    compact_revision: self.compact_revision,
                    hash_revision: self.revision,
                }))
            }
        }
    }
}
