//! Online defragmentation: rewrites the file without its free pages, between commits (contract C6).
//!
//! No compaction runs meanwhile, so bucket `key` is append-only. Each step can therefore copy its next part from the newest state of the
//! file, and no old pages stay pinned. The last step also copies the other buckets, and replaces the old file before the next commit.

use crate::data::FileState;
use crate::schema::Bucket;
use crate::{Error, Result};
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::{Cx, Disk};

/// The name of the incomplete copy. Both Go etcd and oxetcd remove such a file at boot.
const TEMPORARY_NAME: &str = "db.tmp.defragment";
/// How full the copy's pages are, in percent. New revisions are appended, so pages need no spare room.
const FILL_PERCENT: u32 = 100;
/// What a leaf needs for a KV besides its key and value.
const ELEMENT_BYTES: usize = 16;

/// How a defragmentation is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Defragmentation {
    /// The minimum bytes of records that one step copies; above zero.
    pub step_bytes: usize,
}

impl Default for Defragmentation {
    /// A step that takes a few milliseconds on an ordinary disk.
    fn default() -> Self {
        Self { step_bytes: 2 << 20 }
    }
}

/// Defragments `db` without pauses, for offline tools. `report` is called between steps.
///
/// # Errors
/// A disk error or corruption. The file is unchanged, unless the final fsync of the directory failed: a crash may then leave either file,
/// and both have the same records.
pub async fn defragment(
    cx: &Cx,
    disk: &Arc<dyn Disk>,
    db: &mut bolt::Db,
    how: Defragmentation,
    mut report: impl FnMut() + Send,
) -> Result<()> {
    let copied: Result<bolt::Db, Trouble> = async {
        let mut copy = Box::new(Copy::begin(cx, disk, db).await?);
        loop {
            match copy.step(cx, db, how.step_bytes, None).await? {
                Progress::Part(next) => copy = next,
                Progress::Replaced(new) => return Ok(*new),
            }
            report();
            cx.yield_now().await;
        }
    }
    .await;
    match copied {
        Ok(new) => {
            *db = new;
            Ok(())
        }
        Err(Trouble::GivenUp(error)) => {
            remove_temporary(&**disk, db.path());
            Err(error)
        }
        Err(Trouble::InDoubt(error)) => Err(error),
    }
}

/// The new file while it is being written.
pub(crate) struct Copy {
    db: bolt::Db,
    /// The key of bucket `key` at which the next step starts.
    next: Vec<u8>,
}

/// The disk space that a copy leaves free.
#[derive(Clone, Copy)]
pub(crate) struct Spare<'a> {
    pub disk: &'a dyn Disk,
    pub bytes: u64,
}

/// The result of a step.
pub(crate) enum Progress {
    /// There is more to copy.
    Part(Box<Copy>),
    /// The new file has taken the place of the old one.
    Replaced(Box<bolt::Db>),
}

/// How a step fails.
pub(crate) enum Trouble {
    /// The old file is unchanged. The caller removes the copy.
    GivenUp(Error),
    /// The directory's fsync failed, so a crash may leave either file.
    InDoubt(Error),
}

impl From<Error> for Trouble {
    fn from(error: Error) -> Self {
        Self::GivenUp(error)
    }
}

impl Copy {
    /// An empty copy of `db`.
    pub async fn begin(cx: &Cx, disk: &Arc<dyn Disk>, db: &bolt::Db) -> Result<Self> {
        let copy = db.create_successor(cx, disk, &temporary_path(db.path())).await?;
        Ok(Self { db: copy, next: Vec::new() })
    }

    /// What is copied so far.
    pub fn root(&self) -> bolt::Root {
        self.db.root()
    }

    /// Copies the next `step_bytes` of `db`, which is the last step if that reaches the end. The caller makes no commit
    /// meanwhile. A running member passes its `spare` disk space; a tool may fill the disk.
    pub async fn step(
        mut self: Box<Self>,
        cx: &Cx,
        db: &bolt::Db,
        step_bytes: usize,
        spare: Option<Spare<'_>>,
    ) -> Result<Progress, Trouble> {
        let root = db.root();
        let mut batch = bolt::Batch::new();
        let (mut bytes, is_last) = self.copy_records(&root, step_bytes, &mut batch)?;
        if is_last {
            bytes += copy_other_buckets(&root, &mut batch)?;
        }
        if let Some(spare) = spare {
            self.check_room(db, bytes as u64, spare)?;
        }
        if !is_last {
            // No fsync is needed, because a crash discards the copy. Two fsyncs per step would make a slow disk ten times as slow as with
            // Go etcd.
            self.db.commit_unsynced(cx, batch).await.map_err(Error::from)?;
            return Ok(Progress::Part(self));
        }
        // This commit is never empty, so it fsyncs: it creates the other buckets, or holds the record at which the previous step ended.
        let before = self.db.root().txid();
        let durable = self.db.commit(cx, batch).await.map_err(Error::from)?.txid();
        assert!(durable > before, "the last step fsyncs the copy");
        // Do not replace a file that was marked corrupt meanwhile: the member must see the mark, and set that file aside.
        root.ensure_sound().map_err(Error::from)?;
        self.db.rename(cx, db.path()).await.map_err(Error::from)?;
        let synced = cx.sync_dir(parent(db.path())).await;
        synced.map_err(|error| Trouble::InDoubt(bolt::Error::from(error).into()))?;
        self.db.inherit_checksum_file(db);
        Ok(Progress::Replaced(Box::new(self.db)))
    }

