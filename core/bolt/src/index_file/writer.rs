//! Keeps the index file close to the database, in bounded steps that share nothing with commits.
//!
//! Nothing here is fsynced: a lost block only makes the next open read its leaves.

use super::{
    BLOCK_BYTES, Entry, HEADER, after, fingerprint, has_header, read_block, summarize_leaf, write_block,
};
use crate::checksums::{Checksums, NOT_LIVE};
use crate::error::{Error, Result};
use crate::format::{MAX_DEPTH, PageId};
use crate::page::{Kind, NodePage};
use crate::root::{Bucket, Root};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use vfs::{Disk, ErrorKind, File, OpenMode};

/// A pass begins when one page in so many has changed.
const LAG_DIVISOR: u64 = 100;

/// Appends to its third argument what [`crate::Loader::extract_summary`] needs of a key and its value; false if they are malformed.
pub(crate) type Summarize = fn(&[u8], &[u8], &mut Vec<u8>) -> bool;

/// When an index file is written.
#[derive(Clone, Copy, Debug)]
pub struct IndexPolicy {
    /// A smaller database has none.
    pub database_bytes_min: u64,
    /// A pass waits for at least so many changed bytes.
    pub lag_bytes_min: u64,
    /// The file is removed while the disk has less room.
    pub free_bytes_min: u64,
    /// A step ends once it has read this much.
    pub step_bytes: u64,
    /// A leaf gets a summary only if it is this many times as long; otherwise reading the leaf costs little more.
    pub saving_min: usize,
}

impl Default for IndexPolicy {
    fn default() -> Self {
        Self {
            database_bytes_min: 64 << 20,
            lag_bytes_min: 4 << 20,
            free_bytes_min: 256 << 20,
            step_bytes: 4 << 20,
            saving_min: 4,
        }
    }
}

/// The result of [`IndexWriter::step`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexStep {
    /// Step again soon.
    Busy,
    /// The file is recent enough, or not wanted.
    Idle,
}

/// The writer of the index file of one bucket. It pins no root between steps.
pub struct IndexWriter {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    bucket: &'static [u8],
    summarize: Summarize,
    policy: IndexPolicy,
    /// Tells the database file from its successor: all roots of a file share it.
    database: Option<Arc<OnceLock<Error>>>,
    /// The last step was for a copy. The entries of the file that it will replace are still needed.
    follows_copy: bool,
    /// The file has entries of another database file, and so maybe keys that have been deleted.
    has_foreign_entries: bool,
    phase: Phase,
    /// The length of the file when the disk last had no room for it.
    outgrown_bytes: u64,
}

enum Phase {
    Start,
    /// There is no file.
    Removed,
    /// Reads the file that was found, from its end so far, and counts the entries that match.
    Loading(Log, u64),
    /// The second field has the checksums at the start of the last pass.
    Waiting(Log, Checksums),
    Summarizing(Log, Pass),
    /// Copies the entries that still match from `offset` of `old` to a temporary file.
    Pruning {
        new: Log,
        old: Arc<dyn File>,
        offset: u64,
    },
}

/// A walk over the lowest branches.
struct Pass {
    began_with: Checksums,
    /// The first key of the next leaf.
    next: Vec<u8>,
    leaves: u64,
}

/// An index file that is being appended to.
struct Log {
    file: Arc<dyn File>,
    end: u64,
    entries: u64,
    block: Vec<u8>,
    /// By page: its checksum, if it begins a leaf that has an entry.
    covered: Vec<u32>,
}

impl Log {
    fn new(file: Arc<dyn File>) -> Self {
        Self { file, end: HEADER.len() as u64, entries: 0, block: Vec::new(), covered: Vec::new() }
    }

    fn create(disk: &dyn Disk, path: &Path) -> Result<Self> {
        let file = disk.open(path, OpenMode::Truncate { mode: 0o600 })?;
        file.write_at(0, HEADER)?;
        Ok(Self::new(file))
    }

    fn covers(&self, leaf: PageId, table: &Checksums) -> bool {
        self.covered.get(leaf.0 as usize) == Some(&table.get(leaf))
    }

