//! Rereading the live pages of an open file, in bounded steps.

use crate::checksums::{Checksums, checksum};
use crate::error::Result;
use crate::format::{FIRST_DATA_PAGE, PageId};
use crate::meta_digest::MetaPages;
use crate::page::mismatch;
use crate::root::{Root, State};
use std::sync::{Mutex, PoisonError, Weak};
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
    /// Continues a pass at a [`Scrub::position`].
    pub fn at(next: PageId) -> Self {
        Self { next }
    }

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

/// Finds the live pages that were written since it last verified them. It pins nothing.
#[derive(Default)]
pub struct WrittenScrub {
    file: Option<Weak<dyn File>>,
    verified: Checksums,
    next: PageId,
}

impl WrittenScrub {
    /// For the pages that are written after `root`. The default takes all pages for new.
    pub fn after(root: &Root) -> Self {
        let verified = root.state().pages.checksums.as_ref().map(|table| table.without_records());
        Self { file: Some(root.weak_file()), verified: verified.unwrap_or_default(), next: PageId(0) }
    }

    /// As [`Scrub::step`], with as many reads as fit into `max_bytes`. After a defragmentation all pages are new.
    ///
    /// # Errors
    /// As [`Scrub::step`].
    pub fn step(&mut self, root: &Root, max_bytes: usize, read: &mut ReadPages<'_>) -> Result<Scrubbed> {
        let State { pages, file, .. } = &**root.state();
        let Some(table) = &pages.checksums else { return Ok(Scrubbed { bytes: 0, is_pass_complete: true }) };
        pages.ensure_sound()?;
        if self.file.replace(root.weak_file()).is_some_and(|old| !old.ptr_eq(&root.weak_file())) {
            self.verified = Checksums::default();
            self.next = PageId(0);
        }
        let page_size = u64::from(pages.page_size);
        let (mut bytes, mut buffer) = (0, Vec::new());
        while bytes < max_bytes as u64 {
            let Some(first) = self.verified.next_changed(table, self.next) else {
                self.next = PageId(0);
                return Ok(Scrubbed { bytes, is_pass_complete: true });
            };
            let end_max = pages.high_water.0.min(first.0 + ((max_bytes as u64 - bytes) / page_size).max(1));
            let is_new =
                |id: u64| table.is_live(PageId(id)) && table.get(PageId(id)) != self.verified.get(PageId(id));
            let mut end = first.0 + 1;
            while let Some(next) = (end..end_max.min(end + GAP_PAGES_MAX)).find(|id| is_new(*id)) {
                end = next + 1;
            }
            buffer.clear();
            buffer.resize(((end - first.0) * page_size) as usize, 0);
            read(&**file, first.0 * page_size, &mut buffer)?;
            pages.verify_live(first, &buffer)?;
            (first.0..end).map(PageId).for_each(|id| self.verified.set(id, table.get(id)));
            bytes += buffer.len() as u64;
            self.next = PageId(end);
        }
        Ok(Scrubbed { bytes, is_pass_complete: false })
    }
}

/// One read spans fewer unchanged pages, which costs less than a second read.
const GAP_PAGES_MAX: u64 = 8;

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
