//! Entries that are read back, and logs that were begun anew at a snapshot from another member.

use crate::common::*;
use proto::raftpb::Entry;
use types::LogIndex;
use wal::{Error, Options, Wanted};

fn read(log: &mut Log, range: (u64, u64), bytes_max: u64, terms: &[(u64, u64)]) -> wal::Result<Vec<Entry>> {
    let (from, until) = (LogIndex(range.0), LogIndex(range.1));
    log.read_back(Wanted { from, until, bytes_max, terms: terms.to_vec() })
}

#[test]
fn entries_are_read_back_from_whichever_segments_they_are_in() {
    let disk = new_disk();
    let mut log = Log::create(&disk, SMALL).unwrap();
    for index in 1..=300 {
        log.save(Some(state(3, 7, index - 1)), &entries(index..=index, 3)).unwrap();
    }
    assert!(wal::segments(&disk, dir()).unwrap().len() > 5);
    for range in [(1, 300), (1, 1), (120, 180), (300, 300)] {
        let expected = entries(range.0..=range.1, 3);
        assert_eq!(read(&mut log, range, u64::MAX, &[(1, 3)]).unwrap(), expected, "{range:?}");
    }
    assert_eq!(read(&mut log, (50, 300), 0, &[(1, 3)]).unwrap(), entries(50..=50, 3), "at least one");
    assert!(read(&mut log, (50, 300), 200, &[(1, 3)]).unwrap().len() < 50);
    assert_eq!(read(&mut log, (290, 400), u64::MAX, &[(1, 3)]).unwrap(), entries(290..=300, 3));
    assert_eq!(read(&mut log, (301, 302), u64::MAX, &[(1, 3)]).unwrap(), []);
}

#[test]
fn of_entries_that_were_replaced_the_wanted_ones_are_read() {
    let disk = new_disk();
    let mut log = Log::create(&disk, SMALL).unwrap();
    log.save(Some(state(1, 1, 0)), &entries(1..=100, 1)).unwrap();
    log.save(Some(state(2, 2, 0)), &entries(50..=60, 2)).unwrap();
    log.save(Some(state(4, 2, 0)), &entries(55..=70, 4)).unwrap();
    let terms = [(1, 1), (50, 2), (55, 4)];
    let all = [entries(1..=49, 1), entries(50..=54, 2), entries(55..=70, 4)].concat();
    for from in [1, 48, 50, 54, 55, 70] {
        let skip = usize::try_from(from - 1).unwrap();
        assert_eq!(read(&mut log, (from, 70), u64::MAX, &terms).unwrap(), all[skip..], "from {from}");
    }
}

#[test]
fn a_read_goes_on_where_the_last_one_has_ended() {
    let disk = new_disk();
    let mut log = Log::create(&disk, SMALL).unwrap();
    log.save(Some(state(1, 1, 0)), &entries(1..=200, 1)).unwrap();
    let next = |log: &mut Log, from: u64, terms: &[(u64, u64)]| read(log, (from, 300), 1000, terms).unwrap();
    let mut all = Vec::new();
    while all.len() < 150 {
        all.extend(next(&mut log, all.len() as u64 + 1, &[(1, 1)]));
    }
    assert_eq!(all, entries(1..=all.len() as u64, 1));
    // What comes next has been replaced meanwhile, and so has what was read last.
    let behind = all.len() as u64 + 1;
    log.save(Some(state(2, 1, 0)), &entries(behind..=210, 2)).unwrap();
    assert_eq!(next(&mut log, behind, &[(1, 1), (behind, 2)])[0], entry_of(behind, 2));
    log.save(Some(state(3, 1, 0)), &entries(100..=220, 3)).unwrap();
    assert_eq!(next(&mut log, behind, &[(1, 1), (100, 3)])[0], entry_of(behind, 3));
    assert_eq!(next(&mut log, 99, &[(1, 1), (100, 3)])[..2], [entry_of(99, 1), entry_of(100, 3)]);
}

fn entry_of(index: u64, term: u64) -> Entry {
    entries(index..=index, term).remove(0)
}