    /// `leaf` must be live in `table`.
    fn cover(&mut self, leaf: PageId, table: &Checksums) {
        let page = leaf.0 as usize;
        self.covered.resize(self.covered.len().max(page + 1), NOT_LIVE);
        self.covered[page] = table.get(leaf);
    }

    fn append(&mut self, entry: Entry<'_>, table: &Checksums) -> Result<()> {
        entry.encode(&mut self.block);
        self.cover(entry.page, table);
        self.entries += 1;
        if self.block.len() >= BLOCK_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        if !self.block.is_empty() {
            self.end = write_block(&*self.file, self.end, &std::mem::take(&mut self.block))?;
        }
        Ok(())
    }
}

impl IndexWriter {
    /// Touches nothing before the first step.
    pub fn new(
        disk: Arc<dyn Disk>,
        path: &Path,
        bucket: &'static [u8],
        summarize: Summarize,
        policy: IndexPolicy,
    ) -> Self {
        Self {
            disk,
            path: path.to_owned(),
            bucket,
            summarize,
            policy,
            database: None,
            follows_copy: false,
            has_foreign_entries: false,
            phase: Phase::Start,
            outgrown_bytes: 0,
        }
    }

    /// Removes the index file `path`, if there is one, and its temporary file.
    ///
    /// # Errors
    /// A file exists but cannot be removed.
    pub fn remove(disk: &dyn Disk, path: &Path) -> vfs::Result<()> {
        [path, &temporary(path)].into_iter().try_for_each(|path| remove_if_there(disk, path))
    }

    /// As [`IndexWriter::remove`], but frees the space also while a writer has the files open. Returns whether there was any.
    pub fn discard(disk: &dyn Disk, path: &Path) -> bool {
        let discard = |path: &Path| {
            let file = disk.open(path, OpenMode::ReadWrite)?;
            disk.remove_file(path)?;
            file.set_len(0)
        };
        discard(path).is_ok() | discard(&temporary(path)).is_ok()
    }

    /// Does a part of what is due. `root` is the newest state of the database.
    ///
    /// # Errors
    /// [`Error::Corrupt`], which sets [`Root::corruption`], and [`Error::Disk`]. The next step starts over from the file.
    pub fn step(&mut self, root: &Root) -> Result<IndexStep> {
        self.follows_copy = false;
        self.advance(root)
    }

    /// As [`IndexWriter::step`], with its errors, for the newest state of a `copy` that is to replace the database. Its leaves are
    /// summarized while they are still cached. The index file fits both files until the next call of [`IndexWriter::step`].
    pub fn step_copy(&mut self, copy: &Root) -> Result<IndexStep> {
        if copy.size_bytes() < self.policy.database_bytes_min {
            return Ok(IndexStep::Idle);
        }
        self.follows_copy = true;
        self.advance(copy)
    }

    fn advance(&mut self, root: &Root) -> Result<IndexStep> {
        let pages = &root.state().pages;
        let (Some(table), Some(bucket)) = (&pages.checksums, root.bucket(self.bucket)) else {
            return Ok(IndexStep::Idle);
        };
        let previous = self.database.replace(pages.corruption.clone());
        let is_replaced = previous.is_some_and(|previous| !Arc::ptr_eq(&previous, &pages.corruption));
        if is_replaced && !matches!(self.phase, Phase::Removed) {
            (self.phase, self.has_foreign_entries) = (Phase::Start, true);
        }
        let is_wanted = root.size_bytes() >= self.policy.database_bytes_min && self.has_room()?;
        self.phase = match std::mem::replace(&mut self.phase, Phase::Start) {
            Phase::Removed if is_wanted => {
                Phase::Waiting(Log::create(&*self.disk, &self.path)?, Checksums::default())
            }
            Phase::Removed => Phase::Removed,
            _ if !is_wanted => Self::remove(&*self.disk, &self.path).map(|()| Phase::Removed)?,
            // After a defragmentation deleted keys should be gone from the disk.
            Phase::Waiting(log, _) if self.has_foreign_entries && !self.follows_copy => {
                self.begin_pruning(log)?
            }
            Phase::Start => self.open()?,
            Phase::Loading(log, matching) => self.load(log, matching, table)?,
            Phase::Waiting(log, last) if !self.is_behind(root, table, &last) => {
                self.phase = Phase::Waiting(log, last);
                return Ok(IndexStep::Idle);
            }
            Phase::Waiting(log, _) => Phase::Summarizing(
                log,
                Pass { began_with: table.without_records(), next: Vec::new(), leaves: 0 },
            ),
            Phase::Summarizing(log, pass) => self.summarize(log, pass, bucket, table)?,
            Phase::Pruning { new, old, offset } => self.prune(new, old, offset, table)?,
        };
        Ok(if is_wanted { IndexStep::Busy } else { IndexStep::Idle })
    }

