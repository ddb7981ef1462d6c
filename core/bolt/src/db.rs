//! Opens a bbolt file for writing, and commits transactions to it.

use crate::append::{Appended, Appendix};
use crate::batch::{Batch, BucketBatch};
use crate::checksum_file::{ChecksumFile, Stored, Watermark};
use crate::checksums::records::{Salt, WrittenLeaves};
use crate::checksums::{Checksums, NOT_LIVE, checksum};
use crate::error::{Error, Result};
use crate::format::{
    FIRST_DATA_PAGE, FRESH_PAGES, Meta, PAGE_SIZES, PageId, TxId, fresh_file, is_interrupted_creation,
};
use crate::freelist::StoredFreelist;
use crate::index_file::{self, IndexUse, LeafIndex};
use crate::load::{Loader, Sequential, load_bucket};
use crate::output::{Output, Run};
use crate::page::{Kind, Pages};
use crate::root::{BucketRoot, Root, State, newest_meta};
use crate::seal::{MetaPages, meta_page};
use crate::space::Space;
use crate::update::{descriptors, update_bucket, update_root_tree};
use crate::verify::{Expected, Rebuild};
use crate::walk::PageSet;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use vfs::{Cx, Disk, File, LockKind, OpenMode};

/// A callback that receives the bucket, key and value of each KV.
pub type Visit<'a> = dyn FnMut(&[u8], &[u8], &[u8]) + Send + 'a;

/// How to create a file that is missing or empty.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Bytes in a page, a power of two within 512 and 1 MiB: the operating system's. A file that exists keeps its own.
    pub page_size: u32,
    /// Unix permission bits.
    pub mode: u32,
}

impl Default for Options {
    fn default() -> Self {
        Self { page_size: 4096, mode: 0o600 }
    }
}

impl Options {
    fn check(&self) {
        let page_size = self.page_size;
        assert!(
            PAGE_SIZES.contains(&page_size) && page_size.is_power_of_two(),
            "{page_size} is no page size"
        );
    }
}

/// Statistics of the newest committed state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stats {
    /// The newest transaction.
    pub txid: TxId,
    /// Bytes in a page.
    pub page_size: u32,
    /// The first page never allocated. Multiplied by `page_size` it gives etcd's database size.
    pub high_water: PageId,
    /// Pages that the next commit may use.
    pub free_pages: u64,
    /// Pages that were replaced and become free with the next commit, or when older roots are dropped.
    pub pending_pages: u64,
    /// Length of the file, which grows ahead of the high-water mark.
    pub file_bytes: u64,
}

/// The one writer of a file (contract C6).
///
/// * The file is locked against other writers, by other programs too.
/// * Between commits, `root` is the state of the valid meta page with the highest transaction ID. It is durable, except while `must_settle`
///   is set or after `commit_unsynced`.
/// * A commit writes only free pages and the meta page that `root` does not use, so a crash cannot corrupt `root`.
/// * After a failed commit the object stays unusable: what reached the disk is not known.
pub struct Db {
    root: Root,
    /// Both meta pages; the newer one belongs to `root`.
    metas: MetaPages,
    checksum_file: Option<ChecksumFile>,
    rebuild: Option<Rebuild>,
    index_use: Option<IndexUse>,
    /// Earlier states that readers may still pin, oldest first. Each commit drops those without readers.
    older: Vec<(TxId, Arc<State>)>,
    space: Space,
    /// The first page and page count of a freelist stored in the file. The next commit frees those pages.
    stored_freelist: Option<(PageId, u64)>,
    file_bytes: u64,
    /// The file existed and has not been fsynced yet: the last writes of an earlier process may be only in the page cache.
    must_settle: bool,
    is_broken: bool,
}

impl Drop for Db {
    fn drop(&mut self) {
        // Readers may keep the file open. They need no lock, and must not keep the next writer from opening it.
        self.root.state().file.unlock();
    }
}

/// A commit that is ready to be written.
struct Plan {
    meta: Meta,
    buckets: BTreeMap<Bytes, BucketRoot>,
    runs: Vec<Run>,
    checksums: Option<Checksums>,
}

