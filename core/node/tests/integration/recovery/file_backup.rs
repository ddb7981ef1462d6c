//! `wal/` and `snap/` are copied from a running member at different times.

use crate::common::{Machine, config};
use crate::recovery::files::{DB, SNAP, WAL, boot, clone, copy, count, put, rejection};
use membership::{Change, Member};
use node::BootConfig;
use node::offline_check::{self, Verdict};
use proto::raftpb::Entry;
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use types::MemberId;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, Job, drive};

fn flags(snapshot_count: u64, forces_new_cluster: bool) -> BootConfig {
    BootConfig { snapshot_count, forces_new_cluster, segment_size_bytes: 1 << 13, ..config() }
}

/// Copies `first` at 10 keys, and `second` at 40.
fn backup(snapshot_count: u64, first: &str, second: &str, between: impl Fn(Machine) -> Machine) -> MemDisk {
    let (mut machine, backup) =
        (Machine::boot(MemDisk::new(), flags(snapshot_count, false)).unwrap(), MemDisk::new());
    put(&mut machine, 0..10);
    copy(&machine.disk, first, &backup);
    put(&mut machine, 10..40);
    copy(&between(machine).disk, second, &backup);
    backup
}

/// It has the 40 keys, applies writes, and keeps them through a kill and a graceful shutdown.
#[track_caller]
fn check_serves(disk: MemDisk, config: BootConfig) {
    let mut machine = Machine::boot(disk, config.clone()).unwrap();
    assert_eq!(count(&machine), 40);
    assert_eq!(machine.put("uncommitted", "v"), 42);
    let config = BootConfig { forces_new_cluster: false, ..config };
    let mut machine = Machine::boot(machine.disk.kill(), config.clone()).unwrap();
    assert_eq!(machine.get("uncommitted").as_deref(), Some("v"));
    put(&mut machine, 40..60);
    let disk = machine.stop();
    assert_eq!(worst(&disk), Verdict::Verified);
    assert_eq!(count(&Machine::boot(disk, config).unwrap()), 60);
}

fn worst(disk: &MemDisk) -> Verdict {
    let checks = offline_check::data_dir(disk, Path::new("/data"), None, &mut |_, _, _| {});
    checks.iter().map(|check| check.verdict).max().unwrap()
}

fn add(mut machine: Machine, is_learner: bool) -> Machine {
    let peer_urls = vec!["http://m7:2380".to_owned()];
    machine
        .change(Change::Add(Member { id: MemberId(7), peer_urls, is_learner, ..Member::default() }))
        .unwrap();
    machine.after_commit_interval();
    machine
}

#[test]
fn a_sole_member_starts_whichever_was_copied_first() {
    for (first, second) in [(WAL, SNAP), (SNAP, WAL)] {
        for (snapshot_count, is_forced) in
            [(10_000, false), (10_000, true), (7, false), (7, true), (25, false)]
        {
            let disk = backup(snapshot_count, first, second, |machine| machine);
            assert_eq!(worst(&disk) == Verdict::Corrupt, first == WAL, "{first} {snapshot_count}");
            check_serves(disk, flags(snapshot_count, is_forced || first == WAL));
        }
    }
}

#[test]
fn the_gap_is_reported_and_the_term_does_not_go_back() {
    let restart = |machine: Machine| Machine::boot(machine.stop(), config()).unwrap();
    let disk = backup(10_000, WAL, SNAP, |machine| {
        let mut machine = restart(restart(machine));
        machine.after_commit_interval();
        machine
    });
    let booted = boot(&disk, flags(10_000, true)).unwrap();
    assert!(booted.info.repaired.unwrap().contains("before the backend's consistent index"));
    assert!(booted.member.status().term.0 >= 4);
}

#[test]
fn a_sole_member_starts_without_its_newest_segment() {
    for snapshot_count in [10_000, 7] {
        let disk = backup(snapshot_count, "/none", "/data", |machine| machine);
        let segments = wal::segments(&disk, Path::new(WAL)).unwrap();
        assert!(segments.len() > 1);
        disk.remove_file(&Path::new(WAL).join(segments.last().unwrap().to_string())).unwrap();
        check_serves(disk, flags(snapshot_count, true));
    }
}

#[test]
fn a_short_wal_makes_force_new_cluster_necessary() {
    let disk = backup(10_000, WAL, SNAP, |machine| add(machine, true));
    assert!(rejection(&disk, config()).to_string().contains("start once with --force-new-cluster"));
    let checks = offline_check::data_dir(&disk, Path::new("/data"), None, &mut |_, _, _| {});
    let advice = format!("{checks:?}");
    assert!(advice.contains("start once with") && !advice.contains("other members"), "{advice}");
    check_serves(disk, flags(10_000, true));
    let disk = backup(10_000, WAL, SNAP, |machine| add(machine, false));
    let error = rejection(&disk, config());
    assert!(
        matches!(error, node::BootError::ShortWal { .. })
            && error.to_string().contains("--force-new-cluster"),
        "{error}"
    );
    for advice in
        ["snapshot status", "away and keep it", "To keep the other members'", "To keep this member's"]
    {
        assert!(error.to_string().contains(advice), "{error}");
    }
    assert_eq!(worst(&disk), Verdict::Corrupt);
    check_serves(disk, flags(10_000, true));
}

