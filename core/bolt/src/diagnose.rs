//! Explains why a file with a meta digest fails verification: which pages changed, what lies on them, and what they held before.
//!
//! Other readers stop at the first bad page. This one skips what it cannot parse, and trusts only the meta digest.

mod tree;

use crate::checksum_file::{Header, Stored};
use crate::checksums::{Checksums, NOT_LIVE, checksum};
use crate::error::Result;
use crate::format::{META_PAGE_USED, Meta, PAGE_HEADER_LEN, PageId};
use crate::meta_digest::{self, HEAD_LEN, MetaPages};
use crate::root::newest_meta;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::Path;
use tree::{Node, Tree};
use vfs::{Disk, File};

/// The most bytes of mismatching pages that a diagnosis holds.
const MISMATCH_BYTES_MAX: usize = 16 << 20;
/// Read at once by the search for mismatches; a multiple of every page size.
const CHUNK_BYTES: usize = 1 << 20;

/// What changed in a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// Only bytes after its content: with zeros there, the checksum matches.
    Padding,
    /// The newest meta page, of which the checksum file has a copy.
    Meta,
    /// Flipping one bit makes the checksum match. One in 130,000 larger changes to a 4 KiB page looks the same.
    OneBit,
    /// The earlier content is unknown.
    Unknown,
}

impl Change {
    /// Whether the earlier content is as certain as that of a page whose checksum matches.
    pub fn is_harmless(self) -> bool {
        matches!(self, Self::Padding | Self::Meta)
    }
}

/// A page that differs from what was committed.
#[derive(Clone, Debug)]
pub struct Mismatch {
    /// What changed.
    pub change: Change,
    /// Its bucket. `None` for a meta page, the list of buckets, and a page that is unreachable or cannot be parsed.
    pub bucket: Option<Bytes>,
    /// With the change undone, if it is known.
    bytes: Vec<u8>,
}

/// A record with bytes on a page whose data may have changed.
#[derive(Clone, Copy, Debug)]
pub struct Affected<'a> {
    /// The page.
    pub page: PageId,
    /// `None` in the list of buckets, where `key` names a bucket. A small bucket is stored there whole.
    pub bucket: Option<&'a [u8]>,
    /// Up to 4 KiB of the key.
    pub key: &'a [u8],
    /// Up to 4 KiB of the value.
    pub value: &'a [u8],
}

/// The result of [`diagnose`].
#[derive(Clone, Debug, Default)]
pub struct Diagnosis {
    /// By page.
    pub mismatches: BTreeMap<PageId, Mismatch>,
    /// Whether every other live page is known to be unchanged. It is not without a meta digest, with very many mismatches, or if the
    /// checksum file is outdated and the meta digest alone does not identify the pages.
    pub is_complete: bool,
}

impl Diagnosis {
    /// Whether pages have changed, and [`Diagnosis::undo`] restores the committed state with certainty.
    pub fn is_harmless(&self) -> bool {
        self.is_complete
            && !self.mismatches.is_empty()
            && self.mismatches.values().all(|mismatch| mismatch.change.is_harmless())
    }

    /// Up to 4 KiB of the value of `key` in a small `bucket` of `file`, with the known changes undone. Nothing is verified.
    ///
    /// # Errors
    /// [`crate::Error::Disk`], or there is no valid meta page.
    pub fn value(&self, file: &dyn File, (bucket, key): (&[u8], &[u8])) -> Result<Option<Vec<u8>>> {
        Tree { file, meta: newest_meta(file)?.0, replaced: &self.undone() }.value(bucket, key)
    }

