//! The scrub's pace, and the repair of the WAL and `.snap` files under a running member.

use crate::common::{Machine, config};
use membership::{Change, Member};
use node::offline_check::{self, Verdict};
use node::{BootConfig, Event, Input, ScrubPace};
use proto::raftpb::{Message, MessageType};
use std::path::{Path, PathBuf};
use std::time::Duration;
use stdx::Instant;
use stdx::prng::Prng;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, OpenMode};

const SECOND: u64 = 1_000_000_000;

fn small() -> BootConfig {
    BootConfig { segment_size_bytes: 4096, snapshot_count: 30, ..config() }
}

fn filled() -> Machine {
    let mut machine = Machine::boot(MemDisk::new(), small()).unwrap();
    for key in 0..40 {
        machine.put(&key.to_string(), &"v".repeat(150));
    }
    machine.after_commit_interval();
    machine
}

fn files(disk: &MemDisk, extension: &str) -> Vec<PathBuf> {
    let paths = disk.files().into_iter().map(|(path, _)| path);
    paths.filter(|path| path.extension().is_some_and(|found| found == extension) && !is_aside(path)).collect()
}

fn is_aside(path: &Path) -> bool {
    path.to_string_lossy().contains("/member/replaced-")
}

fn flip(disk: &MemDisk, path: &Path) {
    let byte = disk.content(path).unwrap()[40] ^ 4;
    disk.open(path, OpenMode::ReadWrite).unwrap().write_at(40, &[byte]).unwrap();
    disk.settle();
}

fn scrub_wal(machine: &Machine) {
    let mut scrubber = machine
        .member
        .scrubber(ScrubPace { interval: Duration::from_nanos(1), bytes_per_second: 0 }, Instant::ZERO);
    while !scrubber.step_wal(&machine.disk, Instant::from_nanos(1)).unwrap().has_completed_pass {}
}

fn verdict(disk: &MemDisk) -> Verdict {
    let checks = offline_check::data_dir(&disk.kill(), Path::new("/data"), None, &mut |_, _, _| {});
    checks.iter().map(|check| check.verdict).max().unwrap()
}

#[test]
fn corrupt_segments_and_snap_files_are_repaired_idle_and_under_writes() {
    for (extension, is_newest) in [("wal", true), ("wal", false), ("snap", true)] {
        for puts in [0, 12] {
            let mut machine = filled();
            // An idle member's second snapshot has the index of the first.
            for _ in 0..2 {
                let files = files(&machine.disk, extension);
                flip(&machine.disk, &files[if is_newest { files.len() - 1 } else { 0 }]);
                scrub_wal(&machine);
                machine.puts_left = puts;
                machine.pass(1);
                let events: Vec<_> = std::iter::from_fn(|| machine.member.poll_event()).collect();
                let is_finding = |event: &&Event| {
                    matches!(event, Event::WalCorrupt { .. } | Event::SnapFileCorrupt { .. })
                };
                assert_eq!(events.iter().filter(is_finding).count(), 1, "{events:?}");
                assert!(
                    matches!(events[..], [.., Event::WalRepaired { .. }, Event::SnapshotSaved(_)]),
                    "{events:?}"
                );
            }
            // A `.snap` file is set aside only if a new one takes its name.
            let kept = if extension == "wal" { 2 } else { usize::from(puts == 0) };
            assert_eq!(machine.disk.files().iter().filter(|(path, _)| is_aside(path)).count(), kept);
            let (revision, term) = (machine.put("last", "v"), machine.member.status().term);
            assert_eq!(verdict(&machine.disk), Verdict::Verified);
            let mut machine = Machine::boot(machine.disk.kill(), small()).unwrap();
            assert_eq!(
                (machine.put("next", "v"), machine.member.status().term.0),
                (revision + 1, term.0 + 1)
            );
        }
    }
}

#[test]
fn a_power_loss_during_the_repair_loses_nothing() {
    let mut machine = filled();
    let tail = files(&machine.disk, "wal").pop().unwrap();
    flip(&machine.disk, &tail);
    scrub_wal(&machine);
    // With the bit restored, whatever a boot misses is the repair's doing.
    flip(&machine.disk, &tail);
    machine.disk.record_images();
    machine.pass(1);
    assert_eq!(machine.disk.files().iter().filter(|(path, _)| is_aside(path)).count(), 1);
    let mut rng = Prng::new(1);
    for image in machine.disk.take_images() {
        for damage in Damage::ALL {
            let mut machine = Machine::boot(image.disk.crash(damage, &mut rng), small()).unwrap();
            assert_eq!(machine.put("next", "v"), 42, "{damage:?}");
        }
    }
}