    fn has_room(&mut self) -> Result<bool> {
        let free = self.disk.free_bytes(self.path.parent().unwrap_or(&self.path))?;
        let len = match &self.phase {
            // Removing the file must not make the room for the next attempt.
            Phase::Removed => return Ok(free >= 2 * (self.policy.free_bytes_min + self.outgrown_bytes)),
            Phase::Start => 0,
            Phase::Loading(log, _) | Phase::Waiting(log, _) | Phase::Summarizing(log, _) => log.end,
            Phase::Pruning { new, old, .. } => new.end + old.len()?,
        };
        let was_discarded = len > 0 && !self.disk.exists(&self.path)?;
        let has_room = free >= self.policy.free_bytes_min && !was_discarded;
        if !has_room {
            self.outgrown_bytes = len;
        }
        Ok(has_room)
    }

    fn is_behind(&self, root: &Root, table: &Checksums, last: &Checksums) -> bool {
        let changed = table.pages_changed_since(last) * u64::from(root.page_size());
        changed >= self.policy.lag_bytes_min.max(root.size_bytes() / LAG_DIVISOR).max(1)
            || last.blocks().is_empty()
    }

    fn open(&self) -> Result<Phase> {
        remove_if_there(&*self.disk, &temporary(&self.path))?;
        Ok(match self.disk.open(&self.path, OpenMode::ReadWrite) {
            Ok(file) if has_header(&*file) => Phase::Loading(Log::new(file), 0),
            _ => Phase::Waiting(Log::create(&*self.disk, &self.path)?, Checksums::default()),
        })
    }

    fn load(&self, mut log: Log, mut matching: u64, table: &Checksums) -> Result<Phase> {
        let until = log.end + self.policy.step_bytes;
        while log.end <= until {
            let Some(block) = read_block(&*log.file, log.end) else {
                log.file.set_len(log.end)?;
                // An entry that does not match may have a deleted key that a defragmentation was to remove from the disk.
                if log.entries > matching && !self.follows_copy {
                    return self.begin_pruning(log);
                }
                return Ok(Phase::Waiting(log, Checksums::default()));
            };
            for (_, entry) in Entry::all(&block) {
                log.entries += 1;
                if entry.matches(table) {
                    log.cover(entry.page, table);
                    matching += 1;
                }
            }
            log.end = after(log.end, &block);
        }
        Ok(Phase::Loading(log, matching))
    }

