//! Zeroed sectors in fsynced records are corruption, and the same sectors in an unfinished write are a torn tail.

use crate::common::*;
use proto::raftpb::Entry;
use std::ops::Range;
use vfs::mem::MemDisk;
use vfs::{Disk, ErrorKind, OpenMode};
use wal::{Error, Options, Replay, Scrub};

const ROOMY: Options = Options { segment_size_bytes: 1 << 20 };

fn written(disk: &MemDisk) -> usize {
    disk.content(&segment(disk, 0)).unwrap().iter().rposition(|byte| *byte != 0).unwrap() + 1
}

fn with_zeros(disk: &MemDisk, range: Range<usize>) -> MemDisk {
    let disk = disk.kill();
    let file = disk.open(&segment(&disk, 0), OpenMode::ReadWrite).unwrap();
    file.write_at(range.start as u64, &vec![0; range.len()]).unwrap();
    disk
}

fn read(disk: &MemDisk) -> wal::Result<Replay> {
    wal::read_only(disk, dir(), &Default::default())
}

/// Zeroes runs of sectors from the second one on, as long as they end before the offset `until`.
fn check_holes(disk: &MemDisk, until: usize) {
    let holes = [512, 1536, 4096]
        .map(|len| (512..until.saturating_sub(len)).step_by(512).map(move |at| at..at + len));
    assert!(holes[0].len() > 0);
    for hole in holes.into_iter().flatten() {
        let disk = with_zeros(disk, hole.clone());
        let (before, found) = (disk.digest(), read(&disk));
        assert!(matches!(found, Err(Error::Corrupt { .. })), "{hole:?}");
        assert_eq!(Log::open(&disk, ROOMY).err(), found.err());
        assert_eq!(disk.digest(), before, "nothing was changed");
    }
}

/// Entries of all lengths, so that sectors begin in every part of a frame.
fn batch(indexes: Range<u64>) -> Vec<Entry> {
    indexes.map(|index| entry(index, 1, &vec![7; index as usize * 8 % 700])).collect()
}

#[test]
fn a_hole_in_the_last_batch_is_corruption_once_its_fsync_has_returned() {
    for last_state in [None, Some(state(1, 1, 1))] {
        let mut log = Log::create(&new_disk(), ROOMY).unwrap();
        log.save(Some(state(1, 1, 0)), &batch(1..2)).unwrap();
        log.save(last_state, &batch(2..100)).unwrap();
        check_holes(&log.disk, written(&log.disk) - 32);
    }
}

#[test]
fn a_hole_before_a_later_batch_of_go_etcd_is_corruption() {
    for bytes in [
        &include_bytes!("../fixtures/etcd-3.5.wal")[..],
        include_bytes!("../fixtures/etcd-3.6.wal"),
        include_bytes!("../fixtures/etcd-3.7.wal"),
    ] {
        let disk = new_disk();
        drop(Log::create(&disk, ROOMY).unwrap());
        put_file(&disk, &segment(&disk, 0), bytes);
        check_holes(&disk, bytes.len() - 128);
    }
}

/// A WAL with entry 1, and the write of `batch` whose fsync has not returned.
fn with_unfinished(batch: &[Entry]) -> (MemDisk, usize) {
    let mut log = Log::create(&new_disk(), ROOMY).unwrap();
    log.save(Some(state(1, 1, 0)), &[entry(1, 1, &[7; 600])]).unwrap();
    let synced = written(&log.disk).next_multiple_of(8);
    (0..30).for_each(|_| log.save(Some(state(1, 1, 1)), &[]).unwrap());
    log.disk.fail_at(log.disk.op_count() + 2, ErrorKind::Other);
    assert!(log.save(Some(state(2, 1, 1)), batch).is_err());
    (log.disk.kill(), synced)
}

#[test]
fn any_sector_of_an_unfinished_write_may_be_missing_and_later_records_are_kept() {
    let (whole, synced) = with_unfinished(&batch(2..60));
    for at in (synced.next_multiple_of(512)..written(&whole) - 1024).step_by(512) {
        let disk = with_zeros(&whole, at..at + 512);
        let bytes = disk.content(&segment(&disk, 0)).unwrap();
        let replay = Log::open(&disk, ROOMY).unwrap().1;
        assert!(replay.entries.len() < 59, "{at}");
        assert!(disk.content(&replay.torn.unwrap().copy.unwrap()).unwrap() == bytes, "{at}");
    }
}

#[test]
fn wal_records_within_a_torn_value_prove_nothing() {
    let mut log = Log::create(&new_disk(), ROOMY).unwrap();
    (0..60).for_each(|_| log.save(Some(state(1, 1, 0)), &[entry(1, 1, b"x")]).unwrap());
    let records = &log.disk.content(&segment(&log.disk, 0)).unwrap()[..written(&log.disk)];
    for shift in 0..8 {
        let (whole, synced) = with_unfinished(&[entry(2, 1, &[&vec![7; shift], records].concat())]);
        for at in (synced.next_multiple_of(512)..written(&whole)).step_by(512) {
            read(&with_zeros(&whole, at..at + 512)).unwrap();
        }
    }
}

#[test]
fn one_failed_read_is_no_finding() {
    let mut log = Log::create(&new_disk(), ROOMY).unwrap();
    log.save(Some(state(1, 1, 0)), &batch(1..9)).unwrap();
    let (disk, synced) = (log.disk.clone(), log.wal().synced());
    let (from, until) = (types::LogIndex(1), types::LogIndex(8));
    for op in 1..8 {
        disk.fail_at(disk.op_count() + op, ErrorKind::Other);
        let read = log.read_back(wal::Wanted { from, until, bytes_max: u64::MAX, terms: vec![(1, 1)] }).err();
        let scrubbed =
            Scrub::new(&disk, dir(), Some(synced)).and_then(|mut it| it.step(&disk, u64::MAX)).err();
        for error in read.into_iter().chain(scrubbed) {
            assert!(matches!(&error, Error::Disk(error) if error.operation != "read"), "{error}");
        }
    }
}
