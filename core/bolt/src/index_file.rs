//! The index file: a summary of each leaf of one bucket, so that opening the database need not read those leaves.
//!
//! An entry names its leaf by page and checksums, so it never has to be invalidated: it stops matching. The meta digest then confirms
//! the checksums of all pages, read or not. Format: `docs/internals/formats/index-file.md`.

mod builder;
mod reader;
mod writer;

pub use builder::IndexBuilder;
pub use reader::IndexUse;
pub(crate) use reader::{LeafIndex, load_bucket};
pub(crate) use writer::Summarize;
pub use writer::{IndexPolicy, IndexStep, IndexWriter};

use crate::checksums::{Checksums, NOT_LIVE};
use crate::format::{PageId, u32_at, u64_at};
use crate::page::NodePage;
use vfs::File;

/// Magic and version.
const HEADER: &[u8; 12] = b"oxetcdix\x01\0\0\0";
/// Length and CRC of the payload.
const BLOCK_HEAD_LEN: usize = 8;
/// A block ends with the entry that reaches this length.
const BLOCK_BYTES: usize = 32 << 10;
/// A leaf with a longer summary gets none.
const SUMMARY_BYTES_MAX: usize = 1 << 20;
const ENTRY_HEAD_LEN: usize = 20;

/// One leaf.
#[derive(Clone, Copy)]
struct Entry<'a> {
    page: PageId,
    page_count: u32,
    fingerprint: u32,
    /// Empty if the leaf is to be read.
    records: &'a [u8],
}

impl<'a> Entry<'a> {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.page.0.to_le_bytes());
        out.extend(
            [self.page_count, self.fingerprint, self.records.len() as u32]
                .map(u32::to_le_bytes)
                .as_flattened(),
        );
        out.extend(self.records);
    }

    fn decode(bytes: &'a [u8]) -> Option<Self> {
        let records = bytes.get(ENTRY_HEAD_LEN..)?.get(..u32_at(bytes, 16)? as usize)?;
        let (page_count, fingerprint) = (u32_at(bytes, 8)?, u32_at(bytes, 12)?);
        Some(Self { page: PageId(u64_at(bytes, 0)?), page_count, fingerprint, records })
    }

    /// The entries of a block, each with its position.
    fn all(block: &'a [u8]) -> impl Iterator<Item = (usize, Self)> {
        let mut next = 0;
        std::iter::from_fn(move || {
            let (at, entry) = (next, Self::decode(&block[next..])?);
            next += ENTRY_HEAD_LEN + entry.records.len();
            Some((at, entry))
        })
    }

    fn matches(&self, table: &Checksums) -> bool {
        fingerprint(table, self.page, self.page_count) == Some(self.fingerprint)
    }
}

/// The CRC of the checksums of `count` pages; `None` unless all are live.
fn fingerprint(table: &Checksums, first: PageId, count: u32) -> Option<u32> {
    let ids = first.0..first.0.checked_add(count.into()).filter(|_| count > 0)?;
    fingerprint_of(ids.map(|id| table.get(PageId(id))))
}

fn fingerprint_of(checksums: impl Iterator<Item = u32>) -> Option<u32> {
    let mut crc = crc32fast::Hasher::new();
    for sum in checksums {
        crc.update(&(sum != NOT_LIVE).then_some(sum)?.to_le_bytes());
    }
    Some(crc.finalize())
}

/// The records of a leaf's entry; `None` if the leaf is to be read instead. See [`IndexPolicy::saving_min`].
fn summarize_leaf(
    leaf: &NodePage<'_>,
    summarize: Summarize,
    saving_min: usize,
    checksum_of: impl Fn(usize) -> Option<u32>,
) -> Option<Vec<u8>> {
    let (mut records, mut summary) = (Vec::new(), Vec::new());
    for element in 0..leaf.count() {
        let (key, value) = leaf.pair(element).ok()?;
        summary.clear();
        summarize(key, value, &mut summary).then_some(())?;
        Record { checksum: checksum_of(element)?, key, summary: &summary }.encode(&mut records)?;
    }
    (records.len() <= SUMMARY_BYTES_MAX && records.len() * saving_min <= leaf.bytes().len())
        .then_some(records)
}

/// One key-value of a leaf.
struct Record<'a> {
    checksum: u32,
    key: &'a [u8],
    summary: &'a [u8],
}

impl<'a> Record<'a> {
    /// `None` if the key or the summary is too long.
    fn encode(&self, out: &mut Vec<u8>) -> Option<()> {
        out.extend(self.checksum.to_le_bytes());
        out.push(self.key.len().try_into().ok()?);
        out.extend(u16::try_from(self.summary.len()).ok()?.to_le_bytes());
        out.extend(self.key.iter().chain(self.summary));
        Some(())
    }

    /// Takes the first record off `bytes`.
    fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let (head, rest) = bytes.split_first_chunk::<7>()?;
        let (key, rest) = rest.split_at_checked(head[4].into())?;
        let (summary, rest) = rest.split_at_checked(u16::from_le_bytes([head[5], head[6]]).into())?;
        *bytes = rest;
        Some(Self { checksum: u32_at(head, 0)?, key, summary })
    }
}

fn has_header(file: &dyn File) -> bool {
    let mut header = [0; HEADER.len()];
    file.read_at(0, &mut header).is_ok() && header == *HEADER
}

/// Includes the block's offset, so a misdirected write is invalid.
fn block_crc(offset: u64, payload: &[u8]) -> u32 {
    crc32fast::hash(payload) ^ offset as u32
}

/// The payload of the block at `offset`; `None` if that is missing, unreadable or invalid, which ends the file.
fn read_block(file: &dyn File, offset: u64) -> Option<Vec<u8>> {
    let mut head = [0; BLOCK_HEAD_LEN];
    file.read_at(offset, &mut head).ok()?;
    let len = u32_at(&head, 0)? as usize;
    if !(ENTRY_HEAD_LEN..BLOCK_BYTES + ENTRY_HEAD_LEN + SUMMARY_BYTES_MAX).contains(&len) {
        return None;
    }
    let mut payload = vec![0; len];
    let read = file.read_at(offset + BLOCK_HEAD_LEN as u64, &mut payload).ok()?;
    (read == len && u32_at(&head, 4)? == block_crc(offset, &payload)).then_some(payload)
}

/// Returns the offset of the next block.
fn write_block(file: &dyn File, offset: u64, payload: &[u8]) -> vfs::Result<u64> {
    let head = [payload.len() as u32, block_crc(offset, payload)].map(u32::to_le_bytes);
    file.write_at(offset, &[head.as_flattened(), payload].concat())?;
    Ok(after(offset, payload))
}

fn after(offset: u64, payload: &[u8]) -> u64 {
    offset + (BLOCK_HEAD_LEN + payload.len()) as u64
}
