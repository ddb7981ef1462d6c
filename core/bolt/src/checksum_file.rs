//! The checksum file: a header and the table of page checksums, in self-checked blocks.
//!
//! It is written after the commit that it describes is durable, so it can lag but never lead. The meta digest decides whether the
//! pages are intact; this file tells which one is not. Format: `docs/internals/formats/checksums.md`.

use crate::checksums::{BLOCK_ENTRIES, Checksums, NOT_LIVE};
use crate::format::{PageId, u32_at, u64_at};
use crate::meta_digest::{HEAD_LEN, Head, MetaPages};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::{Disk, ErrorKind, File, OpenMode};

const MAGIC: &[u8; 8] = b"oxetcdck";
const VERSION: u32 = 1;
const PAYLOAD_LEN: usize = BLOCK_ENTRIES * 4;
const BLOCK_LEN: usize = PAYLOAD_LEN + 4;
const MODE: u32 = 0o600;
/// In the header, after the two meta pages.
const WATERMARK_OFFSET: usize = 16 + 2 * HEAD_LEN;

/// What the user of a database records with each commit, outside the database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Watermark {
    /// The last log entry whose effects the commit holds; 0 if unknown.
    pub index: u64,
    /// Identifies the writer and its log up to `index`; 0 if unknown.
    pub stamp: u64,
}

/// The meta pages as they were after a durable commit.
#[derive(PartialEq, Eq)]
pub(crate) struct Header {
    pub newest: usize,
    pub heads: [Head; 2],
}

impl Header {
    pub fn of(metas: &MetaPages) -> Self {
        Self { newest: metas.newest, heads: metas.heads() }
    }

    fn encode(&self) -> Vec<u8> {
        let newest = (self.newest as u32).to_le_bytes();
        [&MAGIC[..], &VERSION.to_le_bytes(), &newest, &self.heads[0], &self.heads[1]].concat()
    }

    fn decode(payload: &[u8]) -> Option<Self> {
        let rest = payload.strip_prefix(MAGIC)?.strip_prefix(&VERSION.to_le_bytes())?;
        let newest = u32_at(rest, 0).filter(|slot| *slot < 2)? as usize;
        let head = |slot: usize| rest.get(4 + slot * HEAD_LEN..)?.first_chunk().copied();
        Some(Self { newest, heads: [head(0)?, head(1)?] })
    }
}

/// The valid parts of a checksum file.
#[derive(Default)]
pub(crate) struct Stored {
    pub header: Option<Header>,
    pub table: Checksums,
    pub watermark: Watermark,
}

impl Stored {
    /// Reads the entries below `high_water`; `None` for the operator's override. What cannot be read counts as invalid.
    pub fn read(disk: &dyn Disk, path: &Path, high_water: PageId) -> Option<Self> {
        let Ok(file) = disk.open(path, OpenMode::Read) else { return Some(Self::default()) };
        let mut start = [0; 6];
        if file.read_at(0, &mut start).is_ok() && start == *b"accept" {
            return None;
        }
        let Some((header, watermark)) = read_header(&*file) else { return Some(Self::default()) };
        let mut entries = vec![NOT_LIVE; high_water.0 as usize];
        for (number, entries) in (1..).zip(entries.chunks_mut(BLOCK_ENTRIES)) {
            let Some(block) = read_block(&*file, number) else { continue };
            for (entry, bytes) in entries.iter_mut().zip(block.as_chunks().0) {
                *entry = u32::from_le_bytes(*bytes);
            }
        }
        Some(Self { header: Some(header), table: Checksums::from_entries(&entries), watermark })
    }
}

/// What [`crate::Db::set_watermark`] has left in the checksum file `path`; zeros if nothing, or if its header is invalid.
pub fn watermark(disk: &dyn Disk, path: &Path) -> Watermark {
    let header = disk.open(path, OpenMode::Read).ok().and_then(|file| read_header(&*file));
    header.map(|(_, watermark)| watermark).unwrap_or_default()
}

fn read_header(file: &dyn File) -> Option<(Header, Watermark)> {
    let block = read_block(file, 0)?;
    let (index, stamp) = (u64_at(&block, WATERMARK_OFFSET)?, u64_at(&block, WATERMARK_OFFSET + 8)?);
    Some((Header::decode(&block)?, Watermark { index, stamp }))
}

/// The writer of a checksum file.
#[derive(Clone)]
pub(crate) struct ChecksumFile {
    disk: Arc<dyn Disk>,
    pub path: PathBuf,
    file: Option<Arc<dyn File>>,
    /// The table that the file holds; empty if unknown.
    written: Checksums,
    pub watermark: Watermark,
}

impl ChecksumFile {
    /// Touches nothing before the first write.
    pub fn new(disk: Arc<dyn Disk>, path: &Path, written: Checksums) -> Self {
        Self { disk, path: path.to_owned(), file: None, written, watermark: Watermark::default() }
    }

    /// Writes the blocks that have changed, then the header. After an error, the next call writes all blocks.
    pub fn write(&mut self, metas: &MetaPages, table: &Checksums) -> vfs::Result<Arc<dyn File>> {
        let file = self.open()?;
        let written = std::mem::take(&mut self.written);
        let (old, new) = (written.blocks(), table.blocks());
        for (index, block) in new.iter().enumerate() {
            if !old.get(index).is_some_and(|old| Arc::ptr_eq(old, block)) {
                write_block(&*file, index + 1, block.map(u32::to_le_bytes).as_flattened())?;
            }
        }
        if old.is_empty() || old.len() > new.len() {
            file.set_len(((new.len() + 1) * BLOCK_LEN) as u64)?;
        }
        let header = Header::of(metas).encode();
        assert_eq!(header.len(), WATERMARK_OFFSET);
        let watermark = [self.watermark.index, self.watermark.stamp].map(u64::to_le_bytes);
        write_block(&*file, 0, &[&header[..], watermark.as_flattened()].concat())?;
        self.written = table.without_records();
        Ok(file)
    }

    fn open(&mut self) -> vfs::Result<Arc<dyn File>> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        let file = match self.disk.open(&self.path, OpenMode::Create { mode: MODE }) {
            // Another user has left it: replace it.
            Err(error) if error.kind == ErrorKind::PermissionDenied => {
                self.written = Checksums::default();
                self.disk.open(&self.path, OpenMode::Truncate { mode: MODE })?
            }
            opened => opened?,
        };
        Ok(self.file.insert(file).clone())
    }
}

/// Includes the block's number, so a misdirected write is invalid.
fn block_crc(number: usize, block: &[u8; BLOCK_LEN]) -> [u8; 4] {
    (crc32fast::hash(&block[..PAYLOAD_LEN]) ^ number as u32).to_le_bytes()
}

fn read_block(file: &dyn File, number: usize) -> Option<[u8; BLOCK_LEN]> {
    let mut block = [0; BLOCK_LEN];
    let read = file.read_at((number * BLOCK_LEN) as u64, &mut block).ok()?;
    (read == BLOCK_LEN && block[PAYLOAD_LEN..] == block_crc(number, &block)).then_some(block)
}

fn write_block(file: &dyn File, number: usize, payload: &[u8]) -> vfs::Result<()> {
    let mut block = [0; BLOCK_LEN];
    block[..payload.len()].copy_from_slice(payload);
    let crc = block_crc(number, &block);
    block[PAYLOAD_LEN..].copy_from_slice(&crc);
    file.write_at((number * BLOCK_LEN) as u64, &block)
}
