//! The transfer of a database between oxetcd members.

use crate::common::{Machine, config};
use node::{HeldChunks, ReceiveError, SnapshotReceiver, SnapshotSender, verify_database};
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use types::LogIndex;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, Job, drive};
use wal::snap;

const DIR: &str = "/";

/// Half of its file is free.
fn sender() -> Machine {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    let revisions = (0..80).map(|number| machine.put(&format!("key-{}", number % 40), &"v".repeat(12_000)));
    let last = revisions.last().unwrap();
    machine.compact(last);
    // Replaced pages become free with later commits.
    for _ in 0..3 {
        machine.put("small", "v");
        machine.after_commit_interval();
    }
    machine
}

fn stream(machine: &Machine, held: HeldChunks) -> Vec<u8> {
    SnapshotSender::new(&machine.member.applier().file().root, 32 << 10, held)
        .flat_map(Result::unwrap)
        .collect()
}

fn index(machine: &Machine) -> LogIndex {
    machine.member.applier().durable_index()
}

/// Returns the bytes sent.
fn transfer(machine: &Machine, disk: &MemDisk) -> Result<usize, ReceiveError> {
    let (stream, index) = (stream(machine, SnapshotReceiver::held(disk, Path::new(DIR))), index(machine));
    let mut receiver = SnapshotReceiver::open(Arc::new(disk.clone()), Path::new(DIR))?;
    stream.chunks(30_011).try_for_each(|bytes| receiver.write(bytes))?;
    receiver.verify(index, None)?;
    drive(disk, Job::new(async move |cx| receiver.finish(&cx, index).await))?;
    assert_received(disk, index);
    Ok(stream.len())
}

fn assert_received(disk: &MemDisk, index: LogIndex) {
    let verified =
        verify_database(disk, &Path::new(DIR).join(snap::database_name(index)), &mut |_, _| {}).unwrap();
    assert!(verified.has_checksums && verified.consistent_index == index);
}

#[test]
fn free_pages_are_not_sent() {
    let (machine, disk) = (sender(), MemDisk::new());
    let file = machine.member.applier().file();
    assert!(file.in_use_bytes < file.size_bytes() * 2 / 3);
    assert!(transfer(&machine, &disk).unwrap() as u64 <= file.in_use_bytes + file.in_use_bytes / 100);
    assert_eq!(
        disk.files(),
        [(Path::new(DIR).join(snap::database_name(index(&machine))), file.size_bytes())]
    );
}

#[test]
fn after_a_crash_at_any_step_the_transfer_continues_with_a_newer_image() {
    let (mut machine, disk) = (sender(), MemDisk::new());
    disk.record_images();
    let (whole, first) = (transfer(&machine, &disk).unwrap(), index(&machine));
    machine.put("key-3", "newer");
    machine.after_commit_interval();
    let mut least = whole;
    for image in disk.take_images() {
        least = least.min(transfer(&machine, &image.disk.kill()).unwrap());

        let damage = Damage::ALL[image.op as usize % Damage::ALL.len()];
        let crashed = image.disk.crash(damage, &mut Prng::new(image.op));
        if crashed.exists(&Path::new(DIR).join(snap::database_name(first))).unwrap() {
            assert_received(&crashed, first);
        }
        // Lost pages cost one attempt.
        transfer(&machine, &crashed).or_else(|_| transfer(&machine, &crashed)).unwrap();
    }
    assert!(least < whole / 4, "{least} of {whole}");
}

#[test]
fn chunks_of_another_member_or_of_a_larger_file_are_replaced() {
    let (large, disk) = (sender(), MemDisk::new());
    let mut small = Machine::boot(MemDisk::new(), config()).unwrap();
    small.put("other", &"o".repeat(100_000));
    small.after_commit_interval();
    for (aborted, complete) in [(&large, &small), (&small, &large)] {
        let bytes = stream(aborted, HeldChunks::default());
        SnapshotReceiver::open(Arc::new(disk.clone()), Path::new(DIR))
            .unwrap()
            .write(&bytes[..bytes.len() - 1])
            .unwrap();
        transfer(complete, &disk).unwrap();
    }
}

#[test]
fn a_failed_transfer_leaves_no_file() {
    let (machine, disk) = (sender(), MemDisk::new());
    disk.set_capacity(Some(100_000));
    assert!(
        matches!(transfer(&machine, &disk), Err(ReceiveError::Disk(error)) if error.kind == vfs::ErrorKind::NoSpace)
    );
    assert_eq!(disk.files(), []);

    disk.set_capacity(None);
    let sound = stream(&machine, HeldChunks::default());
    for at in [0, 17, sound.windows(4).position(|bytes| bytes == b"vvvv").unwrap(), sound.len() - 17] {
        let mut bytes = sound.clone();
        bytes[at] ^= 0x40;
        let mut receiver = SnapshotReceiver::open(Arc::new(disk.clone()), Path::new(DIR)).unwrap();
        assert!(
            receiver.write(&bytes).and_then(|()| receiver.verify(index(&machine), None)).is_err(),
            "byte {at}"
        );
        assert_eq!(disk.files(), []);
    }
}

#[test]
fn an_aborted_transfer_is_kept_only_while_the_disk_has_room() {
    let bytes = stream(&sender(), HeldChunks::default());
    for (capacity, files) in [(None, 2), (Some(10 << 20), 0)] {
        let disk = MemDisk::new();
        disk.set_capacity(capacity);
        SnapshotReceiver::open(Arc::new(disk.clone()), Path::new(DIR))
            .unwrap()
            .write(&bytes[..bytes.len() / 2])
            .unwrap();
        assert_eq!(disk.files().len(), files);
    }
}