#[test]
fn the_scrub_keeps_its_rate_and_spreads_each_pass_over_the_interval() {
    let machine = filled();
    let root = &machine.member.applier().file().root;
    let mut scrubber = machine
        .member
        .scrubber(ScrubPace { interval: Duration::from_secs(60), bytes_per_second: 4096 }, Instant::ZERO);
    let (mut passes, mut steps, mut earliest) = (0, 0, 0);
    while scrubber.wake_at() < Instant::from_nanos(240 * SECOND) {
        let now = scrubber.wake_at();
        steps += 1;
        assert!(scrubber.step_wal(&machine.disk, now).is_none_or(|step| !step.has_found_corruption));
        if let Some(step) = scrubber.step_database(Some(root), now) {
            assert!(now >= Instant::from_nanos(earliest) && !step.has_found_corruption);
            earliest = (now + Duration::from_nanos(step.bytes / 4096 * SECOND)).as_nanos();
            passes += u32::from(step.has_completed_pass);
        }
    }
    // The first read of a new database counts as a pass too.
    assert!(passes == 4 && (20..150).contains(&steps), "{passes} passes in {steps} steps");
}

/// Makes the disk's next operations with these numbers fail, counted from 1.
fn fail(disk: &MemDisk, ops: &[u64]) {
    ops.iter().for_each(|op| disk.fail_at(disk.op_count() + op, vfs::ErrorKind::Other));
}

#[test]
fn a_database_is_corrupt_if_a_read_fails_twice() {
    for (ops, is_corrupt) in [(&[1][..], false), (&[1, 2], true)] {
        let machine = filled();
        let root = &machine.member.applier().file().root;
        let mut scrubber = machine
            .member
            .scrubber(ScrubPace { interval: Duration::from_nanos(1), bytes_per_second: 0 }, Instant::ZERO);
        fail(&machine.disk, ops);
        assert_eq!(
            scrubber.step_database(Some(root), Instant::from_nanos(1)).unwrap().has_found_corruption,
            is_corrupt
        );
        assert_eq!(root.corruption().is_some(), is_corrupt);
    }
}

#[test]
fn a_segment_or_snap_file_is_corrupt_if_a_read_fails_twice() {
    let finding = |ops: &[u64]| {
        let mut machine = filled();
        let mut scrubber = machine
            .member
            .scrubber(ScrubPace { interval: Duration::from_nanos(1), bytes_per_second: 0 }, Instant::ZERO);
        fail(&machine.disk, ops);
        let end = machine.disk.op_count() + ops.last().unwrap();
        for now in (1..).take_while(|_| machine.disk.op_count() < end) {
            scrubber.step_wal(&machine.disk, Instant::from_nanos(now)).unwrap();
        }
        machine.pass(1);
        std::iter::from_fn(|| machine.member.poll_event()).find_map(|event| match event {
            Event::WalCorrupt { .. } => Some("wal"),
            Event::SnapFileCorrupt { .. } => Some("snap"),
            _ => None,
        })
    };
    let machine = filled();
    let before = machine.disk.op_count();
    scrub_wal(&machine);
    let pass = 1..=machine.disk.op_count() - before;
    for op in pass.clone() {
        assert_eq!(finding(&[op]), None, "operation {op}");
    }
    // The second attempt opens the files again before it reads.
    let mut found = pass.flat_map(|op| (1..8).filter_map(move |later| finding(&[op, op + later])));
    assert!(found.any(|it| it == "wal") && found.any(|it| it == "snap"));
}

