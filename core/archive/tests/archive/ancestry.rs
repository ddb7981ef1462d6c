//! A cluster keeps its ancestry whichever member archives, and no other cluster with its ID gets it.

use crate::standby::Second;
use crate::world::{Fault, World};
use archive::{Event, Target};
use membership::{Change, Member};
use node::standby::State;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use std::path::Path;
use std::time::Duration;
use types::MemberId;
use vfs::Disk;
use vfs::mem::MemDisk;

/// A cluster with a short WAL, and a standby that has all of its log.
fn pair() -> (World, Second) {
    let mut world = World::new(|it| (it.config.snapshot_count, it.config.retention.wals) = (5, 2));
    world.write_for(10);
    world.pass(6);
    let second = Second::of(&world);
    (world, second)
}

/// Runs `work`, and writes until the WAL no longer reaches the archive, which is down.
fn outage(world: &mut World, work: impl FnOnce(&mut World)) {
    *world.store.fault.lock() = Fault::Unreachable;
    work(world);
    world.write_for(100);
}

/// Leaves the cluster's data with archivers that have never seen a timeline, and lets them archive.
fn replace_archivers(world: &mut World) {
    world.forget_archive(&["member", "other-1", "other-2"]);
    resume(world);
}

fn resume(world: &mut World) {
    *world.store.fault.lock() = Fault::None;
    world.write_for(5);
    world.pass(10);
}

/// Puts a key that no later write changes.
fn put_lasting(world: &mut World, value: &'static str) {
    let put = Some(PutRequest { key: "lasting".into(), value: value.into(), ..Default::default() });
    world.propose(InternalRaftRequest { put, ..Default::default() });
}

/// Adds and removes the member that the second archiver writes as.
fn remove_writer(world: &mut World) {
    let machine = world.node.machine.get_mut();
    let id = MemberId(machine.view.as_ref().unwrap().leader.unwrap().0 + 1);
    let learner =
        Member { id, peer_urls: vec!["http://old:2380".into()], is_learner: true, ..Default::default() };
    machine.change(Change::Add(learner)).unwrap();
    machine.change(Change::Remove(id)).unwrap();
    world.applied();
}

fn change_url(world: &mut World) {
    world.store.objects.lock().clear();
    world.settings.target += 1;
    world.restart();
    resume(world);
}

#[track_caller]
fn assert_follows(world: &World, second: &mut Second) {
    second.pass(10);
    assert_eq!((second.status().state, second.content()), (State::Following, world.content()));
    assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
    assert!(
        !world
            .node
            .events
            .borrow()
            .iter()
            .any(|it| matches!(it, Event::OtherHistory(_) | Event::HistoryLost(_)))
    );
}

#[track_caller]
fn assert_keeps_its_data(second: &mut Second) {
    let before = second.content();
    second.pass(100);
    assert_ne!(second.status().state, State::Following);
    assert_eq!((second.content(), second.status().source.listed), (before, (0, 0)));
}

#[test]
fn new_archivers_continue_the_clusters_ancestry() {
    for is_compacted in [false, true] {
        let (mut world, mut second) = pair();
        put_lasting(&mut world, "old");
        world.write_for(30);
        world.pass(6);
        outage(&mut world, |_| {});
        if is_compacted {
            world.compact();
        }
        replace_archivers(&mut world);
        assert_eq!(world.store.timelines().len(), 2);
        assert_follows(&world, &mut second);
    }
}

#[test]
fn the_timeline_of_replaced_archivers_expires() {
    let (mut world, _) = pair();
    world.settings.retention = Duration::from_secs(20);
    outage(&mut world, |_| {});
    replace_archivers(&mut world);
    world.write_for(200);
    assert_eq!(Vec::from_iter(world.store.timelines().iter().map(|it| it.name.number)), [2]);
}

#[test]
fn without_a_record_to_compare_only_a_removed_writer_shows_the_ancestry() {
    for is_removed in [true, false] {
        let (mut world, mut second) = pair();
        outage(&mut world, |world| {
            if is_removed {
                remove_writer(world)
            }
        });
        world.compact();
        replace_archivers(&mut world);
        if is_removed {
            assert_follows(&world, &mut second);
        } else {
            assert_keeps_its_data(&mut second);
        }
    }
}