    /// Visits the readable values in `bucket` of `file`, except those on pages that are known to have changed.
    ///
    /// # Errors
    /// As [`Diagnosis::value`].
    pub fn visit_values(&self, file: &dyn File, bucket: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<()> {
        let tree = Tree { file, meta: newest_meta(file)?.0, replaced: &self.undone() };
        tree.walk(&mut |_, _| {}, &mut |node| {
            let is_changed = |id| self.mismatches.get(&id).is_some_and(|it| it.change == Change::Unknown);
            if node.pages().any(is_changed) { Ok(()) } else { tree.visit_values(node, bucket, visit) }
        })
    }

    fn undone(&self) -> BTreeMap<PageId, Vec<u8>> {
        self.mismatches.iter().map(|(id, mismatch)| (*id, mismatch.bytes.clone())).collect()
    }

    /// Writes the pages whose earlier content is known to `file`, the diagnosed one or a copy. The caller fsyncs it.
    ///
    /// # Errors
    /// [`crate::Error::Disk`].
    pub fn undo(&self, file: &dyn File) -> Result<()> {
        let known = self.mismatches.iter().filter(|(_, mismatch)| mismatch.change != Change::Unknown);
        for (id, Mismatch { bytes, .. }) in known {
            file.write_at(id.0 * bytes.len() as u64, bytes)?;
        }
        Ok(())
    }
}

/// Compares `file`, which the caller has locked, with its meta digest and its checksum file `checksums`, and changes nothing.
/// `progress` gets the bytes read and their upper bound, in up to three passes.
///
/// # Errors
/// [`crate::Error::Disk`], or the file has no usable meta page.
pub fn diagnose(
    disk: &dyn Disk,
    file: &dyn File,
    checksums: &Path,
    visit: &mut dyn FnMut(Affected<'_>),
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Diagnosis> {
    let (mut meta, slot) = newest_meta(file)?;
    let mut metas = MetaPages::read(file, meta.page_size, slot)?;
    let mut diagnosis = Diagnosis::default();
    let header = Stored::read(disk, checksums, PageId(0)).and_then(|stored| stored.header);
    if let Some((header, (copy, bytes))) =
        header.as_ref().and_then(|header| Some((header, committed_meta(&metas, header)?)))
        && copy.page_size == meta.page_size
        && copy.size_bytes().is_some_and(|size| file.len().is_ok_and(|len| size <= len))
    {
        (meta, metas.newest, metas.pages[header.newest]) = (copy, header.newest, bytes.clone());
        let mismatch = Mismatch { change: Change::Meta, bucket: None, bytes };
        diagnosis.mismatches.insert(metas.newest_slot(), mismatch);
    }
    let Some(digest) = metas.digest() else { return Ok(diagnosis) };
    let table = match Stored::read(disk, checksums, meta.high_water) {
        Some(stored) if stored.table.digest() == digest => Some(stored.table),
        _ => infer_table(file, meta, digest, progress)?,
    };
    let Some(table) = table else { return Ok(diagnosis) };
    // The scrub reads the device, where a page can differ from its copy in the page cache.
    for read in [<dyn File>::read_at, <dyn File>::read_uncached_at] {
        if !diagnosis.is_complete || diagnosis.mismatches.is_empty() {
            let read = |offset, buffer: &mut [u8]| read(file, offset, buffer);
            diagnosis.is_complete =
                find_mismatches(&read, meta, &table, &mut diagnosis.mismatches, progress)?;
        }
    }
    if diagnosis.mismatches.values().any(|mismatch| mismatch.change != Change::Meta) {
        attribute(file, meta, &table, &mut diagnosis.mismatches, visit, progress)?;
    }
    Ok(diagnosis)
}

/// The newest meta page as the checksum file has it, if it has changed and no commit explains that.
fn committed_meta(metas: &MetaPages, header: &Header) -> Option<(Meta, Vec<u8>)> {
    let (page, head) = (&metas.pages[header.newest], &header.heads[header.newest]);
    let mut committed = head.to_vec();
    committed.resize(page.len(), 0);
    let is_same_state = page[PAGE_HEADER_LEN..META_PAGE_USED] == head[PAGE_HEADER_LEN..META_PAGE_USED]
        && page[META_PAGE_USED..HEAD_LEN].iter().any(|byte| *byte != 0)
        && meta_digest::digest_of(page).is_none_or(|digest| Some(digest) == meta_digest::digest_of(head));
    let other = 1 - header.newest;
    let has_changed = metas.heads()[other] == header.heads[other]
        && *page != committed
        && (is_same_state || Meta::decode(page).is_err());
    Meta::decode(&committed).ok().filter(|_| has_changed).map(|meta| (meta, committed))
}

/// The table that has `digest`, if the pages give it with their padding zeroed, or differ from it in one page.
fn infer_table(
    file: &dyn File,
    meta: Meta,
    digest: u64,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Option<Checksums>> {
    let (mut found, mut zeroed) = (Checksums::default(), Checksums::default());
    let (tree, mut page) =
        (Tree { file, meta, replaced: &BTreeMap::new() }, vec![0; meta.page_size as usize]);
    tree.walk(progress, &mut |node| {
        for id in node.pages() {
            file.read_at(id.0 * u64::from(meta.page_size), &mut page)?;
            found.set(id, checksum(&page));
            page[node.padding_at(id)..].fill(0);
            zeroed.set(id, checksum(&page));
        }
        Ok(())
    })?;
    let tables = [found, zeroed];
    let exact = tables.iter().find(|table| table.digest() == digest).cloned();
    Ok(exact.or_else(|| tables.into_iter().find_map(|table| with_one_change(table, meta.high_water, digest))))
}

/// `table` with the one checksum changed that gives it `digest`. The digest is a sum of invertible terms, each of which
/// contains its page's ID, so only the right page's term inverts to that ID.
fn with_one_change(mut table: Checksums, high_water: PageId, digest: u64) -> Option<Checksums> {
    for id in (0..high_water.0).map(PageId) {
        let found = table.get(id);
        if found == NOT_LIVE {
            continue;
        }
        table.set(id, NOT_LIVE);
        let needed = unmix(digest.wrapping_sub(table.digest())) ^ id.0.rotate_left(32);
        table.set(id, u32::try_from(needed).unwrap_or(found));
        if table.digest() == digest {
            return Some(table);
        }
        table.set(id, found);
    }
    None
}

/// The inverse of SplitMix64's finalizer.
fn unmix(term: u64) -> u64 {
    let term = (term ^ term >> 31 ^ term >> 62).wrapping_mul(0x3196_42B2_D24D_8EC3);
    let term = (term ^ term >> 27 ^ term >> 54).wrapping_mul(0x96DE_1B17_3F11_9089);
    term ^ term >> 30 ^ term >> 60
}

/// Adds the live pages that differ from `table`; returns whether those were all.
fn find_mismatches(
    read: &dyn Fn(u64, &mut [u8]) -> vfs::Result<usize>,
    meta: Meta,
    table: &Checksums,
    mismatches: &mut BTreeMap<PageId, Mismatch>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<bool> {
    let (page_size, mut chunk) = (meta.page_size as usize, vec![0; CHUNK_BYTES]);
    let total = meta.high_water.0 * page_size as u64;
    for offset in (0..total).step_by(CHUNK_BYTES) {
        let chunk = &mut chunk[..(total - offset).min(CHUNK_BYTES as u64) as usize];
        read(offset, chunk)?;
        for (id, page) in (offset / page_size as u64..).map(PageId).zip(chunk.chunks(page_size)) {
            if !table.is_live(id) || checksum(page) == table.get(id) {
                continue;
            }
            if mismatches.len() * page_size >= MISMATCH_BYTES_MAX {
                return Ok(false);
            }
            let mut bytes = page.to_vec();
            let change = if flip_back(&mut bytes, table.get(id)) { Change::OneBit } else { Change::Unknown };
            mismatches.insert(id, Mismatch { change, bucket: None, bytes });
        }
        progress(offset + chunk.len() as u64, total);
    }
    Ok(true)
}

/// Flips the bit of `page` that gives it the checksum `expected`, if there is one. A CRC is linear: a flip changes it by the
/// remainder of that bit alone.
fn flip_back(page: &mut [u8], expected: u32) -> bool {
    const POLYNOMIAL: u32 = 0xEDB8_8320;
    let (difference, mut remainder) = (checksum(page) ^ expected, 1_u32);
    for bit in (0..page.len() * 8).rev() {
        remainder = remainder >> 1 ^ if remainder & 1 == 1 { POLYNOMIAL } else { 0 };
        if remainder == difference {
            page[bit / 8] ^= 1 << (bit % 8);
            return true;
        }
    }
    false
}

/// Finds the bucket and the records of each mismatch, and whether only its padding has changed.
fn attribute(
    file: &dyn File,
    meta: Meta,
    table: &Checksums,
    mismatches: &mut BTreeMap<PageId, Mismatch>,
    visit: &mut dyn FnMut(Affected<'_>),
    progress: &mut dyn FnMut(u64, u64),
) -> Result<()> {
    let replaced = mismatches.iter().map(|(id, mismatch)| (*id, mismatch.bytes.clone())).collect();
    let tree = Tree { file, meta, replaced: &replaced };
    tree.walk(progress, &mut |node: &Node| {
        for id in node.pages() {
            let Some(mismatch) = mismatches.get_mut(&id) else { continue };
            mismatch.bucket.clone_from(&node.bucket);
            let mut page = vec![0; mismatch.bytes.len()];
            file.read_at(id.0 * page.len() as u64, &mut page)?;
            if checksum(&page) == table.get(id) {
                file.read_uncached_at(id.0 * page.len() as u64, &mut page)?;
            }
            page[node.padding_at(id)..].fill(0);
            if checksum(&page) == table.get(id) {
                (mismatch.change, mismatch.bytes) = (Change::Padding, page);
                continue;
            }
            tree.records_on(node, id, &mut |key, value| {
                visit(Affected { page: id, bucket: node.bucket.as_deref(), key, value });
            })?;
        }
        Ok(())
    })
}