#[test]
fn a_database_keeps_the_lineage_only_with_the_checksums_of_its_own_history() {
    const CHECKSUMS: &str = "/data/member/db.checksums";
    for snapshot_count in [10_000, 7, 1] {
        let config = flags(snapshot_count, false);
        let run = |value| {
            let mut machine = Machine::boot(MemDisk::new(), config.clone()).unwrap();
            put(&mut machine, 0..20);
            machine.put("last", value);
            machine.after_commit_interval();
            machine.disk.kill()
        };
        // A boot writes the history file only to record a new lineage.
        let is_doubted = |disk: &MemDisk| {
            let history = || disk.content(Path::new("/data/member/history")).unwrap();
            let before = history();
            drop(boot(disk, config.clone()).unwrap());
            history() != before
        };
        let own = run("own");
        assert!(!is_doubted(&clone(&own)), "after a kill, {snapshot_count}");
        let restarted = Machine::boot(clone(&own), config.clone()).unwrap().stop();
        assert!(!is_doubted(&restarted), "after a graceful shutdown, {snapshot_count}");

        let (other, mixed) = (run("other"), clone(&own));
        [DB, CHECKSUMS].iter().for_each(|file| copy(&other, file, &mixed));
        assert!(is_doubted(&mixed), "{snapshot_count}");
        assert!(!is_doubted(&mixed), "the new lineage covers the database, {snapshot_count}");

        // The checksum file as release 0.5.0 writes it, beside a WAL of this release.
        let unstamped = clone(&own);
        let shared: Arc<dyn Disk> = Arc::new(unstamped.clone());
        let job = Job::new(async move |cx| {
            let (path, loader) = (Path::new(CHECKSUMS), &mut bolt::Sequential(&mut |_, _, _| {}));
            let options = bolt::Options::default();
            let mut db =
                bolt::Db::open(&cx, &shared, Path::new(DB), options.with_checksums(path), loader).await?;
            db.settle(&cx)
                .await
                .map(|()| db.save_watermark(bolt::Watermark { stamp: 0, ..bolt::watermark(&*shared, path) }))
        });
        drive(&unstamped, job).unwrap();
        assert!(is_doubted(&unstamped), "{snapshot_count}");
    }
}

#[test]
fn the_wal_of_another_member_is_rejected() {
    let disk = backup(10_000, "/none", SNAP, |machine| machine);
    copy(
        &Machine::boot(MemDisk::new(), BootConfig { token: "other".into(), ..config() }).unwrap().stop(),
        WAL,
        &disk,
    );
    for is_forced in [false, true] {
        assert!(rejection(&disk, flags(10_000, is_forced)).to_string().contains("check --wal-dir"));
    }
}

#[test]
fn an_older_database_alone_is_replayed_only_when_forced() {
    let disk = backup(12, DB, WAL, |machine| machine);
    let whole = backup(12, "/none", SNAP, |machine| machine);
    whole.remove_file(Path::new(DB)).unwrap();
    copy(&whole, SNAP, &disk);
    assert!(rejection(&disk, config()).to_string().contains("older than the WAL's snapshot"));
    check_serves(disk, flags(12, true));
}

#[test]
fn entries_that_a_later_leader_replaced_are_not_applied() {
    let (mut machine, disk) = (Machine::boot(MemDisk::new(), config()).unwrap(), MemDisk::new());
    put(&mut machine, 0..10);
    let (status, id) = (machine.member.status(), machine.member.request_ids().next_id());
    let stopped = machine.stop();
    copy(&stopped, WAL, &disk);
    let data = Some(crate::common::put_entry(id, "k0", "never committed"));
    let stale = (1..100).map(|n| Entry {
        index: status.last.0 + n,
        term: status.term.0,
        data: data.clone(),
        ..Entry::default()
    });
    let (stale, shared): (Vec<_>, Arc<dyn Disk>) = (stale.collect(), Arc::new(disk.clone()));
    let job = Job::new(async move |cx| {
        let options = wal::Options { segment_size_bytes: 1 << 20 };
        let (mut wal, _) = wal::Wal::open(&cx, &shared, Path::new(WAL), &Default::default(), options).await?;
        wal.save(&cx, None, &stale).await
    });
    drive(&disk, job).unwrap();
    let mut machine = Machine::boot(stopped, config()).unwrap();
    put(&mut machine, 10..40);
    copy(&machine.stop(), SNAP, &disk);
    check_serves(disk, flags(10_000, true));
}

#[test]
fn a_crash_during_the_first_boot_loses_nothing_and_lets_no_old_vote_count() {
    for (has_voter, snapshot_count) in [(false, 7), (true, 10_000)] {
        let original =
            backup(
                snapshot_count,
                WAL,
                SNAP,
                |machine| if has_voter { add(machine, false) } else { machine },
            );
        for ops in 1.. {
            let disk = original.kill();
            disk.crash_after(disk.op_count() + ops);
            let is_complete = boot(&disk, flags(snapshot_count, true)).is_ok();
            for disk in [disk.kill(), disk.crash(Damage::LoseAll, &mut Prng::new(ops))] {
                if has_voter && boot(&clone(&disk), config()).is_ok() {
                    // It is ready without a peer only if the other voter is gone.
                    Machine::boot(clone(&disk), config()).unwrap();
                }
                let mut machine = Machine::boot(disk, flags(snapshot_count, true)).unwrap();
                assert_eq!((count(&machine), machine.put("new", "v")), (40, 42), "{ops}");
            }
            if is_complete {
                break;
            }
        }
    }
}
