//! A member restarts without a reboot after an fsync has failed, so the page cache shows more than the disk has.

use crate::common::{Machine, boot_job, config};
use crate::recovery::files::{DB, SNAP, WAL, boot, clone, copy, count, put, write};
use node::{BootConfig, BootError};
use proto::raftpb::{Entry, HardState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stdx::prng::Prng;
use types::LogIndex;
use vfs::mem::{Damage, MemDisk};
use vfs::{Cx, Disk, ErrorKind, Job, OpenMode, Step, drive};
use wal::{Wal, snap};

/// A stopped member with 3 keys, and the same with 6 keys and a snapshot of its last entry.
fn earlier_and_later() -> (MemDisk, MemDisk) {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    put(&mut machine, 0..3);
    let earlier = machine.stop();
    let mut machine = Machine::boot(clone(&earlier), BootConfig { snapshot_count: 0, ..config() }).unwrap();
    put(&mut machine, 3..6);
    (earlier, machine.stop())
}

fn newest_snap_file(disk: &MemDisk) -> PathBuf {
    let names = disk.list(Path::new(SNAP)).unwrap();
    Path::new(SNAP).join(names.iter().rfind(|name| snap::SnapshotName::parse(name).is_some()).unwrap())
}

fn lose_power(disk: &MemDisk) -> MemDisk {
    disk.crash(Damage::LoseAll, &mut Prng::new(0))
}

/// Opens the WAL, whose next write will succeed and whose next fsync will fail.
async fn failing_wal(cx: &Cx, disk: MemDisk) -> Wal {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let opened = Wal::open(cx, &shared, Path::new(WAL), &Default::default(), Default::default()).await;
    disk.fail_at(disk.op_count() + 2, ErrorKind::Other);
    opened.unwrap().0
}

#[test]
fn a_received_database_is_installed_only_once_its_wal_record_is_durable() {
    let (disk, later) = earlier_and_later();
    let newest = |disk: &MemDisk| wal::newest_snapshot(Default::default(), disk, Path::new(WAL)).unwrap();
    let (record, file, old) = (newest(&later), newest_snap_file(&later), disk.content(Path::new(DB)));
    let received = Path::new(SNAP).join(snap::database_name(LogIndex(record.index)));
    write(&disk, &received, &later.content(Path::new(DB)).unwrap());
    write(&disk, &file, &later.content(&file).unwrap());
    let (state, shared) = (HardState { term: record.term, vote: 0, commit: record.index }, disk.clone());
    let job = Job::new(async move |cx| {
        failing_wal(&cx, shared).await.save_snapshot(&cx, Some(&state), &record).await
    });
    drive(&disk, job).unwrap_err();

    disk.record_images();
    boot(&disk, config()).unwrap();
    for image in disk.take_images() {
        let left = lose_power(&image.disk);
        assert!(
            newest(&left).index == state.commit || left.content(Path::new(DB)) == old,
            "operation {}",
            image.op
        );
    }
    assert_eq!(count(&Machine::boot(lose_power(&disk), config()).unwrap()), 6);
}

#[test]
fn a_member_does_not_run_with_entries_that_were_evicted_during_its_boot() {
    let (disk, _) = earlier_and_later();
    let shared = disk.clone();
    let job = Job::new(async move |cx| {
        let mut wal = failing_wal(&cx, shared).await;
        wal.save(&cx, None, &[Entry { term: 2, index: wal.last_index().0 + 1, ..Entry::default() }]).await
    });
    drive(&disk, job).unwrap_err();

    let shared = Arc::new(disk.clone());
    let mut job = boot_job(shared, config());
    let Step::Perform(lock_of_backend) = job.step(Ok(())) else { panic!("it opens the backend") };
    lock_of_backend.perform(&disk).unwrap();
    disk.evict_unwritten_data();
    assert!(matches!(drive(&disk, job), Err(BootError::Disk(error)) if error.operation == "verify"));
    assert_eq!(count(&Machine::boot(disk, config()).unwrap()), 3);
}

#[test]
fn a_snap_file_that_boot_records_in_the_wal_is_durable() {
    let (disk, later) = earlier_and_later();
    copy(&later, SNAP, &disk);
    let path = newest_snap_file(&later);
    write(&disk, &path, b"");
    let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
    file.write_at(0, &later.content(&path).unwrap()).unwrap();
    disk.fail_at(disk.op_count() + 1, ErrorKind::Other);
    file.sync_data().unwrap_err();

    boot(&disk, BootConfig { forces_new_cluster: true, ..config() }).unwrap();
    snap::load(&lose_power(&disk), &path).unwrap();
}
