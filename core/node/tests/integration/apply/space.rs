//! A member reclaims space before it lacks it: in the backend file, and on the disk.

use crate::common::{Machine, compaction, config, put_entry};
use bolt::{IndexPolicy, IndexStep};
use node::{BootConfig, Event, Input, Submission};
use proto::raftpb::Entry;
use std::path::Path;
use types::RequestId;
use vfs::Disk;
use vfs::mem::MemDisk;

const MB: u64 = 1 << 20;
const INDEX: &str = "/data/member/db.index";

fn with_quota(bytes: u64) -> Machine {
    let config = BootConfig { quota_bytes: bytes as i64, compaction_batch_limit: 20, ..config() };
    Machine::boot(MemDisk::new(), config).unwrap()
}

fn entry(data: bytes::Bytes) -> Entry {
    Entry { data: Some(data), ..Entry::default() }
}

fn puts(count: i64, keys: i64, bytes: usize) -> impl Iterator<Item = Entry> {
    (0..count)
        .map(move |number| entry(put_entry(RequestId(1), &format!("k{}", number % keys), &"v".repeat(bytes))))
}

impl Machine {
    fn file_sizes(&self) -> (u64, u64) {
        let file = self.view.as_ref().unwrap().state.store.data().file();
        (file.size_bytes(), file.in_use_bytes)
    }

    fn compact_all(&mut self) {
        self.compact(self.member.applier().revision());
    }

    fn has_alarm(&mut self) -> bool {
        self.after_commit_interval();
        !self.member.applier().alarms().is_empty()
    }

    /// Commits eight rounds of 400 kB of overwrites and a compaction, all at once.
    fn replay_rounds(&mut self) {
        let first = self.member.applier().revision();
        let round =
            |number: i64| puts(100, 5, 4000).chain([entry(compaction(RequestId(1), first + 100 * number))]);
        self.commit((1..=8).flat_map(round).collect());
    }
}

#[test]
fn the_bytes_in_use_are_current_after_a_compaction_also_with_a_reader() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    machine.commit(puts(200, 2, 5000).collect());
    machine.after_commit_interval();
    let _reader = machine.view.clone();
    machine.compact_all();
    let root = &machine.member.applier().file().root;
    assert_eq!(machine.file_sizes().1, root.check().unwrap().used_pages * 4096);
    assert!(machine.file_sizes().1 < 50_000, "{:?}", machine.file_sizes());
}

#[test]
fn a_burst_that_fits_into_free_pages_raises_no_alarm() {
    let mut machine = with_quota(4 * MB);
    machine.commit(puts(72, 1, 50_000).collect());
    machine.compact_all();
    let (size, _) = machine.file_sizes();
    assert!(size > 3 * MB + MB / 4, "{size}");
    machine.commit(puts(40, 40, 50_000).collect());
    assert!(!machine.has_alarm() && machine.file_sizes().0 < size + MB / 8);
}

#[test]
fn a_burst_beyond_the_quota_raises_the_alarm_before_the_file_is_much_larger() {
    let mut machine = with_quota(4 * MB);
    machine.is_writer_stalled = true;
    let ids: Vec<_> = (0..200).map(|_| machine.member.request_ids().next_id()).collect();
    for id in &ids {
        machine
            .member
            .handle(Input::Request(*id, Submission::Propose(put_entry(*id, "k", &"v".repeat(50_000)))));
    }
    machine.run();
    machine.is_writer_stalled = false;
    assert!(machine.has_alarm());
    let succeeded = ids.into_iter().filter(|id| machine.take_reply(*id).unwrap().result.is_ok()).count();
    assert!((76..=86).contains(&succeeded), "{succeeded}");
}

#[test]
fn writes_wait_for_compactions_rather_than_outgrow_the_quota() {
    let mut machine = with_quota(MB);
    machine.replay_rounds();
    assert!(!machine.has_alarm() && machine.file_sizes().0 < MB, "{:?}", machine.file_sizes());
}

#[test]
fn writes_wait_for_compactions_rather_than_fill_the_disk() {
    // Its WAL needs no further space.
    let config = BootConfig { compaction_batch_limit: 20, segment_size_bytes: 8 * MB, ..config() };
    let mut machine = Machine::boot(MemDisk::new(), config).unwrap();
    machine.leave_free(MB);
    machine.replay_rounds();
    machine.after_commit_interval();
    assert_eq!(machine.member.applier().durable_index(), machine.member.status().last);
}

#[test]
fn writes_wait_rather_than_take_the_room_of_a_requested_defragmentation() {
    for (free, is_applied_at_once) in [(5 * MB, false), (50 * MB, true)] {
        let config = BootConfig { segment_size_bytes: 32 * MB, ..config() };
        let mut machine = Machine::boot(MemDisk::new(), config).unwrap();
        machine.commit(puts(200, 40, 50_000).collect());
        machine.compact_all();
        machine.leave_free(free);
        machine.is_writer_stalled = true;
        let id = machine.member.request_ids().next_id();
        machine.member.handle(Input::Request(id, Submission::Defragment));
        machine.append(puts(80, 80, 50_000).collect());
        let last = machine.member.status().last;
        assert_eq!(machine.member.applier().applied().0 == last, is_applied_at_once);
        machine.is_writer_stalled = false;
        machine.after_commit_interval();
        machine.take_reply(id).unwrap().result.unwrap();
        assert_eq!(machine.member.applier().applied().0, last);
    }
}

#[test]
fn of_the_compactions_that_wait_only_the_newest_runs_and_leaves_the_same_records_and_hash() {
    let run = |is_stalled| {
        let mut machine = with_quota(0);
        machine.is_writer_stalled = is_stalled;
        for round in 1..=50 {
            machine.commit(puts(7, 1 + round % 9, 10).collect());
            machine.commit(vec![entry(compaction(RequestId(1), 7 * round - 2))]);
        }
        machine.is_writer_stalled = false;
        machine.after_commit_interval();
        let view = machine.view.take().unwrap();
        let records = view.state.store.data().file().root.check().unwrap().pairs;
        let runs = machine.notes().iter().filter(|note| matches!(note, Event::Compacted(..))).count();
        (runs, (records, *view.compaction_hashes.last().unwrap()))
    };
    let ((one_by_one, expected), (merged, found)) = (run(false), run(true));
    assert_eq!((one_by_one, merged, found), (50, 2, expected));
}

#[test]
fn the_index_file_gives_way_to_a_commit_and_is_not_written_again_without_room() {
    let mut machine =
        Machine::boot(MemDisk::new(), BootConfig { segment_size_bytes: 8 * MB, ..config() }).unwrap();
    let long_key = |number| entry(put_entry(RequestId(1), &format!("{number:0500}"), &"v".repeat(3000)));
    machine.commit((0..400).map(long_key).collect());
    machine.after_commit_interval();
    let mut policy = IndexPolicy::default();
    (policy.database_bytes_min, policy.lag_bytes_min, policy.free_bytes_min) = (0, 0, 0);
    let mut writer = machine.member.index_writer(policy);
    let mut write_index = |machine: &Machine| {
        while writer.step(&machine.member.applier().file().root).unwrap() == IndexStep::Busy {}
        machine.disk.exists(Path::new(INDEX)).unwrap()
    };
    assert!(write_index(&machine));

    machine.leave_free(0);
    machine.put("more", &"v".repeat(100_000));
    machine.after_commit_interval();
    assert_eq!(machine.member.applier().durable_index(), machine.member.status().last);
    assert!(!write_index(&machine));
    machine.disk.set_capacity(None);
    assert!(write_index(&machine));
}
