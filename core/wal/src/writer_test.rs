//! A caller that breaks a contract of [`Wal`] is stopped before it writes.

use crate::{Options, SegmentName, Wal};
use proto::raftpb::{ConfState, Entry, HardState};
use proto::walpb;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use vfs::mem::MemDisk;
use vfs::{Cx, Disk, Job};

const OPTIONS: Options = Options { segment_size_bytes: 4096 };

fn state(term: u64, commit: u64) -> HardState {
    HardState { term, vote: 1, commit }
}

fn entries(indexes: RangeInclusive<u64>, term: u64) -> Vec<Entry> {
    indexes.map(|index| Entry { index, term, ..Entry::default() }).collect()
}

fn snapshot(index: u64, term: u64) -> walpb::Snapshot {
    walpb::Snapshot { index, term, conf_state: Some(ConfState::default()) }
}

/// Runs `test` on a WAL with the entries 1 to 9 of term 3, of which 5 are committed.
fn with_wal<F>(test: impl FnOnce(Cx, Wal, Arc<dyn Disk>) -> F + Send + 'static)
where
    F: Future<Output = crate::Result<()>> + Send,
{
    let disk: Arc<dyn Disk> = Arc::new(MemDisk::new());
    let own = disk.clone();
    let job = Job::new(async move |cx| {
        let (state, entries) = (state(3, 5), entries(1..=9, 3));
        let metadata = walpb::Metadata::default();
        let wal =
            Wal::create(&cx, &own, Path::new("/wal"), metadata, Some(&state), &entries, OPTIONS).await?;
        test(cx, wal, own).await
    });
    vfs::drive(&*disk, job).unwrap();
}

#[test]
#[should_panic(expected = "entries are consecutive")]
fn entries_leave_no_gap() {
    with_wal(async |cx, mut wal, _| wal.save(&cx, None, &entries(11..=11, 3)).await);
}

#[test]
#[should_panic(expected = "a committed entry is never replaced")]
fn a_committed_entry_is_not_replaced() {
    with_wal(async |cx, mut wal, _| wal.save(&cx, Some(&state(4, 5)), &entries(5..=6, 4)).await);
}

#[test]
#[should_panic(expected = "the terms of entries never decrease")]
fn an_appended_entry_has_no_earlier_term() {
    with_wal(async |cx, mut wal, _| wal.save(&cx, None, &entries(10..=10, 2)).await);
}

#[test]
#[should_panic(expected = "the term of the hard state never decreases")]
fn a_hard_state_has_no_earlier_term() {
    with_wal(async |cx, mut wal, _| wal.save(&cx, Some(&state(2, 5)), &[]).await);
}

#[test]
#[should_panic(expected = "a snapshot holds committed entries only")]
fn a_snapshot_is_committed() {
    with_wal(async |cx, mut wal, _| wal.save_snapshot(&cx, None, &snapshot(6, 3)).await);
}

#[test]
#[should_panic(expected = "a snapshot is saved before it releases segments")]
fn an_unsaved_snapshot_releases_nothing() {
    with_wal(async |cx, mut wal, _| {
        wal.release_corrupt(&cx, SegmentName::FIRST, &snapshot(9, 3)).await.map(drop)
    });
}

#[test]
#[should_panic(expected = "a segment is released before it is set aside")]
fn an_open_segment_is_not_set_aside() {
    with_wal(async |cx, mut wal, _| wal.set_aside(&cx, SegmentName::FIRST, false).await);
}

#[test]
fn a_new_leader_may_send_uncommitted_entries_of_an_earlier_term() {
    with_wal(async |cx, mut wal, _| {
        wal.save(&cx, Some(&state(5, 5)), &entries(10..=10, 5)).await?;
        wal.save(&cx, Some(&state(6, 5)), &entries(10..=11, 4)).await
    });
}

#[test]
fn a_received_snapshot_voids_the_entries_around_it() {
    for index in [7, 9] {
        with_wal(async move |cx, mut wal, _| {
            wal.save_snapshot(&cx, Some(&state(4, index + 2)), &snapshot(index, 2)).await?;
            wal.save(&cx, None, &entries(index + 1..=index + 2, 2)).await
        });
    }
}

#[test]
fn a_commit_index_that_was_read_from_the_disk_reaches_no_assertion() {
    with_wal(async |cx, wal, disk| {
        drop(wal);
        let (mut wal, _) =
            Wal::open(&cx, &disk, Path::new("/wal"), &walpb::Snapshot::default(), OPTIONS).await?;
        wal.save(&cx, Some(&state(4, 1)), &entries(2..=2, 4)).await
    });
}