#[test]
fn an_empty_start_or_a_rollback_that_has_overtaken_the_archive_is_another_history() {
    for is_empty in [true, false] {
        let (mut world, mut second) = pair();
        let disk = if is_empty { MemDisk::new() } else { world.disk() };
        world.restart();
        world.write_for(3);
        world.pass(6);
        second.pass(2);
        outage(&mut world, |world| {
            world.boot(disk);
            remove_writer(world);
        });
        replace_archivers(&mut world);
        assert_keeps_its_data(&mut second);
        assert_eq!(second.status().state, State::Forked);
        assert!(world.store.restore(Target::Latest).unwrap_err().contains("choose one with --timeline"));
    }
}

#[test]
fn a_standby_does_not_take_the_base_of_a_rollback_that_names_its_timeline() {
    let (mut world, mut second) = pair();
    let disk = world.disk();
    world.restart();
    world.write_for(3);
    world.pass(6);
    second.pass(2);
    outage(&mut world, |world| world.boot(disk));
    resume(&mut world);
    assert_keeps_its_data(&mut second);
    assert_eq!(second.status().state, State::Forked);
}

#[test]
fn a_member_that_was_away_continues_the_timeline_that_others_began_meanwhile() {
    for is_compacted in [false, true] {
        let (mut world, mut second) = pair();
        world.archivers[1..].iter_mut().for_each(|driver| driver.is_paused = true);
        outage(&mut world, |_| {});
        resume(&mut world);
        world.archivers[0].is_paused = true;
        world.write_for(100);
        if is_compacted {
            world.compact();
        }
        world.archivers[1].is_paused = false;
        resume(&mut world);
        assert_eq!(world.store.timelines().len(), 3);
        assert_follows(&world, &mut second);
    }
}

#[test]
fn the_timeline_of_a_known_clone_is_not_continued_after_an_outage() {
    let (mut world, _) = pair();
    let mut clone = World::new(|it| it.config.now_ms = 7);
    clone.store = world.store.clone();
    clone.boot(world.disk());
    world.write_for(10);
    clone.write_for(10);
    world.pass(70);
    outage(&mut world, |_| {});
    world.compact();
    resume(&mut world);
    assert_eq!(world.store.timelines().len(), 3);
    assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
}

/// Members 1 and 0 begin the first timeline without seeing each other's, more than a WAL apart. Only the higher one goes on.
fn twin_timelines() -> World {
    let mut world = World::new(|it| (it.config.snapshot_count, it.config.retention.wals) = (5, 2));
    world.archivers.iter_mut().for_each(|driver| driver.is_paused = true);
    world.archivers[1].is_paused = false;
    world.write_for(10);
    world.archivers[1].is_paused = true;
    let first = std::mem::take(&mut *world.store.objects.lock());
    world.write_for(100);
    // The time is part of a timeline's name.
    while world.store.names("").first() < first.keys().next() {
        world.store.objects.lock().clear();
        drop(world.node.machine.borrow().disk.remove_file(Path::new("/data/member/backup-origin")));
        world.archivers[0] = world.archiver(0);
        world.step(1);
    }
    world.store.objects.lock().extend(first);
    world
}

#[test]
fn a_timeline_that_a_peer_still_follows_is_no_other_history() {
    let mut world = twin_timelines();
    world.pass(10);
    assert_eq!(world.status(0).other_histories, 0);
}

#[test]
fn a_timeline_after_an_outage_continues_both_of_two_that_began_at_once() {
    let mut world = twin_timelines();
    outage(&mut world, |_| {});
    resume(&mut world);
    assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
}

#[test]
fn a_timeline_that_ends_in_the_archived_log_is_no_other_history_when_the_wal_is_purged() {
    let (mut world, mut second) = pair();
    let older = world.store.objects.lock().clone().into_iter();
    world.write_for(100);
    world.store.objects.lock().extend(older.map(|(name, it)| (name.replacen("000001-", "000000-", 1), it)));
    world.restart();
    world.pass(10);
    assert_follows(&world, &mut second);
}

