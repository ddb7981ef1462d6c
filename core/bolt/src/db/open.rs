//! Opens or creates a file for writing, and reads and checks its pages.

use super::{Db, parent_of};
use crate::checksum_file::{ChecksumFile, Stored};
use crate::checksums::Checksums;
use crate::error::{Error, Result};
use crate::format::{FRESH_PAGES, PAGE_SIZES, PageId, fresh_file, is_interrupted_creation};
use crate::freelist::StoredFreelist;
use crate::index_file::{self, IndexUse, LeafIndex};
use crate::load::{Loader, Sequential, load_bucket};
use crate::meta_digest::MetaPages;
use crate::page::Kind;
use crate::root::{Root, State, newest_meta};
use crate::space::Space;
use crate::verify::Expected;
use crate::walk::PageSet;
use std::path::Path;
use std::sync::Arc;
use vfs::{Cx, Disk, File, LockKind, OpenMode};

/// How to open a file, and how to create one that is missing or empty.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// Bytes in a page, a power of two within 512 and 1 MiB: the operating system's. A file that exists keeps its own.
    pub page_size: u32,
    /// Unix permission bits.
    pub mode: u32,
    /// Whether pages have checksums, and which other files are used.
    pub side_files: SideFiles<'a>,
}

/// The files that oxetcd keeps alongside a database.
#[derive(Clone, Copy, Debug)]
pub enum SideFiles<'a> {
    /// None, and the pages have no checksums.
    None,
    /// Every live page is verified, and this checksum file is maintained. It is only read until the first commit or
    /// [`Db::rebuild_checksums`].
    Checksums(&'a Path),
    /// As [`SideFiles::Checksums`] for a database that exists, but the leaves that the index file summarizes are verified only
    /// when they are read later.
    ///
    /// Any mismatch is an error that need not name its cause. The caller must then drop its loader, and open the database
    /// without the index file.
    Indexed {
        /// The checksum file.
        checksums: &'a Path,
        /// The index file.
        index: &'a Path,
    },
}

impl Default for Options<'_> {
    fn default() -> Self {
        Self { page_size: 4096, mode: 0o600, side_files: SideFiles::None }
    }
}

impl<'a> Options<'a> {
    /// The same options with [`SideFiles::Checksums`].
    pub fn with_checksums(self, checksums: &'a Path) -> Self {
        Self { side_files: SideFiles::Checksums(checksums), ..self }
    }

    /// The same options with [`SideFiles::Indexed`].
    pub fn with_index(self, checksums: &'a Path, index: &'a Path) -> Self {
        Self { side_files: SideFiles::Indexed { checksums, index }, ..self }
    }

    fn checksummed(self, disk: &'a Arc<dyn Disk>) -> Checksummed<'a> {
        match self.side_files {
            SideFiles::None => Checksummed::No,
            SideFiles::Checksums(checksums) => Checksummed::InFile(disk, checksums, None),
            SideFiles::Indexed { checksums, index } => Checksummed::InFile(disk, checksums, Some(index)),
        }
    }

    fn check(&self) {
        let page_size = self.page_size;
        assert!(
            PAGE_SIZES.contains(&page_size) && page_size.is_power_of_two(),
            "{page_size} is no page size"
        );
    }
}

/// Where an open file keeps its checksums.
#[derive(Clone, Copy)]
enum Checksummed<'a> {
    No,
    InMemory,
    /// The checksum file, and the index file if it is to be used.
    InFile(&'a Arc<dyn Disk>, &'a Path, Option<&'a Path>),
}

impl Db {
    /// Opens the file, or creates it if it is missing or its creation was interrupted.
    ///
    /// Reads and checks every page of the trees once, which also tells the free pages, and gives `loader` every KV, in order
    /// (contract C22). The buckets that `loader` chooses are read on the workers of `cx`. Yields now and then.
    ///
    /// # Errors
    /// [`Error::Disk`], with [`vfs::ErrorKind::Locked`] if another program has the file open; [`Error::NotBolt`],
    /// [`Error::Corrupt`] and [`Error::Unsupported`] for what the file holds. Nothing was written then.
    ///
    /// # Panics
    /// If the page size in `options` is invalid.
    pub async fn open(
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        path: &Path,
        options: Options<'_>,
        loader: &mut impl Loader,
    ) -> Result<Self> {
        let (file, is_new) = open_or_create(cx, disk, path, options).await?;
        Self::load(cx, file, is_new, options.checksummed(disk), loader).await
    }

    /// How much reading the index file saved, with [`SideFiles::Indexed`].
    pub fn index_use(&self) -> Option<IndexUse> {
        self.index_use
    }

    /// Creates and locks a database without buckets, truncating any file at `path`. Its content is durable after the first commit, and its
    /// name once the caller has fsynced the directory.
    ///
    /// # Errors
    /// [`Error::Disk`].
    ///
    /// # Panics
    /// If the page size in `options` is invalid.
    pub async fn create(cx: &Cx, disk: &Arc<dyn Disk>, path: &Path, options: Options<'_>) -> Result<Self> {
        Self::create_as(cx, disk, path, options, options.checksummed(disk)).await
    }

    /// As [`Db::create`], for a file that will replace this one: it has the same page size, and checksums if this one has.
    ///
    /// # Errors
    /// [`Error::Disk`].
    pub async fn create_successor(&self, cx: &Cx, disk: &Arc<dyn Disk>, path: &Path) -> Result<Self> {
        let options = Options { page_size: self.root.page_size(), ..Options::default() };
        let how = if self.checksums().is_some() { Checksummed::InMemory } else { Checksummed::No };
        Self::create_as(cx, disk, path, options, how).await
    }

