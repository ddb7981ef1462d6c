//! Verifies a WAL in steps, while it may be appended to, cut and purged.

use crate::error::{Error, Result};
use crate::reader::{Next, Reader};
use crate::segment::{self, Segment, SegmentName};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use types::LogIndex;
use vfs::{Disk, ErrorKind};

/// The end of what a WAL has fsynced. The bytes before it never change while the WAL is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Synced {
    pub(crate) segment: SegmentName,
    pub(crate) offset: u64,
    /// The running CRC there.
    pub(crate) crc: u32,
    pub(crate) last_index: LogIndex,
}

impl Synced {
    /// Where the Raft log ended at this point. All later entries follow it in the WAL.
    pub fn last_index(self) -> LogIndex {
        self.last_index
    }
}

/// One pass over the segments. It keeps no file open between steps.
#[derive(Debug)]
pub struct Scrub {
    dir: PathBuf,
    /// The segments that are left, with their lengths.
    left: VecDeque<(SegmentName, u64)>,
    is_running: bool,
    offset: u64,
    crc: u32,
}

impl Scrub {
    /// A pass up to `until`, or with `None` over a stopped WAL, whose tail may be torn.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub fn new(disk: &dyn Disk, dir: &Path, until: Option<Synced>) -> Result<Self> {
        let mut left = VecDeque::new();
        for name in segment::segments(disk, dir)? {
            match until {
                Some(until) if name > until.segment => {}
                Some(until) if name == until.segment => left.push_back((name, until.offset)),
                _ => match Segment::open_to_read(disk, dir, name) {
                    Err(Error::Disk(error)) if error.kind == ErrorKind::NotFound => {}
                    opened => left.push_back((name, opened?.file.len()?)),
                },
            }
        }
        Ok(Self { dir: dir.to_owned(), left, is_running: until.is_some(), offset: 0, crc: 0 })
    }

    /// A pass over what was fsynced between two points.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub fn between(disk: &dyn Disk, dir: &Path, from: Synced, until: Synced) -> Result<Self> {
        let mut pass = Self::new(disk, dir, Some(until))?;
        pass.left.retain(|(name, _)| *name >= from.segment);
        if pass.left.front().is_some_and(|(name, _)| *name == from.segment) {
            pass.offset = from.offset;
            pass.crc = from.crc;
        }
        Ok(pass)
    }

    /// Whether the pass is complete.
    pub fn is_done(&self) -> bool {
        self.left.is_empty()
    }

    /// The bytes that remain to be verified.
    pub fn bytes_left(&self) -> u64 {
        self.left.iter().map(|(_, len)| len).sum::<u64>().saturating_sub(self.offset)
    }

    /// Verifies about `bytes`, and at least one record; returns how many it did.
    ///
    /// # Errors
    /// [`Error::Corrupt`], also if a read fails twice, or [`Error::Disk`]. The pass continues with the next segment.
    pub fn step(&mut self, disk: &dyn Disk, bytes: u64) -> Result<u64> {
        let Some(&(name, len)) = self.left.front() else { return Ok(0) };
        let start = self.offset;
        let outcome = self.read(disk, name, len, bytes);
        if outcome == Ok(false) {
            return Ok(self.offset - start);
        }
        self.left.pop_front();
        let offset = std::mem::take(&mut self.offset);
        match outcome {
            Ok(_) => Ok(offset - start),
            // A purged segment may shrink under its reader.
            Err(_) if !disk.exists(&self.dir.join(name.to_string()))? => Ok(offset - start),
            Err(Error::Disk(error)) if error.operation == "read" => {
                let expected = "readable sectors".to_owned();
                Err(Error::Corrupt { path: error.path, offset, expected, found: error.detail })
            }
            Err(error) => Err(error),
        }
    }

    /// Returns whether the segment is done. Reads into the next one, which checks the CRC chain.
    fn read(&mut self, disk: &dyn Disk, name: SegmentName, len: u64, bytes: u64) -> Result<bool> {
        let mut segments = vec![Segment::open_to_read(disk, &self.dir, name)?];
        if let Some((next, _)) = self.left.get(1).filter(|(next, _)| next.sequence == name.sequence + 1) {
            segments.push(Segment::open_to_read(disk, &self.dir, *next)?);
        }
        let is_growing = self.is_running && self.left.len() == 1;
        let mut reader = Reader::new(&segments)?;
        reader.bypass_page_cache();
        if self.is_running {
            reader.expect_no_torn_write();
        }
        if self.offset > 0 {
            reader.go_to(self.offset, self.crc);
        }
        let pause_at = self.offset.saturating_add(bytes);
        loop {
            match reader.next()? {
                Next::End(end) if is_growing => {
                    return Err(segments[0].corrupt(
                        end.offset,
                        format!("records up to offset {len}"),
                        "none",
                    ));
                }
                Next::Record(_) if reader.place().0 == name => (_, self.offset, self.crc) = reader.place(),
                _ => return Ok(true),
            }
            let is_done = is_growing && self.offset >= len;
            if is_done || self.offset >= pause_at {
                return Ok(is_done);
            }
        }
    }
}
