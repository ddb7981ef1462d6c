//! Opening a database file: a `db` of a stopped member or a saved snapshot.

use bolt::{Db, Root};
use cli::{Failure, Progress};
use os::RealDisk;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use vfs::{Disk, ErrorKind, Job, drive};

/// Pause between two looks at a lock.
const LOCK_PAUSE: Duration = Duration::from_millis(50);

/// Opens `path` for reading. Waits up to `lock_timeout` (zero: for ever) for a writer to let go of it.
pub(crate) fn open(path: &Path, lock_timeout: Duration) -> Result<Root, Failure> {
    let disk = RealDisk::new();
    check_exists(&disk, path)?;
    unlocked(path, lock_timeout, || Root::open_read_only(&disk, path))
        .inspect(|_| crate::warn_if_sealed(path))
}

/// Verifies the checksums of `root`, which was opened from `path`, if oxetcd wrote that file last.
pub(crate) fn verified(root: Root, path: &Path) -> bolt::Result<Root> {
    let checksums = node::checksums_path(path);
    Progress::during("verifying checksums", || root.verified(&RealDisk::new(), checksums.as_deref()))
}

/// Opens the file `path` of a stopped member for changes, which nobody else can open then. Verifies its checksums.
/// Waits as [`open`] does.
pub(crate) fn open_to_write(
    disk: &Arc<dyn Disk>,
    path: &Path,
    lock_timeout: Duration,
) -> Result<Db, Failure> {
    check_exists(&**disk, path)?;
    unlocked(path, lock_timeout, || {
        let (shared, path) = (disk.clone(), path.to_owned());
        let job = Job::new(|cx| async move {
            let (options, loader) = (bolt::Options::default(), &mut bolt::Sequential(&mut |_, _, _| {}));
            let mut db = match node::checksums_path(&path) {
                Some(checksums) => {
                    Db::open(&cx, &shared, &path, options.with_checksums(&checksums), loader).await?
                }
                None => Db::open(&cx, &shared, &path, options, loader).await?,
            };
            db.detach_checksum_file();
            Ok(db)
        });
        drive(&**disk, job)
    })
}

/// Keeps a member from starting on `path`, whatever its content; `None` if it cannot be opened. Waits as [`open`] does.
pub(crate) fn lock_shared(
    path: &Path,
    lock_timeout: Duration,
) -> Result<Option<Arc<dyn vfs::File>>, Failure> {
    node::unfinished::check_database(&RealDisk::new(), path).map_err(Failure::error)?;
    let Ok(file) = RealDisk::new().open(path, vfs::OpenMode::Read) else { return Ok(None) };
    unlocked(path, lock_timeout, || Ok(file.try_lock(vfs::LockKind::FlockShared)?))?;
    Ok(Some(file))
}

fn check_exists(disk: &dyn Disk, path: &Path) -> Result<(), Failure> {
    node::unfinished::check_database(disk, path).map_err(Failure::error)?;
    if disk.exists(path).map_err(Failure::error)? {
        return Ok(());
    }
    Err(Failure::error(format!("stat {}: no such file or directory", path.display())))
}

/// Calls `open` until nobody else has the file.
fn unlocked<T>(
    path: &Path,
    lock_timeout: Duration,
    mut open: impl FnMut() -> bolt::Result<T>,
) -> Result<T, Failure> {
    let start = Instant::now();
    loop {
        match open() {
            Ok(opened) => return Ok(opened),
            Err(bolt::Error::NotBolt { .. }) => return Err(Failure::error("invalid database")),
            Err(bolt::Error::Disk(error)) if error.kind == ErrorKind::Locked => {
                if !lock_timeout.is_zero() && start.elapsed() >= lock_timeout {
                    return Err(Failure::error(format!("{}: in use by another process", path.display())));
                }
                std::thread::sleep(LOCK_PAUSE);
            }
            Err(error) => return Err(Failure::error(error)),
        }
    }
}
