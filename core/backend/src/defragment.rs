//! The file made anew without its free pages, beside the commits (contract C6).
//!
//! No compaction runs meanwhile, so bucket `key` changes at its end only. It is copied from its beginning on, in steps, each
//! from the newest state of the file: commits go on between the steps and no old pages are kept for them. The step that
//! reaches the end copies the other buckets as well, and before the next commit the new file has taken the place of the
//! old one.

use crate::schema::Bucket;
use crate::{Error, Result};
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::{Cx, Disk};

/// The name of the new file until it is whole; etcd removes such left-overs at boot, and so do we.
const TEMPORARY_NAME: &str = "db.tmp.defragment";
/// How full its pages are, in percent: revisions come behind them, hardly between them.
const FILL_PERCENT: u32 = 100;
/// So large a part of the new file must be free beside it.
const SPARE_PART: u64 = 4;

/// How a defragmentation is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Defragmentation {
    /// Bytes of records copied at least between two rests, above zero.
    pub step_bytes: usize,
}

impl Default for Defragmentation {
    /// Some milliseconds of an ordinary disk.
    fn default() -> Self {
        Self { step_bytes: 2 << 20 }
    }
}

/// Makes the file of `db` anew without its free pages, in one go: for tools, while no member runs. `report` is told of every
/// step.
///
/// # Errors
/// Those of the disk and the file, which is as it was, unless the last sync of the directory has failed: then a crash
/// may leave either file, both with the same records.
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
            match copy.step(cx, db, how.step_bytes).await? {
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

/// The new file in the making.
pub(crate) struct Copy {
    db: bolt::Db,
    /// The first key of bucket `key` that may not be copied yet.
    next: Vec<u8>,
}

/// Where a copy stands after a step.
pub(crate) enum Progress {
    /// There is more to copy.
    Part(Box<Copy>),
    /// The new file has taken the place of the old one.
    Replaced(Box<bolt::Db>),
}

/// How a step fails.
pub(crate) enum Trouble {
    /// The old file is as it was, and the new one gone.
    GivenUp(Error),
    /// Which of the two files a crash leaves is not known.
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
        check_space(&**disk, db)?;
        let copy = db.create_successor(cx, disk, &temporary_path(db.path())).await?;
        Ok(Self { db: copy, next: Vec::new() })
    }

    /// Copies the next `step_bytes` of `db`, which is the last step if that reaches the end. The caller makes no commit
    /// meanwhile.
    pub async fn step(
        mut self: Box<Self>,
        cx: &Cx,
        db: &bolt::Db,
        step_bytes: usize,
    ) -> Result<Progress, Trouble> {
        let root = db.root();
        let mut batch = bolt::Batch::new();
        let is_last = self.copy_records(&root, step_bytes, &mut batch)?;
        if is_last {
            copy_other_buckets(&root, &mut batch)?;
        }
        self.db.commit(cx, batch).await.map_err(Error::from)?;
        if !is_last {
            return Ok(Progress::Part(self));
        }
        // A finding in the old file must reach the member, and that file is the one to set aside.
        root.ensure_sound().map_err(Error::from)?;
        self.db.rename(cx, db.path()).await.map_err(Error::from)?;
        let synced = cx.sync_dir(parent(db.path())).await;
        synced.map_err(|error| Trouble::InDoubt(bolt::Error::from(error).into()))?;
        self.db.inherit_checksum_file(db);
        Ok(Progress::Replaced(Box::new(self.db)))
    }

    /// Adds the next records to `batch`; returns whether there are no more.
    fn copy_records(
        &mut self,
        root: &bolt::Root,
        step_bytes: usize,
        batch: &mut bolt::Batch,
    ) -> Result<bool> {
        let name = Bucket::Key.name();
        batch.ensure_bucket(name.as_bytes());
        batch.set_fill_percent(name.as_bytes(), FILL_PERCENT);
        let bucket = root.bucket(name.as_bytes()).ok_or(Error::MissingBucket(name))?;
        let mut cursor = bucket.cursor(&self.next);
        let mut pairs = Pairs::default();
        let mut bytes = 0;
        while let Some((key, value)) = cursor.next()? {
            if bytes >= step_bytes {
                self.next = key.to_vec();
                pairs.put_into(batch, name.as_bytes());
                return Ok(false);
            }
            bytes += key.len() + value.len();
            pairs.push(key, value);
        }
        pairs.put_into(batch, name.as_bytes());
        Ok(true)
    }
}

/// Adds all buckets but `key` to `batch`, whole.
fn copy_other_buckets(root: &bolt::Root, batch: &mut bolt::Batch) -> Result<()> {
    for name in root.bucket_names().filter(|name| *name != Bucket::Key.name().as_bytes()) {
        batch.ensure_bucket(name);
        batch.set_fill_percent(name, FILL_PERCENT);
        let mut pairs = Pairs::default();
        let mut cursor = root.bucket(name).expect("it was just named").cursor(&[]);
        while let Some((key, value)) = cursor.next()? {
            pairs.push(key, value);
        }
        pairs.put_into(batch, name);
    }
    Ok(())
}

/// Refuses a copy that could fill the disk: the log must go on.
fn check_space(disk: &dyn Disk, db: &bolt::Db) -> Result<()> {
    let stats = db.stats();
    let needed = (stats.high_water.0 - stats.free_pages) * u64::from(stats.page_size);
    let free = disk.free_bytes(parent(db.path())).map_err(bolt::Error::from)?;
    if free >= needed + needed / SPARE_PART {
        return Ok(());
    }
    let detail = format!("no space left on device: the new file needs {needed} bytes, and {free} are free");
    let error = vfs::Error::new("defragment", db.path(), vfs::ErrorKind::NoSpace, detail);
    Err(bolt::Error::from(error).into())
}

/// Removes the new file of a copy that was given up. What stays is removed at the next boot, or written over.
pub(crate) fn remove_temporary(disk: &dyn Disk, path: &Path) {
    let _unimportant = disk.remove_file(&temporary_path(path));
}

fn temporary_path(path: &Path) -> PathBuf {
    path.with_file_name(TEMPORARY_NAME)
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Copied pairs, in one piece of memory.
#[derive(Default)]
struct Pairs {
    bytes: Vec<u8>,
    /// Where each key and the value behind it end.
    ends: Vec<(usize, usize)>,
}

impl Pairs {
    fn push(&mut self, key: &[u8], value: &[u8]) {
        self.bytes.extend_from_slice(key);
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(value);
        self.ends.push((key_end, self.bytes.len()));
    }

    fn put_into(self, batch: &mut bolt::Batch, bucket: &[u8]) {
        let bytes = Bytes::from(self.bytes);
        let mut start = 0;
        for (key_end, value_end) in self.ends {
            batch.put(bucket, bytes.slice(start..key_end), bytes.slice(key_end..value_end));
            start = value_end;
        }
    }
}
