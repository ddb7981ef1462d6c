//! The meta digest: the digest of a state's checksums, in the padding of its meta page.
//!
//! It shares a sector with the meta, so it is committed atomically and follows the file through renames and copies. Other
//! writers ignore it and write zeros there, which is how stale checksums are told from corruption.

use crate::error::Result;
use crate::format::{META_PAGE_USED, Meta, PAGE_HEADER_LEN, PageId, u32_at, u64_at};
use vfs::File;

const MAGIC: &[u8; 4] = b"oxs1";
const DIGEST_AT: usize = META_PAGE_USED + MAGIC.len();
const CRC_AT: usize = DIGEST_AT + 8;
/// Page header, meta and digest.
pub(crate) const HEAD_LEN: usize = CRC_AT + 4;

/// The used part of a meta page.
pub(crate) type Head = [u8; HEAD_LEN];

/// The page `slot` with `meta`, and with `digest` if there is one.
pub(crate) fn meta_page(meta: &Meta, slot: PageId, digest: Option<u64>) -> Vec<u8> {
    let mut page = meta.encode(slot);
    if let Some(digest) = digest {
        page[META_PAGE_USED..DIGEST_AT].copy_from_slice(MAGIC);
        page[DIGEST_AT..CRC_AT].copy_from_slice(&digest.to_le_bytes());
        let crc = crc32fast::hash(&page[PAGE_HEADER_LEN..CRC_AT]);
        page[CRC_AT..HEAD_LEN].copy_from_slice(&crc.to_le_bytes());
    }
    page
}

/// The digest in a meta page, if it has one that was made for its meta.
pub(crate) fn digest_of(page: &[u8]) -> Option<u64> {
    let is_valid = page.get(META_PAGE_USED..DIGEST_AT)? == MAGIC
        && u32_at(page, CRC_AT)? == crc32fast::hash(&page[PAGE_HEADER_LEN..CRC_AT]);
    u64_at(page, DIGEST_AT).filter(|_| is_valid)
}

/// Both meta pages of a file.
#[derive(Clone)]
pub(crate) struct MetaPages {
    pub pages: [Vec<u8>; 2],
    /// The one with the newest valid meta.
    pub newest: usize,
}

impl MetaPages {
    pub fn read(file: &dyn File, page_size: u32, newest: PageId) -> Result<Self> {
        let mut pages = [(); 2].map(|()| vec![0; page_size as usize]);
        for (slot, page) in (0..).zip(&mut pages) {
            file.read_at(slot * u64::from(page_size), page)?;
        }
        Ok(Self { pages, newest: newest.0 as usize })
    }

    pub fn newest_slot(&self) -> PageId {
        PageId(self.newest as u64)
    }

    /// The digest in the newest meta page.
    pub fn digest(&self) -> Option<u64> {
        digest_of(&self.pages[self.newest])
    }

    pub fn heads(&self) -> [Head; 2] {
        self.pages.each_ref().map(|page| *page.first_chunk().expect("a page has at least 512 bytes"))
    }

    /// The other page, if it holds no valid meta.
    pub fn invalid(&self) -> Option<PageId> {
        let other = 1 - self.newest;
        Meta::decode(&self.pages[other]).is_err().then_some(PageId(other as u64))
    }
}
