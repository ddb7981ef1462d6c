//! Rereading the live pages of an open file, in bounded steps.

use crate::checksums::checksum;
use crate::error::Result;
use crate::format::{FIRST_DATA_PAGE, PageId};
use crate::meta_digest::MetaPages;
use crate::page::mismatch;
use crate::root::{Root, State};
use std::sync::{Mutex, PoisonError};
use vfs::File;

/// Reads from a file as [`File::read_at`] does. Offset and length are multiples of the page size.
pub(crate) type ReadPages<'a> = dyn FnMut(&dyn File, u64, &mut [u8]) -> vfs::Result<usize> + 'a;

/// A position in a pass over a file. It pins nothing: a pass verifies every page that stays live while it lasts.
#[derive(Clone, Debug, Default)]
pub struct Scrub {
    next: PageId,
}

/// What a step of a [`Scrub`] did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scrubbed {
    /// Bytes read.
    pub bytes: u64,
    /// Whether it reached the end. The next step starts over.
    pub is_pass_complete: bool,
}

impl Scrub {
    /// The page at which the next step starts.
    pub fn position(&self) -> PageId {
        self.next
    }

    /// Verifies the next live pages of `root` with one read of at most `max_bytes`, but at least a page. The first step of a
    /// pass also reads the meta pages. A root without checksums has nothing to verify.
    ///
    /// # Errors
    /// [`crate::Error::Corrupt`], which sets [`Root::corruption`]; [`crate::Error::Disk`] from `read`, which does not.
    pub fn step(&mut self, root: &Root, max_bytes: usize, read: &mut ReadPages<'_>) -> Result<Scrubbed> {
        let state = &**root.state();
        let State { pages, file, .. } = state;
        let Some(table) = &pages.checksums else { return Ok(Scrubbed { bytes: 0, is_pass_complete: true }) };
        pages.ensure_sound()?;
        let page_size = pages.page_size as usize;
        let mut bytes = if self.next < FIRST_DATA_PAGE { scrub_metas(state, read)? } else { 0 };
        let mut end = pages.high_water.0;
        if let Some(first) = (self.next.0..end).find(|id| table.is_live(PageId(*id))) {
            end = end.min(first + (max_bytes / page_size).max(1) as u64);
            let mut buffer = vec![0; (end - first) as usize * page_size];
            // After a short read, the zeros fail verification.
            bytes += read(&**file, first * page_size as u64, &mut buffer)?;
            pages.verify_live(PageId(first), &buffer)?;
        }
        let is_pass_complete = end == pages.high_water.0;
        self.next = PageId(if is_pass_complete { 0 } else { end });
        Ok(Scrubbed { bytes: bytes as u64, is_pass_complete })
    }
}

fn scrub_metas(State { pages, file, .. }: &State, read: &mut ReadPages<'_>) -> Result<usize> {
    let page_size = pages.page_size as usize;
    let mut buffer = vec![0; 2 * page_size];
    let before = pages.meta_checksums.get();
    let bytes = read(&**file, 0, &mut buffer)?;
    let after = pages.meta_checksums.get();
    for (slot, found) in buffer.chunks(page_size).map(checksum).enumerate() {
        if let Some(expected) = before[slot]
            && after[slot] == before[slot]
            && found != expected
        {
            return Err(pages.corrupt(PageId(slot as u64), mismatch(found, expected)));
        }
    }
    Ok(bytes)
}

/// The current checksums of the meta pages, which no root pins; `None` while one is being written.
pub(crate) struct MetaChecksums(Mutex<[Option<u32>; 2]>);

impl MetaChecksums {
    pub fn of(metas: &MetaPages) -> Self {
        Self(Mutex::new(metas.pages.each_ref().map(|page| Some(checksum(page)))))
    }

    pub fn set(&self, slot: PageId, sum: Option<u32>) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)[slot.0 as usize] = sum;
    }

    fn get(&self) -> [Option<u32>; 2] {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