    fn summarize(
        &self,
        mut log: Log,
        mut pass: Pass,
        bucket: Bucket<'_>,
        table: &Checksums,
    ) -> Result<Phase> {
        let pages = bucket.pages();
        let (height, last_leaf) = right_edge(bucket)?;
        if height == 0 {
            return Ok(Phase::Waiting(log, pass.began_with));
        }
        let mut read = 0;
        'pass: loop {
            let (branch, following) = lowest_branch(bucket, height, &pass.next)?;
            read += branch.bytes().len() as u64;
            for element in branch.search_child(&pass.next)?..branch.count() {
                let id = branch.child(element)?;
                // Skip the last leaf, because every commit rewrites it.
                if id == last_leaf {
                    break 'pass;
                }
                if !log.covers(id, table) {
                    let leaf = pages.node(id)?;
                    self.append(&mut log, &leaf, table)?;
                    read += leaf.bytes().len() as u64;
                }
                pass.leaves += 1;
                let is_last = element + 1 == branch.count();
                if read > self.policy.step_bytes || is_last {
                    let next = if is_last { &following } else { branch.key(element + 1)? };
                    if next <= &pass.next[..] {
                        return Err(branch.corrupt("its separators are out of order"));
                    }
                    pass.next = next.to_vec();
                }
                if read > self.policy.step_bytes {
                    return Ok(Phase::Summarizing(log, pass));
                }
            }
        }
        log.flush()?;
        if log.entries <= 2 * pass.leaves || self.follows_copy {
            return Ok(Phase::Waiting(log, pass.began_with));
        }
        self.begin_pruning(log)
    }

    fn begin_pruning(&self, log: Log) -> Result<Phase> {
        let new = Log::create(&*self.disk, &temporary(&self.path))?;
        Ok(Phase::Pruning { new, old: log.file, offset: HEADER.len() as u64 })
    }

    fn append(&self, log: &mut Log, leaf: &NodePage<'_>, table: &Checksums) -> Result<()> {
        let checksum_of = |element| table.records.get(leaf.id(), element);
        let records =
            summarize_leaf(leaf, self.summarize, self.policy.saving_min, checksum_of).unwrap_or_default();
        // Last, so that it covers what was read.
        leaf.verify()?;
        let (page, page_count) = (leaf.id(), u32::try_from(leaf.page_count()).unwrap_or(0));
        let fingerprint = fingerprint(table, page, page_count).ok_or_else(|| leaf.corrupt("partly free"))?;
        log.append(Entry { page, page_count, fingerprint, records: &records }, table)
    }

    fn prune(
        &mut self,
        mut new: Log,
        old: Arc<dyn File>,
        mut offset: u64,
        table: &Checksums,
    ) -> Result<Phase> {
        let until = offset + self.policy.step_bytes;
        while offset <= until {
            let Some(block) = read_block(&*old, offset) else {
                new.flush()?;
                self.disk.rename(&temporary(&self.path), &self.path)?;
                self.has_foreign_entries = false;
                return Ok(Phase::Waiting(new, Checksums::default()));
            };
            for (_, entry) in Entry::all(&block) {
                if entry.matches(table) && !new.covers(entry.page, table) {
                    new.append(entry, table)?;
                }
            }
            offset = after(offset, &block);
        }
        Ok(Phase::Pruning { new, old, offset })
    }
}

/// The number of branch levels, and the last leaf.
fn right_edge(bucket: Bucket<'_>) -> Result<(usize, PageId)> {
    let mut page = bucket.root_page()?;
    for height in 0..MAX_DEPTH {
        if page.kind() == Kind::Leaf {
            return Ok((height, page.id()));
        }
        page.verify()?;
        page = bucket.pages().node(page.child(page.count().saturating_sub(1))?)?;
    }
    Err(page.corrupt(format!("deeper than {MAX_DEPTH} pages")))
}

/// The lowest branch on the way to `key`, and the separator that follows it; empty after the last.
fn lowest_branch<'a>(bucket: Bucket<'a>, height: usize, key: &[u8]) -> Result<(NodePage<'a>, Vec<u8>)> {
    let (mut page, mut following) = (bucket.root_page()?, Vec::new());
    for _ in 1..height {
        page.verify()?;
        let element = page.search_child(key)?;
        if element + 1 < page.count() {
            following = page.key(element + 1)?.to_vec();
        }
        let child = page.child(element)?;
        bucket.pages().will_need(child, 1);
        page = bucket.pages().node(child)?;
    }
    page.verify()?;
    if page.count() == 0 { Err(page.corrupt("no elements")) } else { Ok((page, following)) }
}

fn temporary(path: &Path) -> PathBuf {
    path.with_added_extension("tmp")
}

fn remove_if_there(disk: &dyn Disk, path: &Path) -> vfs::Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