    async fn create_as(
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        path: &Path,
        options: Options<'_>,
        how: Checksummed<'_>,
    ) -> Result<Self> {
        options.check();
        let file = disk.open(path, OpenMode::Truncate { mode: options.mode })?;
        cx.lock(&file, LockKind::FlockExclusive).await?;
        file.write_at(0, &fresh_file(options.page_size))?;
        Self::load(cx, file, true, how, &mut Sequential(&mut |_, _, _| {})).await
    }

    async fn load(
        cx: &Cx,
        file: Arc<dyn File>,
        is_new: bool,
        how: Checksummed<'_>,
        loader: &mut impl Loader,
    ) -> Result<Self> {
        let (meta, slot) = newest_meta(&*file)?;
        let metas = MetaPages::read(&*file, meta.page_size, slot)?;
        let has_checksums = !matches!(how, Checksummed::No);
        let used = if has_checksums {
            PageSet::with_checksums(meta.high_water)
        } else {
            PageSet::new(meta.high_water)
        };
        let unindexed = || Error::Unsupported { path: file.path().to_owned(), what: "its index file".into() };
        let mut stored = None;
        let mut index = None;
        if let Checksummed::InFile(disk, checksums, index_path) = how {
            stored = Stored::read(&**disk, checksums, meta.high_water);
            if let Some(path) = index_path {
                let table = stored.as_ref().filter(|_| metas.digest().is_some()).map(|stored| &stored.table);
                let read = table.and_then(|table| LeafIndex::read(&**disk, path, table, meta.high_water));
                index = Some(read.ok_or_else(unindexed)?);
            }
        }
        let walk = async {
            let state = State::load(file.clone(), meta, &metas, &used)?;
            for (name, bucket) in &state.buckets {
                let pages = &state.pages;
                let root = bucket.page(pages)?;
                match index.as_ref().filter(|_| loader.is_parted(name) && root.kind() == Kind::Branch) {
                    Some(index) => {
                        index_file::load_bucket(cx, pages, (name, root), (&used, index), loader).await?
                    }
                    None => load_bucket(cx, pages, (name, root), &used, loader).await?,
                }
            }
            let list = meta.freelist.map(|id| StoredFreelist::read(&state.pages, id, &used)).transpose()?;
            Ok((state, list.map(|list| (list.first, list.page_count))))
        };
        let walked = walk.await;
        let found = used.take_checksums();
        // Finding the cause would read the whole file, as the caller does next.
        if index.is_some() && metas.digest() != Some(found.digest()) {
            return Err(unindexed());
        }
        let ((mut state, stored_freelist), rebuild, checksum_file) = match how {
            Checksummed::No | Checksummed::InMemory => (walked?, None, None),
            Checksummed::InFile(disk, path, _) => {
                let watermark = stored.as_ref().map(|stored| stored.watermark).unwrap_or_default();
                let expected = Expected { file: &*file, meta, metas: &metas, stored };
                let (walked, rebuild) = expected.check(walked, &found)?;
                let written = if rebuild.is_none() { found.clone() } else { Checksums::default() };
                let mut checksum_file = ChecksumFile::new(disk.clone(), path, written);
                checksum_file.watermark = watermark;
                (walked, rebuild, Some(checksum_file))
            }
        };
        state.pages.checksums = has_checksums.then_some(found);
        Ok(Self {
            file_bytes: state.file.len()?,
            root: Root::new(state),
            metas,
            checksum_file,
            rebuild,
            index_use: index.map(|index| index.usage(meta.page_size)),
            older: Vec::new(),
            space: Space::new(&used, meta.high_water),
            stored_freelist,
            must_settle: !is_new,
            is_broken: false,
        })
    }

    /// The meta page that is not in use, if it is torn or corrupt. It may have held a later commit.
    pub fn invalid_meta(&self) -> Option<PageId> {
        self.metas.invalid()
    }
}

/// Opens and locks the file; also returns whether it is new.
async fn open_or_create(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    path: &Path,
    options: Options<'_>,
) -> Result<(Arc<dyn File>, bool)> {
    options.check();
    let may_create = !matches!(options.side_files, SideFiles::Indexed { .. });
    let file = disk
        .open(path, if may_create { OpenMode::Create { mode: options.mode } } else { OpenMode::ReadWrite })?;
    cx.lock(&file, LockKind::FlockExclusive).await?;
    let is_new = may_create && create_if_new(cx, &file, options.page_size).await?;
    Ok((file, is_new))
}

/// Writes the pages of an empty file if the file holds nothing yet; returns whether it did.
async fn create_if_new(cx: &Cx, file: &Arc<dyn File>, page_size: u32) -> Result<bool> {
    let len = file.len()?;
    if len > FRESH_PAGES * u64::from(page_size) {
        return Ok(false);
    }
    let mut found = vec![0; len as usize];
    let read = file.read_at(0, &mut found)?;
    if !is_interrupted_creation(&found[..read], page_size) {
        return Ok(false);
    }
    file.write_at(0, &fresh_file(page_size))?;
    cx.sync_data(file).await?;
    cx.sync_dir(parent_of(file.path())).await?;
    Ok(true)
}
