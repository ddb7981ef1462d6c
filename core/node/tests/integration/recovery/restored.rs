//! A restored directory is started with a WAL that is not its own.

use crate::common::{Machine, config};
use crate::recovery::files::{
    DB, SNAP, WAL, boot, clone, copy, corrupt, count, image, open_repair, put, rejection, restore, write,
};
use node::offline_check::{self, Verdict};
use node::start::Directory;
use node::{BootConfig, BootError};
use std::path::Path;
use vfs::Disk;
use vfs::mem::MemDisk;

fn with_wal(dir: &str) -> BootConfig {
    BootConfig { wal_dir: Some(dir.into()), ..config() }
}

/// A member with its WAL in `/wal` and 30 keys, which is restored to 5 keys with the WAL in `new_wal`.
fn restored(was_restored: bool, snapshot_count: u64, new_wal: Option<&str>) -> MemDisk {
    let disk = MemDisk::new();
    if was_restored {
        restore(&disk, &image(1), Some("/wal"));
    }
    let mut machine = Machine::boot(disk, BootConfig { snapshot_count, ..with_wal("/wal") }).unwrap();
    put(&mut machine, 0..30);
    let disk = machine.stop();
    restore(&disk, &image(5), new_wal);
    disk
}

/// Leaves the database as Go's `etcdutl` does.
fn remove_meta_digest(disk: &MemDisk) {
    let mut bytes = disk.content(Path::new(DB)).unwrap();
    [0x50, 0x1050].into_iter().for_each(|at| bytes[at..at + 16].fill(0));
    write(disk, Path::new(DB), &bytes);
}

#[track_caller]
fn check_rejected(disk: &MemDisk, config: &BootConfig) {
    for forces_new_cluster in [false, true] {
        let error = rejection(disk, BootConfig { forces_new_cluster, ..config.clone() });
        assert!(
            matches!(error, BootError::Refused { .. }) && error.to_string().contains("--wal-dir"),
            "{error}"
        );
        assert_eq!(Directory::after(&error), Directory::Rejected, "{error}");
    }
    let checks =
        offline_check::data_dir(disk, Path::new("/data"), config.wal_dir.as_deref(), &mut |_, _, _| {});
    assert!(
        checks.iter().any(|check| check.verdict == Verdict::Corrupt && check.detail.contains("--wal-dir")),
        "{checks:?}"
    );
}

#[test]
fn an_old_wal_is_rejected_and_the_restored_one_still_works() {
    for (was_restored, snapshot_count) in [(false, 10_000), (false, 7), (true, 10_000), (true, 7)] {
        for (new_wal, is_from_go) in
            [(None, false), (None, true), (Some("/new"), false), (Some("/new"), true)]
        {
            let disk = restored(was_restored, snapshot_count, new_wal);
            if is_from_go {
                remove_meta_digest(&disk);
            }
            check_rejected(&disk, &with_wal("/wal"));
            let config = BootConfig { wal_dir: new_wal.map(Into::into), ..config() };
            assert_eq!(count(&Machine::boot(disk, config).unwrap()), 5);
        }
    }
}

#[test]
fn an_old_wal_is_rejected_after_the_member_has_run_on_the_restored_one() {
    for (was_restored, snapshot_count, new_wal) in
        [(false, 10_000, Some("/new")), (false, 7, Some("/new")), (true, 10_000, None), (true, 7, None)]
    {
        let config = BootConfig { wal_dir: new_wal.map(Into::into), ..config() };
        let mut machine = Machine::boot(restored(was_restored, snapshot_count, new_wal), config).unwrap();
        machine.put("since", "v");
        check_rejected(&machine.stop(), &with_wal("/wal"));
    }
}

#[test]
fn a_restored_database_moved_next_to_an_old_wal_is_rejected() {
    for (moved, snapshot_count) in [(SNAP, 10_000), (DB, 10_000), (DB, 7)] {
        let mut machine = Machine::boot(MemDisk::new(), BootConfig { snapshot_count, ..config() }).unwrap();
        put(&mut machine, 0..30);
        let disk = machine.stop();
        copy(&restored(false, 10_000, None), moved, &disk);
        check_rejected(&disk, &config());
    }
}

#[test]
fn a_wal_that_is_only_elsewhere_is_not_lost() {
    check_rejected(&restored(false, 10_000, Some("/new")), &config());
    check_rejected(&restored(false, 10_000, None), &with_wal("/empty"));
    check_rejected(&Machine::boot(MemDisk::new(), config()).unwrap().stop(), &with_wal("/empty"));
}

#[test]
fn a_corrupt_restored_database_is_not_rebuilt_from_an_old_wal() {
    let disk = restored(false, 10_000, None);
    corrupt(&disk, 3, |bytes, at| bytes[at] ^= 1);
    let error = open_repair(&disk, with_wal("/wal")).err().unwrap();
    assert!(error.to_string().contains("not from that restore"), "{error}");
}

#[test]
fn a_crash_before_the_first_commit_and_a_moved_wal_are_no_mismatch() {
    for is_from_go in [false, true] {
        let disk = restored(false, 10_000, None);
        if is_from_go {
            remove_meta_digest(&disk);
        }
        // The WAL is copied to its own disk, and the old copy stays.
        for name in disk.list(Path::new(WAL)).unwrap() {
            write(&disk, &Path::new("/new").join(&name), &disk.content(&Path::new(WAL).join(&name)).unwrap());
        }
        boot(&clone(&disk), with_wal("/new")).unwrap();
        let mut machine = Machine::boot(disk, with_wal("/new")).unwrap();
        machine.is_writer_stalled = true;
        put(&mut machine, 5..8);
        assert_eq!(count(&Machine::boot(machine.disk.kill(), with_wal("/new")).unwrap()), 8);
    }
}

/// The term is not updated while the cluster version is below 3.5, as it is until all founders have started.
#[test]
fn a_stale_term_is_no_restore() {
    for snapshot_count in [10_000, 7] {
        let config = BootConfig { snapshot_count, ..config() };
        let mut machine = Machine::boot(MemDisk::new(), config.clone()).unwrap();
        put(&mut machine, 0..30);
        let disk = machine.stop();
        let mut bytes = disk.content(Path::new(DB)).unwrap();
        let terms: Vec<usize> =
            (0..bytes.len()).filter(|at| bytes[*at..].starts_with(b"term\0\0\0\0\0\0\0\x02")).collect();
        assert!(!terms.is_empty());
        terms.into_iter().for_each(|at| bytes[at + 11] = 1);
        write(&disk, Path::new(DB), &bytes);
        remove_meta_digest(&disk);
        assert_eq!(count(&Machine::boot(disk, config).unwrap()), 30);
    }
}
