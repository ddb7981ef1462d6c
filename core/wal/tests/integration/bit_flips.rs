//! No flipped bit changes what a WAL holds without an error, and neither torn writes nor a live writer raise one.

use crate::common::*;
use proto::raftpb::Entry;
use std::path::Path;
use types::LogIndex;
use vfs::mem::MemDisk;
use vfs::{Disk, OpenMode};
use wal::{Error, Options, Replay, Scrub};

const VOTE: u64 = 0x8e9e_05c5_2164_694d;
const ROOMY: Options = Options { segment_size_bytes: 4096 };

fn flip(disk: &MemDisk, path: &Path, bit: usize) {
    let (file, mut byte) = (disk.open(path, OpenMode::ReadWrite).unwrap(), [0]);
    file.read_at(bit as u64 / 8, &mut byte).unwrap();
    file.write_at(bit as u64 / 8, &[byte[0] ^ 1 << (bit % 8)]).unwrap();
}

fn read(disk: &MemDisk) -> wal::Result<Replay> {
    wal::read_only(disk, dir(), &Default::default()).map(|replay| Replay { torn: None, ..replay })
}

fn written(disk: &MemDisk) -> usize {
    let bytes = disk.content(&segment(disk, 0)).unwrap();
    (bytes.iter().rposition(|byte| *byte != 0).unwrap() + 1).next_multiple_of(8)
}

fn finish(disk: &MemDisk, mut scrub: Scrub) -> wal::Result<()> {
    while !scrub.is_done() {
        scrub.step(disk, 700)?;
    }
    Ok(())
}

/// Flips each bit from byte `from` on. What stops a boot must be found by the scrub too.
fn check_every_bit(log: &mut Log, from: usize) {
    log.sync().unwrap();
    let (disk, synced) = (log.disk.clone(), log.wal().synced());
    let (path, end) = (segment(&disk, 0), written(&disk));
    let content = || Ok((read(&disk)?, wal::valid_snapshots(&disk, dir())?));
    let sound = content().unwrap();
    for bit in from * 8..(end + 16) * 8 {
        flip(&disk, &path, bit);
        match content() {
            Ok(found) => assert_eq!(found, sound, "bit {bit}"),
            Err(Error::Corrupt { .. }) if bit >= end * 8 => {}
            Err(Error::Corrupt { .. }) => {
                assert!(finish(&disk, Scrub::new(&disk, dir(), Some(synced)).unwrap()).is_err(), "bit {bit}");
            }
            Err(error) => panic!("bit {bit}: {error}"),
        }
        flip(&disk, &path, bit);
    }
}

#[test]
fn no_flipped_bit_drops_an_entry_a_vote_or_a_snapshot() {
    let mut log = Log::create(&new_disk(), ROOMY).unwrap();
    let mut saves = vec![
        (None, vec![Entry { r#type: 1, ..entry(1, 1, b"add") }]),
        (Some(state(1, 0, 1)), vec![]),
        (Some(state(2, VOTE, 1)), vec![]),
        (None, vec![Entry { data: None, ..entry(2, 2, b"") }]),
        (None, vec![entry(3, 2, &[0; 1100])]),
    ];
    saves.extend((4..20).map(|index| (None, vec![entry(index, 2, &vec![7; index as usize])])));
    saves.push((Some(state(3, VOTE, 19)), vec![]));
    for (state, entries) in saves {
        let from = written(&log.disk);
        log.save(state, &entries).unwrap();
        check_every_bit(&mut log, from);
    }
    log.save_snapshot(None, snapshot(19, 2)).unwrap();
    check_every_bit(&mut log, 0);
}

#[test]
fn flips_and_lost_sectors_are_told_apart_at_every_alignment() {
    let mut restored = 0;
    for (filler, len) in (330..420).step_by(8).flat_map(|filler| (10..18).map(move |len| (filler, len))) {
        let mut log = Log::create(&new_disk(), ROOMY).unwrap();
        log.save(None, &[entry(1, 1, &vec![7; filler])]).unwrap();
        let (from, path) = (written(&log.disk), segment(&log.disk, 0));
        log.save(None, &[entry(2, 1, &vec![1; len])]).unwrap();
        check_every_bit(&mut log, from);
        let (sound, all) = (log.disk.content(&path).unwrap(), read(&log.disk).unwrap().entries);
        for lost in [from.min(512)..512, from.max(512)..1024] {
            let (disk, mut bytes) = (log.disk.kill(), sound.clone());
            bytes[lost].fill(0);
            put_file(&disk, &path, &bytes);
            let entries = Log::open(&disk, ROOMY).unwrap().1.entries;
            assert!(!entries.is_empty() && all.starts_with(&entries));
            if entries == all && bytes != sound {
                assert_eq!(disk.content(&path).unwrap(), sound);
                restored += 1;
            }
        }
    }
    assert!(restored > 1);
}

fn append(log: &mut Log) -> u64 {
    let index = log.wal().last_index().0 + 1;
    log.save(Some(state(1, VOTE, index)), &[entry(index, 1, &[7; 500])]).unwrap();
    index
}

#[test]
fn corruption_before_the_newest_snapshot_does_not_matter() {
    let mut log = Log::create(&new_disk(), SMALL).unwrap();
    while append(&mut log) < 10 {}
    flip(&log.disk, &segment(&log.disk, 1), 3000);
    log.save_snapshot(None, snapshot(6, 1)).unwrap();
    assert!(wal::valid_snapshots(&log.disk, dir()).is_err(), "that snapshot needs the segment");
    log.save_snapshot(None, snapshot(9, 1)).unwrap();
    assert_eq!(wal::valid_snapshots(&log.disk, dir()).unwrap(), [snapshot(9, 1)]);
    assert_eq!(Log::open_at(&log.disk.kill(), snapshot(9, 1), SMALL).unwrap().1.entries.len(), 1);
}

#[test]
fn appends_cuts_and_purges_do_not_alarm_the_scrub() {
    let disk = new_disk();
    let mut log = Log::create(&disk, SMALL).unwrap();
    for keep in [0, 0, 3, 1, 2, 1] {
        let mut scrub = Scrub::new(&disk, dir(), Some(log.wal().synced())).unwrap();
        while !scrub.is_done() {
            scrub.step(&disk, 1).unwrap();
            let index = append(&mut log);
            log.wal().release_to(LogIndex(index));
            log.purge(keep).unwrap();
        }
    }
}

#[test]
fn the_scrub_finds_a_lost_write_at_the_tail() {
    let disk = new_disk();
    let mut log = Log::create(&disk, ROOMY).unwrap();
    let (path, end) = (segment(&disk, 0), written(&disk) as u64);
    append(&mut log);
    disk.open(&path, OpenMode::ReadWrite).unwrap().write_at(end, &[0; 1024]).unwrap();
    let found = finish(&disk, Scrub::new(&disk, dir(), Some(log.wal().synced())).unwrap());
    assert!(matches!(found, Err(Error::Corrupt { offset, .. }) if offset == end), "{found:?}");
}