/// Whether a commit has to survive a crash.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Durability {
    Fsync,
    None,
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
        options: Options,
        loader: &mut impl Loader,
    ) -> Result<Self> {
        let (file, is_new) = open_or_create(cx, disk, path, options).await?;
        Self::load(cx, file, is_new, Checksummed::No, loader).await
    }

    /// As [`Db::open`], with its errors and panics, but verifies every live page and maintains the checksum file
    /// `checksums`. That file is only read until the first commit or [`Db::rebuild_checksums`].
    pub async fn open_checksummed(
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        path: &Path,
        checksums: &Path,
        options: Options,
        loader: &mut impl Loader,
    ) -> Result<Self> {
        let (file, is_new) = open_or_create(cx, disk, path, options).await?;
        Self::load(cx, file, is_new, Checksummed::InFile(disk, checksums, None), loader).await
    }

    /// As [`Db::open_checksummed`] for a file that exists, but does not read the leaves that the file `index` summarizes. Those
    /// are verified when they are read later.
    ///
    /// Returns `None` on any error or mismatch. The caller must then drop `loader`, and fall back to [`Db::open_checksummed`].
    pub async fn open_indexed(
        cx: &Cx,
        disk: &Arc<dyn Disk>,
        path: &Path,
        (checksums, index): (&Path, &Path),
        loader: &mut impl Loader,
    ) -> Option<Self> {
        let file = disk.open(path, OpenMode::ReadWrite).ok()?;
        cx.lock(&file, LockKind::FlockExclusive).await.ok()?;
        Self::load(cx, file, false, Checksummed::InFile(disk, checksums, Some(index)), loader).await.ok()
    }

    /// How much reading the index file saved, after [`Db::open_indexed`].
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
    pub async fn create(cx: &Cx, disk: &Arc<dyn Disk>, path: &Path, options: Options) -> Result<Self> {
        Self::create_as(cx, disk, path, options, Checksummed::No).await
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
        options: Options,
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
        let (mut stored, mut index) = (None, None);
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
                let (pages, root) = (&state.pages, bucket.page(&state.pages)?);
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
        let (walked, found) = (walk.await, used.take_checksums());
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

    /// Renames the file to `to`, replacing any file there, and keeps its lock. The caller must fsync the directory; until then a crash may
    /// leave either file.
    ///
    /// # Errors
    /// [`Error::Disk`]. The file was not renamed then, although `Db::path` may already return `to`.
    pub async fn rename(&mut self, cx: &Cx, to: &Path) -> Result<()> {
        let State { pages, file, meta, buckets } = &**self.root.state();
        let from = file.path().to_owned();
        file.set_path(to);
        // Map the file again, because a mapping reports errors under the path that the file had when it was mapped.
        let pages = Pages { view: file.view()?, path: to.into(), ..pages.clone() };
        let state = State { pages, file: file.clone(), meta: *meta, buckets: buckets.clone() };
        cx.rename(&from, to).await?;
        self.root = Root::new(state);
        Ok(())
    }

    /// The path of the file.
    pub fn path(&self) -> &Path {
        self.root.state().file.path()
    }

    /// The newest committed state. Its pages are kept for as long as it or a clone of it lives.
    pub fn root(&self) -> Root {
        self.root.clone()
    }

    /// Statistics of the newest committed state.
    pub fn stats(&self) -> Stats {
        Stats {
            txid: self.root.txid(),
            page_size: self.root.page_size(),
            high_water: self.root.high_water(),
            free_pages: self.space.free_pages(),
            pending_pages: self.space.pending_pages(),
            file_bytes: self.file_bytes,
        }
    }

    /// Makes the state of a file that already existed durable, and its name: an earlier process may have left its last commit only in
    /// the page cache, without an fsync or after one that failed.
    /// Later calls do nothing. The first commit calls it before it reuses any pages.
    ///
    /// # Errors
    /// [`Error::Disk`], and [`Error::Unusable`] from then on.
    pub async fn settle(&mut self, cx: &Cx) -> Result<()> {
        let file = self.root.state().file.clone();
        if self.is_broken {
            return Err(Error::Unusable { path: file.path().to_owned() });
        }
        if self.must_settle {
            self.is_broken = true;
            self.rewrite_unconfirmed(&*file)?;
            cx.sync_data(&file).await?;
            cx.sync_dir(parent_of(file.path())).await?;
            self.must_settle = false;
            self.is_broken = false;
        }
        Ok(())
    }

    /// Rewrites the live pages whose fsync may have failed (see [`vfs::rewrite`]). A commit writes its meta page only after a successful
    /// fsync of its other pages, the freelist included. That leaves the newest meta page, and the pages of a file without a commit.
    fn rewrite_unconfirmed(&self, file: &dyn File) -> vfs::Result<()> {
        let page_size = u64::from(self.root.page_size());
        if self.root.high_water().0 <= FRESH_PAGES {
            vfs::rewrite(file, 0..FRESH_PAGES * page_size)?;
        }
        // From memory, because the kernel may have evicted the page since it was read.
        file.write_at(self.metas.newest_slot().0 * page_size, &self.metas.pages[self.metas.newest])
    }

    /// The meta page that is not in use, if it is torn or corrupt. It may have held a later commit.
    pub fn invalid_meta(&self) -> Option<PageId> {
        self.metas.invalid()
    }

    /// Why opening found that the checksum file has to be rebuilt, if it did.
    pub fn checksum_rebuild(&self) -> Option<Rebuild> {
        self.rebuild
    }

    /// Sets what the following commits leave in the checksum file, where it outlasts the loss of the database.
    pub fn set_watermark(&mut self, watermark: Watermark) {
        if let Some(file) = &mut self.checksum_file {
            file.watermark = watermark;
        }
    }

    /// As [`Db::set_watermark`], for the state that was found, which must be [settled](Db::settle). A checksum file with another
    /// watermark is updated without a commit, unless it awaits [`Db::rebuild_checksums`].
    pub fn save_watermark(&mut self, watermark: Watermark) {
        assert!(!self.must_settle, "the checksum file must not lead the database");
        let has_changed = self.checksum_file.as_ref().is_some_and(|file| file.watermark != watermark);
        self.set_watermark(watermark);
        if has_changed && self.rebuild.is_none() {
            self.update_checksum_file();
        }
    }

    /// Stops writing the checksum file, for a tool that may run as another user. Commits are still sealed.
    pub fn detach_checksum_file(&mut self) {
        self.checksum_file = None;
    }

    /// Seals the state that was found, by an empty commit if necessary, and writes the checksum file durably.
    ///
    /// # Errors
    /// The outer one as [`Db::commit`]. The inner one is that of the checksum file: the database stays usable, and each commit
    /// retries the write.
    pub async fn rebuild_checksums(&mut self, cx: &Cx) -> Result<vfs::Result<()>> {
        self.settle(cx).await?;
        let base = self.root.state().clone();
        let Some(table) = &base.pages.checksums else { return Ok(Ok(())) };
        let sealed = meta_page(&base.meta, self.metas.newest_slot(), Some(table.digest()));
        if self.metas.pages[self.metas.newest] != sealed {
            let meta = Meta { txid: next_txid(base.meta.txid, self.metas.newest_slot()), ..base.meta };
            self.is_broken = true;
            self.write_meta(cx, meta, base.buckets.clone(), Some(table.clone()), Durability::Fsync).await?;
        }
        let Some(file) = &mut self.checksum_file else { return Ok(Ok(())) };
        let save = async {
            cx.sync_data(&file.write(&self.metas, table)?).await?;
            cx.sync_dir(parent_of(&file.path)).await
        };
        Ok(save.await)
    }

    /// Takes over the checksum file of `old`, which this file has durably replaced.
    pub fn inherit_checksum_file(&mut self, old: &Self) {
        self.checksum_file.clone_from(&old.checksum_file);
        self.update_checksum_file();
    }

    fn checksums(&self) -> Option<&Checksums> {
        self.root.state().pages.checksums.as_ref()
    }

    fn update_checksum_file(&mut self) {
        if let (Some(file), Some(table)) = (&mut self.checksum_file, &self.root.state().pages.checksums) {
            // The commit is durable and its seal covers the pages, so a full disk must not fail it.
            let _retried_by_next_commit = file.write(&self.metas, table);
        }
    }

    /// Commits `batch` as one transaction and returns the new state, durable. Writes nothing if there is no change.
    ///
    /// It writes the pages, fsyncs, writes the meta page, and fsyncs again (contract C1). No page of the old state is overwritten, and the
    /// meta page refers only to durable pages, so a crash leaves either the old state or the new one.
    ///
    /// # Errors
    /// [`Error::PairSize`] and [`Error::NoSuchBucket`] for what the batch asks for: nothing happened then. After any
    /// other error every later commit is rejected with [`Error::Unusable`]; the same holds if the future is dropped.
    pub async fn commit(&mut self, cx: &Cx, batch: Batch) -> Result<Root> {
        self.commit_with(cx, batch, None, Durability::Fsync).await
    }

    /// As [`Db::commit`], with its errors, but without an fsync: for a temporary file that is discarded after a crash. The next
    /// [`Db::commit`] that changes anything makes all of the file durable.
    pub async fn commit_unsynced(&mut self, cx: &Cx, batch: Batch) -> Result<Root> {
        self.commit_with(cx, batch, None, Durability::None).await
    }

    /// Like [`Db::commit`], and also appends any number of `pairs` to `bucket` in bounded memory. `batch` must put a key above all stored
    /// keys of that bucket, and the keys of `pairs` must ascend from there.
    ///
    /// # Errors
    /// As [`Db::commit`], but the file is also unusable after an error about `pairs`.
    ///
    /// # Panics
    /// If `batch` does not change `bucket`, or the keys of `pairs` do not ascend.
    pub async fn commit_appending(
        &mut self,
        cx: &Cx,
        batch: Batch,
        bucket: &[u8],
        pairs: &mut (dyn Iterator<Item = (Bytes, Bytes)> + Send),
    ) -> Result<Root> {
        self.commit_with(cx, batch, Some(Appendix { bucket, pairs }), Durability::Fsync).await
    }

    async fn commit_with(
        &mut self,
        cx: &Cx,
        batch: Batch,
        appendix: Option<Appendix<'_>>,
        durability: Durability,
    ) -> Result<Root> {
        self.root.ensure_sound()?;
        let file = self.root.state().file.clone();
        if self.is_broken {
            return Err(Error::Unusable { path: file.path().to_owned() });
        }
        let buckets = self.effective(batch)?;
        assert!(
            appendix.as_ref().is_none_or(|it| buckets.contains_key(it.bucket)),
            "appended pairs follow a put"
        );
        if buckets.is_empty() {
            return Ok(self.root());
        }
        self.settle(cx).await?;
        self.is_broken = true;
        let Plan { meta, buckets, runs, checksums } = self.plan(buckets, appendix)?;
        let page_size = u64::from(meta.page_size);
        self.grow(&*file, &meta)?;
        for run in &runs {
            file.write_at(run.first.0 * page_size, &run.bytes)?;
        }
        drop(runs);
        match durability {
            Durability::Fsync => cx.sync_data(&file).await?,
            Durability::None => file.write_back_paced()?,
        }
        self.write_meta(cx, meta, buckets, checksums, durability).await?;
        self.update_checksum_file();
        Ok(self.root())
    }

    /// Completes a commit by writing its meta page. The caller has written the other pages, and fsynced them if `durability` requires it.
    async fn write_meta(
        &mut self,
        cx: &Cx,
        meta: Meta,
        buckets: BTreeMap<Bytes, BucketRoot>,
        checksums: Option<Checksums>,
        durability: Durability,
    ) -> Result<()> {
        let base = self.root.state();
        let (file, slot) = (base.file.clone(), other_slot(self.metas.newest_slot()));
        let page = meta_page(&meta, slot, checksums.as_ref().map(Checksums::digest));
        base.pages.meta_checksums.set(slot, None);
        file.write_at(slot.0 * u64::from(meta.page_size), &page)?;
        if durability == Durability::Fsync {
            cx.sync_data(&file).await?;
        }
        base.pages.meta_checksums.set(slot, Some(checksum(&page)));

        let pages = base.pages.grown_to(meta.high_water, checksums, &*file)?;
        let root = Root::new(State { pages, file, meta, buckets });
        let previous = std::mem::replace(&mut self.root, root);
        self.older.push((previous.txid(), previous.into_state()));
        self.metas.newest = slot.0 as usize;
        self.metas.pages[self.metas.newest] = page;
        self.is_broken = false;
        Ok(())
    }

    /// The changes of `batch`, without buckets that it leaves as they are.
    fn effective(&self, batch: Batch) -> Result<BTreeMap<Bytes, BucketBatch>> {
        let mut buckets = batch.into_sorted();
        let existing = &self.root.state().buckets;
        for (name, bucket) in &buckets {
            bucket.check_sizes(name)?;
            let bucket_name = || String::from_utf8_lossy(name).into_owned();
            if bucket.create && (name.is_empty() || name.len() > crate::MAX_KEY_LEN) {
                return Err(Error::PairSize { bucket: bucket_name(), key_len: name.len(), value_len: 0 });
            }
            if !bucket.create && !bucket.changes().is_empty() && !existing.contains_key(name) {
                return Err(Error::NoSuchBucket { bucket: bucket_name() });
            }
        }
        buckets.retain(|name, bucket| {
            !bucket.changes().is_empty() || (bucket.create && !existing.contains_key(name))
        });
        Ok(buckets)
    }

    /// Builds the pages of a commit in memory. Only the leaves of `appendix` are written to the file at once.
    fn plan(
        &mut self,
        changed: BTreeMap<Bytes, BucketBatch>,
        mut appendix: Option<Appendix<'_>>,
    ) -> Result<Plan> {
        let base = self.root.state().clone();
        let pins = self.pins();
        let txid = next_txid(base.meta.txid, self.metas.newest_slot());
        self.space
            .begin(&pins)
            .map_err(|page| base.pages.corrupt(page, "referenced twice, detected when freed"))?;
        if let Some((first, count)) = self.stored_freelist.take() {
            self.space.free(txid, first, count);
        }
        let mut output = Output {
            page_size: base.meta.page_size as usize,
            txid,
            space: &mut self.space,
            fill_percent: Batch::FILL_PERCENT_DEFAULT,
            runs: Vec::new(),
            salt: None,
            leaves: WrittenLeaves::default(),
        };
        let (mut updated, mut written) = (BTreeMap::new(), Vec::new());
        for (name, batch) in changed {
            let bucket = base.buckets.get(&name).cloned().unwrap_or_default();
            output.fill_percent = batch.fill_percent;
            output.salt = base.pages.checksums.is_some().then(|| Salt::of_bucket(&name));
            let mut appended = match appendix.take_if(|it| it.bucket == name) {
                Some(mut appendix) => appendix.write(&*base.file, &mut output)?,
                None => Appended::default(),
            };
            written.append(&mut appended.checksums);
            let root = update_bucket(&base.pages, &bucket, &batch, &appended.elements(), &mut output)?;
            updated.insert(name, root);
        }
        (output.fill_percent, output.salt) = (Batch::FILL_PERCENT_DEFAULT, None);
        let root = update_root_tree(&base.pages, base.meta.root, &descriptors(updated.iter()), &mut output)?;
        let Output { mut runs, leaves, .. } = output;
        runs.sort_by_key(|run| run.first);

        let mut buckets = base.buckets.clone();
        buckets.append(&mut updated);
        let meta = Meta { root, freelist: None, high_water: self.space.high_water(), txid, ..base.meta };
        let mut checksums = base.pages.checksums.clone();
        if let Some(table) = &mut checksums {
            self.space.freed_by(txid).for_each(|id| table.set(id, NOT_LIVE));
            table.records.update(self.space.freed_by(txid), leaves);
            written.into_iter().for_each(|(id, sum)| table.set(id, sum));
            for run in &runs {
                for (id, page) in (run.first.0..).zip(run.bytes.chunks(meta.page_size as usize)) {
                    table.set(PageId(id), checksum(page));
                }
            }
        }
        Ok(Plan { meta, buckets, runs, checksums })
    }

    /// How many committed states were pinned at the last commit, the newest included.
    pub fn pinned_states(&self) -> usize {
        self.older.len().max(1)
    }

    /// The IDs of the transactions that readers pin, and of the newest one, in ascending order.
    fn pins(&mut self) -> Vec<TxId> {
        // `Arc::get_mut` succeeds only if no reader is left, and orders their last reads before the reuse of the pages.
        self.older.retain_mut(|(_, state)| Arc::get_mut(state).is_none());
        self.older.iter().map(|(txid, _)| *txid).chain([self.root.txid()]).collect()
    }

    /// Extends the file to hold the pages of `meta` plus some spare room, as bbolt does.
    fn grow(&mut self, file: &dyn File, meta: &Meta) -> Result<()> {
        let page_size = u64::from(meta.page_size);
        let needed = (meta.high_water.0 + 1) * page_size;
        if meta.high_water > self.root.high_water() && needed > self.file_bytes {
            self.file_bytes = needed + GROWTH_BYTES;
            file.set_len(self.file_bytes)?;
        }
        Ok(())
    }
}

/// How far the file is grown beyond what is needed.
const GROWTH_BYTES: u64 = 16 << 20;

/// Opens and locks the file; also returns whether it is new.
async fn open_or_create(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    path: &Path,
    options: Options,
) -> Result<(Arc<dyn File>, bool)> {
    options.check();
    let file = disk.open(path, OpenMode::Create { mode: options.mode })?;
    cx.lock(&file, LockKind::FlockExclusive).await?;
    let is_new = create_if_new(cx, &file, options.page_size).await?;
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

/// The transaction after `txid`, whose meta lies at page `slot`.
///
/// A transaction's meta page is page `txid % 2`. A snapshot file has its newest meta at page 0 regardless, so one ID may be skipped: a
/// commit must never overwrite the meta page that it builds on.
fn next_txid(txid: TxId, slot: PageId) -> TxId {
    let next = txid.0 + 1;
    TxId(if next % 2 == slot.0 { next + 1 } else { next })
}

fn other_slot(slot: PageId) -> PageId {
    PageId(FIRST_DATA_PAGE.0 - 1 - slot.0)
}

fn parent_of(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