#[test]
fn a_follower_gets_a_snapshot_if_its_entries_are_corrupt() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    machine.put("k", "v");
    flip(&machine.disk, &files(&machine.disk, "wal")[0]);
    let (id, peer_urls) = (types::MemberId(7), vec!["http://m7:2380".to_owned()]);
    machine.change(Change::Add(Member { id, peer_urls, is_learner: true, ..Member::default() })).unwrap();
    let status = machine.member.status();
    let (to, term, index) = (status.leader.unwrap().0, status.term.0, status.last.0 - 1);
    for kind in [MessageType::MsgAppResp, MessageType::MsgHeartbeatResp] {
        let message =
            Message { r#type: kind as i32, from: id.0, to, term, index, reject: true, ..Message::default() };
        machine.member.handle(Input::Message(Box::new(message)));
        machine.after_commit_interval();
    }
    assert_eq!(machine.snapshots_for, [id]);
    assert_eq!(verdict(&machine.disk), Verdict::Verified);
}

const DAILY: ScrubPace = ScrubPace { interval: Duration::from_hours(24), bytes_per_second: 16 << 10 };

/// Runs the scrub up to `seconds` after the boot. Returns the bytes that it read of the database and of the WAL, and whether it found
/// corruption.
fn run(scrubber: &mut node::Scrubber, machine: &Machine, seconds: u64) -> ([u64; 2], bool) {
    let (mut bytes, mut has_found) = ([0; 2], false);
    while scrubber.wake_at() < Instant::from_nanos(seconds * SECOND) {
        let (now, root) = (scrubber.wake_at(), &machine.member.applier().file().root);
        let steps = [scrubber.step_database(Some(root), now), scrubber.step_wal(&machine.disk, now)];
        for (bytes, step) in bytes.iter_mut().zip(steps.map(Option::unwrap_or_default)) {
            assert_eq!(step.error, None);
            *bytes += step.bytes;
            has_found |= step.has_found_corruption;
        }
    }
    (bytes, has_found)
}

fn large() -> Machine {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    for key in 0..100 {
        machine.put(&key.to_string(), &"v".repeat(10_000));
    }
    machine.after_commit_interval();
    machine
}

#[test]
fn an_idle_member_reads_its_files_once_and_then_once_a_day_in_small_steps() {
    let machine = large();
    let mut scrubber = machine.member.scrubber(DAILY, Instant::ZERO);
    let (first, _) = run(&mut scrubber, &machine, 600);
    assert!(first.iter().all(|bytes| (1_000_000..1_400_000).contains(bytes)), "{first:?}");
    run(&mut scrubber, &machine, 24 * 3600);
    let hours = Vec::from_iter((25..=48).map(|hour| run(&mut scrubber, &machine, hour * 3600).0));
    for (file, first) in first.into_iter().enumerate() {
        let day: u64 = hours.iter().map(|hour| hour[file]).sum();
        assert!(
            day.abs_diff(first) < first / 8 && hours.iter().all(|hour| hour[file] < day / 10),
            "{hours:?}"
        );
    }
}

#[test]
fn what_was_written_is_read_soon_and_alone() {
    const MARK: &str = "a new value";
    for file in ["db", "wal", "neither"] {
        let mut machine = large();
        let mut scrubber = machine.member.scrubber(DAILY, Instant::ZERO);
        run(&mut scrubber, &machine, 600);
        machine.put("new", MARK);
        machine.after_commit_interval();
        for (path, _) in
            machine.disk.files().into_iter().filter(|(path, _)| path.to_string_lossy().ends_with(file))
        {
            let content = machine.disk.content(&path).unwrap();
            if let Some(at) = content.windows(MARK.len()).position(|bytes| bytes == MARK.as_bytes()) {
                machine.disk.open(&path, OpenMode::ReadWrite).unwrap().write_at(at as u64, b"A").unwrap();
            }
        }
        machine.disk.settle();
        let (bytes, has_found) = run(&mut scrubber, &machine, 615);
        assert_eq!(has_found, file != "neither");
        assert!(bytes.iter().all(|bytes| *bytes < 100_000), "{file}: {bytes:?}");
    }
}

#[test]
fn a_restart_continues_the_pass_and_does_not_read_the_database_again() {
    let machine = large();
    let mut scrubber = machine.member.scrubber(DAILY, Instant::ZERO);
    assert_eq!(scrubber.position(), None);
    run(&mut scrubber, &machine, 12 * 3600);
    let position = scrubber.position().unwrap();
    let mut scrubber = machine.member.scrubber(DAILY, Instant::ZERO);
    scrubber.resume(position, &machine.member.applier().file().root);
    assert!(run(&mut scrubber, &machine, 600).0[0] <= 16 << 10);
    assert!(position.0 > 100 && scrubber.position() > Some(position));
}
