//! Writes zeros ahead of appends to a preallocated file, so that few of their fsyncs have metadata to write (contract C20).
//!
//! ext4 and XFS mark preallocated blocks as unwritten. The first write to each changes that mark, and its fsync then waits for
//! the inode or the journal too.

use std::ops::Range;

const PAGE_BYTES: u64 = 4096;
const AHEAD_BYTES: u64 = 32 * PAGE_BYTES;
/// Most smaller appends stay in a block that was written before. For larger ones the zeros cost more than they save.
const MEAN_APPEND_BYTES: Range<u64> = PAGE_BYTES / 2..AHEAD_BYTES / 4;

/// A page of zeros. Larger writes would make the kernel cache them in large folios, all of which each later append dirties.
pub(crate) static ZERO_PAGE: [u8; PAGE_BYTES as usize] = [0; PAGE_BYTES as usize];

/// The appends to one file so far.
#[derive(Default)]
pub(crate) struct ZerosAhead {
    /// The end of the zeros.
    written: u64,
    /// Of the recent appends.
    mean_bytes: u64,
}

impl ZerosAhead {
    /// The offsets of the pages to zero after an append of `appended` to a file of `len` bytes.
    pub fn after(&mut self, appended: Range<u64>, len: u64) -> impl ExactSizeIterator<Item = u64> + use<> {
        self.mean_bytes = (7 * self.mean_bytes + (appended.end - appended.start)) / 8;
        let start = appended.end.next_multiple_of(PAGE_BYTES);
        let is_due = appended.end > self.written && MEAN_APPEND_BYTES.contains(&self.mean_bytes);
        let pages = if is_due { AHEAD_BYTES.min(len.saturating_sub(start)) / PAGE_BYTES } else { 0 };
        if pages > 0 {
            self.written = start + pages * PAGE_BYTES;
        }
        (0..pages as u32).map(move |page| start + u64::from(page) * PAGE_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many appends reached a page that was never written, and how many pages were zeroed.
    fn append_until_full(append_bytes: u64) -> (usize, usize) {
        const LEN: u64 = 4_000_000;
        let (mut ahead, mut written, mut counts) = (ZerosAhead::default(), 0, (0, 0));
        for start in (0..LEN + append_bytes).step_by(append_bytes as usize) {
            let end = start + append_bytes;
            counts.0 += usize::from(end > written);
            written = written.max(end.next_multiple_of(PAGE_BYTES));
            for offset in ahead.after(start..end, LEN) {
                assert_eq!(offset, written, "zeros follow what is written");
                written += PAGE_BYTES;
                assert!(written <= LEN, "the file does not grow");
                counts.1 += 1;
            }
        }
        counts
    }

    #[test]
    fn only_appends_of_about_a_page_get_zeros_and_then_rarely_reach_a_new_one() {
        let (new_pages, zeroed) = append_until_full(5000);
        assert!(new_pages < 800 / 20 && zeroed > 900, "{new_pages} {zeroed}");
        assert_eq!(append_until_full(300).1, 0);
        assert!(append_until_full(100_000).1 <= 64);
    }
}
