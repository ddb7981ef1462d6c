//! Verification of a whole file against its meta digest and its checksum file (contract C18).

use crate::checksum_file::{ChecksumFile, Header, Stored};
use crate::checksums::{Checksums, checksum};
use crate::error::{Error, Result};
use crate::format::{META_PAGE_USED, Meta, PAGE_HEADER_LEN, PageId};
use crate::freelist::StoredFreelist;
use crate::index_file::IndexBuilder;
use crate::load::Visit;
use crate::meta_digest::{self, HEAD_LEN, MetaPages};
use crate::page::{Content, mismatch};
use crate::root::{Root, State, newest_meta};
use crate::walk::{PageSet, Separators, TreeWalk};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use vfs::{Disk, File, LockKind, OpenMode};

/// Why a checksum file has to be rebuilt. None of these is a fault of the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rebuild {
    /// The operator has written `accept` into the checksum file. The pages are accepted as they are.
    Accepted,
    /// A program without checksums committed last. The pages are accepted as they are.
    ForeignCommit,
    /// The checksum file is missing, invalid or describes another state. The pages match their meta digest.
    Outdated,
}

impl fmt::Display for Rebuild {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Accepted => "the checksum file said to accept the database unverified",
            Self::ForeignCommit => "another program wrote the database last",
            Self::Outdated => {
                "the checksum file was missing, outdated or invalid; the database passed verification"
            }
        })
    }
}

/// What is known about a file before its pages are read.
pub(crate) struct Expected<'a> {
    pub file: &'a dyn File,
    pub meta: Meta,
    pub metas: &'a MetaPages,
    /// `None` accepts any pages.
    pub stored: Option<Stored>,
}

impl Expected<'_> {
    /// Judges a walk that ended with `walked` and computed `found`.
    pub fn check<T>(&self, walked: Result<T>, found: &Checksums) -> Result<(T, Option<Rebuild>)> {
        let Some(stored) = &self.stored else { return Ok((walked?, Some(Rebuild::Accepted))) };
        if let Some(header) = &stored.header {
            self.check_metas(header)?;
        }
        let Some(digest) = self.metas.digest() else { return Ok((walked?, Some(Rebuild::ForeignCommit))) };
        let is_current = stored.table.digest() == digest;
        if is_current && found.digest() != digest {
            self.find_mismatch(&stored.table, found)?;
        }
        let walked = walked?;
        if found.digest() != digest {
            return Err(self
                .corrupt(self.metas.newest_slot(), "checksum mismatch in a page that this meta refers to"));
        }
        let is_current = is_current && stored.header == Some(Header::of(self.metas));
        Ok((walked, (!is_current).then_some(Rebuild::Outdated)))
    }

    /// Names the corrupt page. A walk that followed a corrupt pointer has failed elsewhere, and may not have computed it.
    fn find_mismatch(&self, table: &Checksums, found: &Checksums) -> Result<()> {
        let mut page = vec![0; self.meta.page_size as usize];
        let live = (0..self.meta.high_water.0).map(PageId).filter(|id| table.is_live(*id));
        for id in live.filter(|id| found.get(*id) != table.get(*id)) {
            self.file.read_at(id.0 * u64::from(self.meta.page_size), &mut page)?;
            if checksum(&page) != table.get(id) {
                return Err(self.corrupt(id, mismatch(checksum(&page), table.get(id))));
            }
        }
        Ok(())
    }

    /// The header proves that its newest meta was durable. While the other meta page is unchanged, no later commit can have
    /// torn it.
    fn check_metas(&self, header: &Header) -> Result<()> {
        let (slot, other) = (header.newest, 1 - header.newest);
        if self.metas.heads()[other] != header.heads[other] {
            return Ok(());
        }
        let (id, page, head) = (PageId(slot as u64), &self.metas.pages[slot], &header.heads[slot]);
        Meta::decode(page).map_err(|what| self.corrupt(id, format!("newest meta page: {what}")))?;
        let is_zero = |bytes: &[u8]| bytes.iter().all(|byte| *byte == 0);
        let is_another_state = page[PAGE_HEADER_LEN..META_PAGE_USED] != head[PAGE_HEADER_LEN..META_PAGE_USED]
            || is_zero(&page[META_PAGE_USED..HEAD_LEN])
            || meta_digest::digest_of(page)
                .is_some_and(|digest| Some(digest) != meta_digest::digest_of(head));
        if is_another_state || (page.starts_with(head) && is_zero(&page[HEAD_LEN..])) {
            return Ok(());
        }
        Err(self.corrupt(id, "the newest meta page differs from what was committed"))
    }

    fn corrupt(&self, page: PageId, what: impl Into<String>) -> Error {
        Error::Corrupt { path: self.file.path().to_owned(), page, what: what.into() }
    }
}

