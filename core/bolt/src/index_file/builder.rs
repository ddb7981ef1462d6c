//! Writes a whole index file from a walk that reads every leaf anyway.

use super::{
    BLOCK_BYTES, Entry, HEADER, IndexPolicy, Summarize, fingerprint_of, summarize_leaf, write_block,
};
use crate::checksums::checksum;
use crate::checksums::records::Salt;
use crate::format::PageId;
use crate::page::NodePage;
use std::sync::Arc;
use vfs::File;

/// Takes the leaves of [`crate::verify`]. After a failed write it ignores the rest, and the file stays valid.
pub struct IndexBuilder {
    file: Arc<dyn File>,
    bucket: &'static [u8],
    summarize: Summarize,
    saving_min: usize,
    block: Vec<u8>,
    /// Where the next block goes.
    end: vfs::Result<u64>,
}

impl IndexBuilder {
    /// Summarizes `bucket` into the empty `file`.
    pub fn new(
        file: Arc<dyn File>,
        bucket: &'static [u8],
        summarize: Summarize,
        policy: IndexPolicy,
    ) -> Self {
        let end = file.write_at(0, HEADER).map(|()| HEADER.len() as u64);
        Self { file, bucket, summarize, saving_min: policy.saving_min, block: Vec::new(), end }
    }

    /// Writes the last block. Nothing is fsynced.
    ///
    /// # Errors
    /// That of the first write that failed.
    pub fn finish(mut self) -> vfs::Result<()> {
        self.flush();
        self.end.map(drop)
    }

    pub(crate) fn add(&mut self, bucket: &[u8], leaf: &NodePage<'_>) {
        let is_inline = leaf.id() == PageId(0);
        let Ok(page_count) = u32::try_from(leaf.page_count()) else { return };
        if bucket != self.bucket || is_inline || self.end.is_err() {
            return;
        }
        let salt = Salt::of_bucket(bucket);
        let records = summarize_leaf(leaf, self.summarize, self.saving_min, |element| {
            leaf.record_checksum(element, salt)
        });
        // Last, so that the entry matches no checksum file if the leaf has changed since the walk read it.
        let pages = leaf.bytes().chunks(leaf.bytes().len() / page_count as usize);
        let Some(fingerprint) = fingerprint_of(pages.map(checksum)) else { return };
        Entry { page: leaf.id(), page_count, fingerprint, records: &records.unwrap_or_default() }
            .encode(&mut self.block);
        if self.block.len() >= BLOCK_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if let Ok(end) = self.end
            && !self.block.is_empty()
        {
            self.end = write_block(&*self.file, end, &self.block);
        }
        self.block.clear();
    }
}
