//! A file made of one committed state, as snapshots carry it.

use crate::checksums::Checksums;
use crate::error::Result;
use crate::format::{Meta, PageId, TxId};
use crate::meta_digest::meta_page;
use crate::root::Root;
use bytes::{Bytes, BytesMut};
use std::ops::Range;

/// The bytes of a file whose only state is that of a [`Root`]: both metas say so. Pins the root.
///
/// If the root has checksums, free pages are zeros, since they hold deleted values. Live pages are verified as they are read and
/// the metas get their digest, so that a receiver can verify them again. Without checksums every page is copied as it is.
pub struct Image {
    root: Root,
    metas: Vec<u8>,
}

impl Image {
    pub(crate) fn new(root: Root) -> Self {
        let newest = root.state().meta;
        let older = Meta { txid: TxId(newest.txid.0.saturating_sub(1)), ..newest };
        let digest = root.state().pages.checksums.as_ref().map(Checksums::digest);
        let metas = [meta_page(&newest, PageId(0), digest), meta_page(&older, PageId(1), digest)].concat();
        Self { root, metas }
    }

    /// Length in bytes: the high-water mark.
    pub fn size_bytes(&self) -> u64 {
        self.root.size_bytes()
    }

    /// Copies from `offset` until `buffer` is full or the image ends; returns the bytes copied.
    ///
    /// # Errors
    /// [`crate::Error::Corrupt`] if a page fails verification or the file has become shorter.
    pub fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<usize> {
        let wanted = self.size_bytes().saturating_sub(offset).min(buffer.len() as u64) as usize;
        let (metas, pages) = buffer[..wanted].split_at_mut(self.metas_at(offset).len().min(wanted));
        metas.copy_from_slice(&self.metas_at(offset)[..metas.len()]);
        if !pages.is_empty() {
            self.copy_pages(offset + metas.len() as u64, pages)?;
        }
        Ok(wanted)
    }

    fn copy_pages(&self, start: u64, buffer: &mut [u8]) -> Result<()> {
        let pages = &self.root.state().pages;
        let (page_size, end) = (u64::from(pages.page_size), start + buffer.len() as u64);
        let (mut rest, mut copied) = (start - start % page_size..end.next_multiple_of(page_size), 0);
        pages.ensure_sound()?;
        while let Some(run) = self.next_needed(rest.clone(), rest.end - rest.start) {
            let (first, len) = (PageId(run.start / page_size), (run.end - run.start) as usize);
            let whole = pages.view.page(run.start, len);
            let whole = whole.ok_or_else(|| pages.corrupt(first, "beyond the end of the file"))?;
            let (from, to) = ((run.start.max(start) - start) as usize, (run.end.min(end) - start) as usize);
            buffer[copied..from].fill(0);
            let part = &mut buffer[from..to];
            part.copy_from_slice(&whole[start.saturating_sub(run.start) as usize..][..to - from]);
            pages.verify_live(first, if part.len() == len { part } else { &whole })?;
            (rest.start, copied) = (run.end, to);
        }
        buffer[copied..].fill(0);
        Ok(())
    }

    /// All of it in order, `piece_bytes` at a time and the rest at the end. A piece may have to come from the disk first.
    pub fn pieces(&self, piece_bytes: usize) -> impl Iterator<Item = Result<Bytes>> {
        let offsets = (0..self.size_bytes()).step_by(piece_bytes);
        offsets.map(move |offset| {
            let mut piece = BytesMut::zeroed(piece_bytes);
            let read = self.read_at(offset, &mut piece)?;
            piece.truncate(read);
            Ok(piece.freeze())
        })
    }

    /// The first run of bytes in `range` that a copy needs, of about `len_max` at most. It leaves out free pages.
    ///
    /// `range` begins at a page, and so does the run.
    pub fn next_needed(&self, range: Range<u64>, len_max: u64) -> Option<Range<u64>> {
        let (page_size, table) = (u64::from(self.root.page_size()), &self.root.state().pages.checksums);
        let is_needed = |id: &u64| *id < 2 || table.as_ref().is_none_or(|table| table.is_live(PageId(*id)));
        let mut ids = range.start / page_size..range.end.min(self.size_bytes()) / page_size;
        let first = ids.find(is_needed)?;
        let more = ids.take((len_max / page_size).saturating_sub(1) as usize).take_while(is_needed).count();
        Some(first * page_size..(first + 1 + more as u64) * page_size)
    }

    /// Equal for two images whose needed pages in `range` are equal. Reads nothing; 0 if that cannot be told.
    pub fn digest(&self, range: Range<u64>) -> u64 {
        let (page_size, table) = (u64::from(self.root.page_size()), &self.root.state().pages.checksums);
        let table = table.as_ref().filter(|_| range.start >= self.metas.len() as u64);
        table.map_or(0, |table| table.digest_of(range.start / page_size..range.end / page_size))
    }

    /// The metas from `offset` on.
    pub(crate) fn metas_at(&self, offset: u64) -> &[u8] {
        usize::try_from(offset).ok().and_then(|offset| self.metas.get(offset..)).unwrap_or_default()
    }
}