#[test]
fn entries_in_segments_that_are_gone_are_an_error_of_their_own() {
    let disk = new_disk();
    let mut log = Log::create(&disk, SMALL).unwrap();
    for index in 1..=300 {
        log.save(Some(state(3, 7, index)), &entries(index..=index, 3)).unwrap();
    }
    log.save_snapshot(None, snapshot(280, 3)).unwrap();
    log.wal().release_to(LogIndex(280));
    log.purge(1).unwrap();
    assert!(matches!(read(&mut log, (10, 20), u64::MAX, &[(1, 3)]), Err(Error::NoSegment { .. })));
    assert_eq!(read(&mut log, (290, 300), u64::MAX, &[(1, 3)]).unwrap(), entries(290..=300, 3));
}

#[test]
fn a_log_begun_anew_at_a_snapshot_forgets_what_did_not_lead_there() {
    let behind = |term_there: u64, snapshot_term: u64| {
        let disk = new_disk();
        let mut log = Log::create(&disk, Options::default()).unwrap();
        log.save(Some(state(6, 0, 0)), &entries(1..=20, term_there)).unwrap();
        log.save_snapshot(Some(state(7, 0, 10)), snapshot(10, snapshot_term)).unwrap();
        let at = snapshot(10, snapshot_term);
        let before = wal::read_only(&disk, dir(), &at).unwrap().entries;
        log.save(Some(state(7, 0, 10)), &entries(11..=12, 7)).unwrap();
        (before, wal::read_only(&disk, dir(), &at).unwrap().entries)
    };
    // The entry at the snapshot's index is the one that it covers: a snapshot of this member's own state.
    assert_eq!(behind(6, 6), (entries(11..=20, 6), entries(11..=12, 7)));
    // Another entry was there: the snapshot is the leader's, and what lies behind the other entry is nobody's.
    assert_eq!(behind(6, 5), (vec![], entries(11..=12, 7)));
    assert_eq!(behind(2, 5), (vec![], entries(11..=12, 7)));
}

#[test]
fn closed_segments_stay_until_they_are_released() {
    let disk = new_disk();
    let mut log = Log::create(&disk, SMALL).unwrap();
    for start in (1..2000).step_by(100) {
        log.save(Some(state(1, 1, start)), &entries(start..=start + 99, 1)).unwrap();
    }
    log.wal().close_before(LogIndex(2000));
    let oldest = vfs::Disk::open(&disk, &segment(&disk, 0), vfs::OpenMode::ReadWrite).unwrap();
    oldest.try_lock(vfs::LockKind::OpenFileDescription).expect("it is closed");
    drop(oldest);
    assert_eq!(log.purge(1).unwrap().len(), 0);
    for (until, purged) in [(450, 4), (1750, 13)] {
        log.wal().release_to(LogIndex(until));
        assert_eq!(log.purge(1).unwrap().len(), purged);
        assert_eq!(read(&mut log, (until, 2000), u64::MAX, &[(1, 1)]).unwrap(), entries(until..=2000, 1));
    }
}

/// Go etcd's `--force-new-cluster` replaces the uncommitted entries by membership changes of the same term.
#[test]
fn entries_that_were_replaced_within_their_term_are_not_read() {
    let disk = new_disk();
    let mut log = Log::create(&disk, SMALL).unwrap();
    log.save(Some(state(1, 1, 29)), &entries(1..=100, 1)).unwrap();
    let forced = |range| entries(range, 1).into_iter().map(|it| Entry { data: Some("forced".into()), ..it });
    log.save(Some(state(1, 1, 31)), &Vec::from_iter(forced(30..=32))).unwrap();
    log.save(Some(state(1, 1, 33)), &Vec::from_iter(forced(32..=33))).unwrap();
    drop(log);
    let (mut log, replay) = Log::open(&disk, SMALL).unwrap();
    assert_eq!(replay.entries, [entries(1..=29, 1), forced(30..=33).collect()].concat());
    for from in [1, 29, 30, 31, 33] {
        let found = read(&mut log, (from, 100), u64::MAX, &[(1, 1)]).unwrap();
        assert_eq!(found, replay.entries[usize::try_from(from - 1).unwrap()..], "from {from}");
    }
}