/// A file that passed [`verify`].
pub struct Verified {
    /// Its newest state, which holds the shared lock.
    pub root: Root,
    /// Live pages, the metas included.
    pub pages: u64,
    /// Whether checksums covered it. Otherwise only its structure was checked.
    pub has_checksums: bool,
    /// A meta page that is invalid, and either not the newest or possibly torn by a crash.
    pub invalid_meta: Option<PageId>,
}

impl Verified {
    /// Writes the meta digest of the verified state in place through `file`, a writable handle of the same file. Not crash-safe: for a temporary
    /// file, before its fsync.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub fn write_digest(&self, file: &dyn File) -> Result<()> {
        Ok(file.write_at(0, self.root.image().metas_at(0))?)
    }

    /// After [`Verified::write_digest`]: writes the file's checksum file to `path`, without an fsync.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub fn write_checksums(&self, disk: &Arc<dyn Disk>, path: &Path) -> Result<()> {
        let State { file, pages, .. } = &**self.root.state();
        let metas = MetaPages::read(&**file, pages.page_size, newest_meta(&**file)?.1)?;
        let table = pages.checksums.as_ref().expect("verification computes them");
        ChecksumFile::new(disk.clone(), path, Checksums::default()).write(&metas, table)?;
        Ok(())
    }
}

/// Reads every live page of a file that no writer has open, and changes nothing. `checksums` is its checksum file, if it may
/// have one. `index` gets each leaf, `visit` gets every key-value, and `progress` the bytes read and their upper bound.
///
/// # Errors
/// As [`Root::open_read_only`].
pub fn verify(
    disk: &dyn Disk,
    path: &Path,
    checksums: Option<&Path>,
    index: Option<&mut IndexBuilder>,
    visit: &mut Visit<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Verified> {
    let file = disk.open(path, OpenMode::Read)?;
    file.try_lock(LockKind::FlockShared)?;
    let (meta, slot) = newest_meta(&*file)?;
    let metas = MetaPages::read(&*file, meta.page_size, slot)?;
    let stored = checksums.and_then(|path| Stored::read(disk, path, meta.high_water)).unwrap_or_default();
    let seen = PageSet::with_checksums(meta.high_water);
    let walked = State::load(file.clone(), meta, &metas, &seen)
        .and_then(|state| walk(&state, &seen, index, visit, progress).map(|()| state));
    let found = seen.take_checksums();
    let (mut state, _) =
        Expected { file: &*file, meta, metas: &metas, stored: Some(stored) }.check(walked, &found)?;
    let pages = 2 + (0..meta.high_water.0).filter(|id| found.is_live(PageId(*id))).count() as u64;
    state.pages.checksums = Some(found);
    let root = Root::new(state);
    Ok(Verified { root, pages, has_checksums: metas.digest().is_some(), invalid_meta: metas.invalid() })
}

impl Root {
    /// For a file from [`Root::open_read_only`]: if it has a meta digest, verifies all of it as [`verify`] does, and returns a root
    /// whose reads verify too. A file that another program wrote last is returned as it is.
    ///
    /// # Errors
    /// As [`verify`].
    pub fn verified(self, disk: &dyn Disk, checksums: Option<&Path>) -> Result<Self> {
        let pages = &self.state().pages;
        if !pages.has_digest {
            return Ok(self);
        }
        Ok(verify(disk, &pages.path, checksums, None, &mut |_, _, _| {}, &mut |_, _| {})?.root)
    }
}

fn walk(
    state: &State,
    seen: &PageSet,
    mut index_file: Option<&mut IndexBuilder>,
    visit: &mut Visit<'_>,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<()> {
    let State { pages, meta, buckets, .. } = state;
    let page_size = u64::from(meta.page_size);
    let (mut done, total) = (0, meta.high_water.0 * page_size);
    for (name, bucket) in buckets {
        let mut walk = TreeWalk::new(pages, bucket.page(pages)?, Content::Pairs, Separators::NotAbove);
        while let Some(leaf) = walk.next_leaf(seen)? {
            for index in 0..leaf.count() {
                let (key, value) = leaf.pair(index)?;
                visit(name, key, value);
            }
            if let Some(index_file) = &mut index_file {
                index_file.add(name, &leaf);
            }
            done = total.min(done + leaf.page_count() * page_size);
            progress(done, total);
        }
    }
    if let Some(id) = meta.freelist {
        StoredFreelist::read(pages, id, seen)?;
    }
    progress(total, total);
    Ok(())
}
