//! Fetches and checks single objects.

use super::plaintext::Object;
use super::walk::Walk;
use super::{ArchiveReader, Cause, Checked, Error};
use crate::format::base::{self, Downloaded, Fault};
use crate::format::cipher;
use crate::format::name::{BaseName, SegmentName};
use crate::format::segment::{self, Segment};
use crate::store::{StoreError, StoreResult};
use crate::timelines::catalog::{self, Timeline};
use bytes::Bytes;
use node::{Replay, ReplayError};
use std::io::Read;

/// Segments that are read concurrently, by count and by size.
const BATCH: (usize, u64) = (64, 32 << 20);

/// A segment's object, or why the store did not deliver it.
pub(crate) type Fetched = (SegmentName, StoreResult<Bytes>);

impl ArchiveReader<'_> {
    /// Downloads `base` into the scratch file.
    pub(crate) fn download(&mut self, timeline: &Timeline, base: &BaseName) -> Checked<()> {
        let path = base.path(timeline.name);
        let corrupt = |what: &str| corrupt_base(&path, what);
        let progress = &mut |phase, done| self.report.progress(phase, done, base.size);
        match base::download(
            self.store,
            (&path, base.size),
            self.identities,
            (&*self.disk, self.scratch),
            progress,
        ) {
            Ok(Downloaded { has_right_digest: false, .. }) if self.checks_digest => {
                corrupt("its SHA-256 is wrong")
            }
            Ok(Downloaded { is_encrypted, .. }) => {
                self.forms.record(Object::Base(*base), is_encrypted);
                Ok(Ok(()))
            }
            Err(Fault::Corrupt(what)) => corrupt(&what),
            Err(Fault::Store(error)) => unread(&path, error),
            Err(Fault::Local(error)) => Err(Error::local(error)),
            Err(Fault::NoKey) if self.identities.is_none() => Err(self.no_key(&path)),
            // A corrupt header looks the same.
            Err(Fault::NoKey) => Ok(Err(self.no_key(&path))),
        }
    }

    /// Downloads `base`, and begins a replay from it.
    pub(super) fn open(&mut self, timeline: &Timeline, base: &BaseName) -> Checked<Walk> {
        if let Err(problem) = self.download(timeline, base)? {
            return Ok(Err(problem));
        }
        let corrupt = |what: &str| corrupt_base(&base.path(timeline.name), what);
        match Replay::open(self.disk.clone(), self.scratch) {
            Ok(replay) if (replay.index(), replay.revision()) == (base.at.link.index, base.at.revision) => {
                Ok(Ok(Walk::new(replay, *base)))
            }
            Ok(_) => corrupt("it holds another state than its name says"),
            Err(ReplayError::Invalid(reason)) => corrupt(&reason),
            Err(ReplayError::Disk(error)) => Err(Error::local(error)),
        }
    }

    fn no_key(&self, path: &str) -> Error {
        let what = if self.identities.is_some() {
            "to other keys than those of --identity; add the private key of one of the --backup-recipients that it was written with"
        } else {
            "with age; give the file of a private key with --identity"
        };
        Error::new(Cause::Key, format!("{path} is encrypted {what}"))
    }

    /// Reads a batch of `names`.
    pub(crate) fn fetch(
        &self,
        timeline: &Timeline,
        names: &mut dyn Iterator<Item = &SegmentName>,
    ) -> Vec<Fetched> {
        let mut batch: Vec<SegmentName> = Vec::new();
        while batch.len() < BATCH.0 && catalog::size_of(&batch) < BATCH.1 {
            let Some(name) = names.next() else { break };
            batch.push(*name);
        }
        // Decoding rejects it by its size.
        let oversized =
            batch.pop_if(|name| name.size > segment::BYTES_MAX).map(|name| (name, Ok(Bytes::new())));
        let paths: Vec<_> = batch.iter().map(|name| (name.path(timeline.name), name.size)).collect();
        batch.into_iter().zip(self.store.read_many(&paths)).chain(oversized).collect()
    }

    pub(crate) fn decode(&self, timeline: &Timeline, (name, object): Fetched) -> Checked<Segment> {
        let path = name.path(timeline.name);
        let corrupt = |what: String| Error::corrupt(format!("{path} {what}"));
        let mut object = match object {
            Ok(_) if name.size > segment::BYTES_MAX => {
                return Ok(Err(corrupt("is corrupt: it is too large".into())));
            }
            Ok(object) => object,
            Err(error) => return unread(&path, error),
        };
        let crc = crc32c::crc32c(&object);
        if crc != name.crc {
            return Ok(Err(corrupt(format!("is corrupt: its checksum is {crc:08x}"))));
        }
        if object.starts_with(cipher::MAGIC) {
            let (identities, mut plaintext) =
                (self.identities.ok_or_else(|| self.no_key(&path))?, Vec::new());
            let reader =
                identities.decrypt(Box::new(&object[..])).transpose().ok_or_else(|| self.no_key(&path))?;
            if let Err(error) = reader.and_then(|mut reader| reader.read_to_end(&mut plaintext)) {
                return Ok(Err(corrupt(format!("is corrupt: {error}"))));
            }
            object = plaintext.into();
        }
        Ok(Segment::decode_named(&name, &object).map_err(corrupt))
    }

    /// [`Self::decode`], which also remembers the result.
    pub(super) fn check(&mut self, timeline: &Timeline, fetched: Fetched) -> Result<Option<Segment>, Error> {
        let is_encrypted = fetched.1.as_ref().is_ok_and(|object| object.starts_with(cipher::MAGIC));
        let (name, decoded) = (fetched.0, self.decode(timeline, fetched)?);
        if decoded.is_ok() {
            self.forms.record(Object::Segment(name), is_encrypted);
        }
        self.seen.insert(name, decoded.as_ref().err().cloned());
        Ok(decoded.ok())
    }

    pub(super) fn read_one(&self, timeline: &Timeline, name: &SegmentName) -> Checked<Segment> {
        let fetched = self.fetch(timeline, &mut [name].into_iter()).pop();
        self.decode(timeline, fetched.unwrap_or((*name, Err(base::failed("the store returned nothing")))))
    }

    /// Whether retention has deleted the base of `timeline` at `index`, or the segment that ends there, since the listing.
    /// It deletes the oldest bases, and then the log before the oldest that is left.
    pub(super) fn has_expired(&self, timeline: &Timeline, index: u64) -> Result<bool, Error> {
        let Some(first) = catalog::bases(self.store, timeline.name)?.first().copied() else {
            // Only a newer timeline's members delete all of them.
            return Ok(
                catalog::names(self.store)?.last() > Some(&timeline.name) && !timeline.bases.is_empty()
            );
        };
        Ok(index < first.at.link.index)
    }
}

fn corrupt_base<T>(path: &str, what: &str) -> Checked<T> {
    Ok(Err(Error::corrupt(format!("{path} is corrupt: {what}"))))
}

fn unread<T>(path: &str, error: StoreError) -> Checked<T> {
    match error {
        StoreError::NotFound(_) => Ok(Err(Error::corrupt(format!("{path} is missing")))),
        error if error.is_transient() => Err(error.into()),
        error => Ok(Err(error.into())),
    }
}