    /// Gives up before a step of `bytes` fills the disk, because a failed write of the WAL would stop the member.
    fn check_room(&self, db: &bolt::Db, bytes: u64, spare: Spare<'_>) -> Result<()> {
        // Pages are at least two thirds full.
        let wanted = bytes + bytes / 2 + spare.bytes;
        let free = spare.disk.make_room(parent(db.path()), wanted).map_err(bolt::Error::from)?;
        if free >= wanted {
            return Ok(());
        }
        let needed = FileState::of(db).in_use_bytes.max(self.db.root().size_bytes() + wanted);
        let free = free + self.db.root().size_bytes();
        let detail = format!(
            "no space left on device: the new file needs up to {needed} bytes, and {free} are free; free disk space, or delete keys and compact"
        );
        Err(bolt::Error::from(vfs::Error::new("defragment", db.path(), vfs::ErrorKind::NoSpace, detail))
            .into())
    }

    /// Adds the next records to `batch`; returns their bytes, and whether there are no more.
    fn copy_records(
        &mut self,
        root: &bolt::Root,
        step_bytes: usize,
        batch: &mut bolt::Batch,
    ) -> Result<(usize, bool)> {
        let name = Bucket::Key.name();
        batch.ensure_bucket(name.as_bytes());
        batch.set_fill_percent(name.as_bytes(), FILL_PERCENT);
        batch.keep_long_leaves(name.as_bytes());
        let bucket = root.bucket(name.as_bytes()).ok_or(Error::MissingBucket(name))?;
        let mut cursor = bucket.cursor(&self.next);
        let mut pairs = Pairs::default();
        let mut bytes = 0;
        while let Some((key, value)) = cursor.next()? {
            if bytes >= step_bytes {
                self.next = key.to_vec();
                return Ok((pairs.put_into(batch, name.as_bytes()), false));
            }
            bytes += key.len() + value.len();
            pairs.push(key, value);
        }
        Ok((pairs.put_into(batch, name.as_bytes()), true))
    }
}

/// Adds all buckets but `key` to `batch`, whole; returns their bytes.
fn copy_other_buckets(root: &bolt::Root, batch: &mut bolt::Batch) -> Result<usize> {
    let mut bytes = 0;
    for name in root.bucket_names().filter(|name| *name != Bucket::Key.name().as_bytes()) {
        batch.ensure_bucket(name);
        batch.set_fill_percent(name, FILL_PERCENT);
        let mut pairs = Pairs::default();
        let mut cursor = root.bucket(name).expect("it was just named").cursor(&[]);
        while let Some((key, value)) = cursor.next()? {
            pairs.push(key, value);
        }
        bytes += pairs.put_into(batch, name);
    }
    Ok(bytes)
}

/// Removes an abandoned copy. If that fails, the next boot removes it or the next defragmentation overwrites it.
pub(crate) fn remove_temporary(disk: &dyn Disk, path: &Path) {
    let _unimportant = disk.remove_file(&temporary_path(path));
}

fn temporary_path(path: &Path) -> PathBuf {
    path.with_file_name(TEMPORARY_NAME)
}

pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Copied KVs, in one piece of memory.
#[derive(Default)]
struct Pairs {
    bytes: Vec<u8>,
    /// Where each key and the value after it end.
    ends: Vec<(usize, usize)>,
}

impl Pairs {
    fn push(&mut self, key: &[u8], value: &[u8]) {
        self.bytes.extend_from_slice(key);
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(value);
        self.ends.push((key_end, self.bytes.len()));
    }

    /// Returns the bytes that they take in leaves.
    fn put_into(self, batch: &mut bolt::Batch, bucket: &[u8]) -> usize {
        let len = self.bytes.len() + self.ends.len() * ELEMENT_BYTES;
        let bytes = Bytes::from(self.bytes);
        let mut start = 0;
        for (key_end, value_end) in self.ends {
            batch.put(bucket, bytes.slice(start..key_end), bytes.slice(key_end..value_end));
            start = value_end;
        }
        len
    }
}
