//! What an operator does to the files of a member.

use crate::common::{Machine, boot_job, config};
use node::start::Directory;
use node::{BootConfig, BootError, Booted, Repair, RepairStep, RestoreConfig};
use std::path::Path;
use std::sync::Arc;
use stdx::Instant;
use vfs::mem::MemDisk;
use vfs::{Disk, Job, OpenMode, drive};

pub const DB: &str = "/data/member/snap/db";
pub const SNAP: &str = "/data/member/snap";
pub const WAL: &str = "/data/member/wal";

pub fn write(disk: &MemDisk, path: &Path, bytes: &[u8]) {
    disk.create_dir_all(path.parent().unwrap(), 0o700).unwrap();
    disk.open(path, OpenMode::Truncate { mode: 0o600 }).unwrap().write_at(0, bytes).unwrap();
    disk.settle();
}

/// Copies the files below `dir`.
pub fn copy(from: &MemDisk, dir: &str, to: &MemDisk) {
    for (path, _) in from.files().iter().filter(|(path, _)| path.starts_with(dir)) {
        write(to, path, &from.content(path).unwrap());
    }
}

pub fn clone(disk: &MemDisk) -> MemDisk {
    let clone = MemDisk::new();
    copy(disk, "/", &clone);
    clone
}

pub fn has_temporary(disk: &MemDisk) -> bool {
    disk.list(Path::new(SNAP)).unwrap().iter().any(|name| name.contains("tmp"))
}

/// Puts the keys `k<n>`, and commits each.
pub fn put(machine: &mut Machine, numbers: std::ops::Range<usize>) {
    for number in numbers {
        machine.put(&format!("k{number}"), &value(number));
        machine.after_commit_interval();
    }
}

pub fn value(number: usize) -> String {
    format!("<{number:03}>").repeat(60)
}

/// The number of keys from `k0` on that have their value.
pub fn count(machine: &Machine) -> usize {
    (0..).take_while(|number| machine.get(&format!("k{number}")) == Some(value(*number))).count()
}

pub fn boot(disk: &MemDisk, config: BootConfig) -> Result<Booted, BootError> {
    let shared = Arc::new(disk.clone());
    drive(disk, boot_job(shared, config))
}

/// The error of a boot, which must change nothing.
#[track_caller]
pub fn rejection(disk: &MemDisk, config: BootConfig) -> BootError {
    let before = disk.digest();
    let error = boot(disk, config).err().expect("it is rejected");
    assert_eq!(disk.digest(), before, "{error}");
    error
}

/// Restores the database `image` to `/data`, with the identity of [`config`].
pub fn restore(disk: &MemDisk, image: &[u8], wal_dir: Option<&str>) {
    write(disk, Path::new("/backup.db"), image);
    let BootConfig { data_dir, name, initial_cluster, token, segment_size_bytes, .. } = config();
    if disk.exists(&data_dir).unwrap() {
        disk.remove_dir_all(&data_dir).unwrap();
    }
    let config = RestoreConfig {
        snapshot: "/backup.db".into(),
        data_dir,
        wal_dir: wal_dir.map(Into::into),
        name,
        initial_cluster,
        token,
        checks_digest: false,
        revisions_added: 0,
        segment_size_bytes,
    };
    let shared = Arc::new(disk.clone());
    drive(disk, Job::new(async move |cx| node::restore_snapshot(&cx, shared, config, |_| {}).await)).unwrap();
}

/// A database with the first `keys` keys.
pub fn image(keys: usize) -> Vec<u8> {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    put(&mut machine, 0..keys);
    machine.stop().content(Path::new(DB)).unwrap()
}

/// Changes the database by `change`, which gets the offset of each copy of the value of key `number`.
pub fn corrupt(disk: &MemDisk, number: usize, change: impl Fn(&mut [u8], usize)) {
    let (original, value) = (disk.content(Path::new(DB)).unwrap(), value(number));
    let mut bytes = original.clone();
    let copies = original.windows(value.len()).enumerate().filter(|(_, window)| *window == value.as_bytes());
    copies.for_each(|(at, _)| change(&mut bytes, at));
    write(disk, Path::new(DB), &bytes);
}

pub fn open_repair(disk: &MemDisk, config: BootConfig) -> Result<Box<Repair>, BootError> {
    let cause = rejection(disk, config.clone());
    assert!(Directory::after(&cause) == Directory::BackendLost, "{cause}");
    let shared = Arc::new(disk.clone());
    drive(disk, Job::new(async move |cx| Repair::open(&cx, shared, config, &cause).await)).map(Box::new)
}

pub fn step(
    disk: &MemDisk,
    mut repair: Box<Repair>,
    now: u64,
) -> (Result<RepairStep, BootError>, Box<Repair>) {
    drive(
        disk,
        Job::new(async move |cx| {
            (repair.step(&cx, node::Input::Wake, Instant::from_nanos(now)).await, repair)
        }),
    )
}