#[test]
fn a_member_stays_away_from_newer_timelines_that_end_at_gaps_in_its_wal() {
    for numbers in [&["000002-"][..], &["000002-", "000003-"]] {
        let mut world = World::new(|it| it.config.retention.wals = 1000);
        let (mut short, dir) = (Vec::new(), Path::new("/data/member/wal"));
        world.write_for(10);
        for number in numbers {
            let objects = world.store.objects.lock().clone().into_iter();
            short.extend(objects.map(|(name, it)| (name.replacen("000001-", number, 1), it)));
            world.write_for(100);
            // A snapshot from the leader leaves such a gap.
            let disk = world.node.machine.borrow().disk.clone();
            let gap = wal::segments(&disk, dir).unwrap().into_iter().nth_back(3).unwrap();
            disk.remove_file(&dir.join(gap.to_string())).unwrap();
        }
        world.store.objects.lock().extend(short);
        world.archivers = vec![world.archiver(0)];
        world.write_for(20);
        world.node.events.get_mut().clear();
        world.write_for(150);
        let moves = world.node.events.get_mut().iter().filter(|it| matches!(it, Event::TimelineFound(..)));
        assert_eq!(moves.count(), 0, "{numbers:?}");
        world.pass(6);
        assert_eq!(world.status(0).revision, world.revision(), "{numbers:?}");
    }
}

#[test]
fn a_restore_finds_that_another_history_has_extended_an_ancestor() {
    let (mut world, _) = pair();
    let (short, disk) = (world.store.objects.lock().clone(), world.disk());
    world.write_for(130);
    let extended = std::mem::replace(&mut *world.store.objects.lock(), short);
    outage(&mut world, |world| world.boot(disk));
    resume(&mut world);
    world.write_for(130);
    world.store.objects.lock().extend(extended);
    assert!(world.store.restore(Target::Latest).unwrap_err().contains("choose one with --timeline"));
}

#[test]
fn a_timeline_without_a_request_that_is_left_for_an_older_one_is_no_other_history() {
    let mut world = World::new(|_| {});
    world.write_for(10);
    world.pass(6);
    // As after a snapshot, the end of the WAL has no request that would identify the history.
    world.add_learner();
    for port in 1..100 {
        let peer_urls = vec![format!("http://learner:{port}")];
        world.node.machine.get_mut().change(Change::Update { id: MemberId(u64::MAX), peer_urls }).unwrap();
    }
    world.applied();
    let older = std::mem::take(&mut *world.store.objects.lock());
    world.archivers = vec![world.archiver(0)];
    world.pass(10);
    world.store.objects.lock().extend(older);
    world.archivers = vec![world.archiver(0)];
    resume(&mut world);
    let ends = world.store.timelines().into_iter().map(|it| it.segments.last().unwrap().to.link.hash == 0);
    assert_eq!(Vec::from_iter(ends), [false, true]);
    assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
}

#[test]
fn a_standby_follows_its_primary_to_a_new_url() {
    for (has_gap, is_replaced) in [(false, false), (true, false), (true, true)] {
        let (mut world, mut second) = pair();
        outage(&mut world, |_| {});
        resume(&mut world);
        second.pass(10);
        if has_gap {
            outage(&mut world, |_| {});
        }
        if is_replaced {
            world.store.objects.lock().clear();
            replace_archivers(&mut world);
        } else {
            change_url(&mut world);
        }
        assert_follows(&world, &mut second);
        assert_eq!(second.status().source.bases, 2 + u64::from(has_gap));
    }
}

#[test]
fn an_archive_may_be_copied_to_the_new_url_after_the_primary_has_begun_there() {
    let (mut world, mut second) = pair();
    outage(&mut world, |_| {});
    let old = world.store.objects.lock().clone();
    change_url(&mut world);
    world.store.objects.lock().extend(old);
    assert_follows(&world, &mut second);
    world.assert_restores([5]);
}

#[test]
fn a_standby_does_not_follow_an_unrelated_archive_with_its_primarys_cluster_id() {
    for is_compacted in [false, true] {
        let (mut world, mut second) = pair();
        world.store.objects.lock().clear();
        outage(&mut world, |world| {
            world.boot(MemDisk::new());
            put_lasting(world, "other");
        });
        if is_compacted {
            world.compact();
        }
        resume(&mut world);
        assert_keeps_its_data(&mut second);
    }
}
