//! Several histories at one URL.

use crate::world::World;
use archive::{ArchiveReader, Event, Host, Target};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use vfs::mem::MemDisk;

fn has_warned(world: &World) -> bool {
    world.node.events.borrow().iter().any(|event| matches!(event, Event::OtherHistory(_)))
}

#[test]
fn an_empty_restart_neither_hides_nor_expires_the_old_data() {
    for is_format_1 in [false, true] {
        let mut world = World::new(|it| it.settings.retention = Duration::from_secs(20));
        world.write_for(5);
        world.pass(5);
        let old = world.content();
        world.boot(MemDisk::new());
        // Format 1 does not record how a timeline began. Only its first base shows an empty start, so that must not expire here.
        world.write_for(if is_format_1 { 10 } else { 200 });
        assert!(world.status(0).is_not_owner && world.status(0).other_histories == 1);
        if is_format_1 {
            world.store.drop_notes();
        }
        let error = world.store.restore(Target::Latest).unwrap_err();
        assert!(
            error.contains("choose one with --timeline") && error.contains("to revision 6 at"),
            "{error}"
        );
        assert_eq!(world.store.restore_from(&world.store.timelines()[..1], Target::Latest), Ok(old));
    }
}

#[test]
fn a_copy_never_becomes_the_newest_state_of_an_original_that_was_only_idle() {
    let mut original = World::new(|_| {});
    original.write_for(5);
    let disk = original.disk();
    original.write_for(5);
    original.pass(5);
    let mut copy = World::new(|it| (it.store, it.config.now_ms) = (original.store.clone(), 7));
    copy.node.now.set(original.node.now().as_nanos());
    copy.boot(disk);
    for _ in 0..70 {
        copy.write_for(1);
        original.pass(1);
    }
    copy.write_for(100);
    assert!(has_warned(&original));
    assert_eq!(copy.store.restore(Target::Latest), Ok(original.content()));
}

#[test]
fn two_histories_in_one_timeline_are_told_apart() {
    let mut first = World::new(|_| {});
    first.write_for(5);
    first.pass(5);
    // Neither sees what the other appends, as in a race.
    let mut second = World::new(|it| it.config.now_ms = 7);
    *second.store.objects.lock() = first.store.objects.lock().clone();
    second.node.now.set(first.node.now().as_nanos());
    second.boot(first.disk());
    first.write_for(9);
    for _ in 0..7 {
        second.put("other");
        second.pass(2);
    }
    first.pass(5);
    second.pass(5);
    first.store.objects.lock().extend(second.store.objects.lock().clone());

    let timelines = first.store.timelines();
    assert_eq!((timelines.len(), first.store.problems()), (1, vec![]));
    first.assert_restores([3]);
    for target in [Target::Latest, Target::Revision(8), Target::Time(first.node.wall_us() - 9_000_000)] {
        let error = first.store.restore(target).unwrap_err();
        assert!(error.contains("+1: from") && error.contains("+2: from"), "{error}");
    }
    let mut ends = [1, 2].map(|branch| {
        let mut report = &*first.store;
        let mut recovery =
            ArchiveReader::new(&*first.store, Arc::new(MemDisk::new()), Path::new("/s"), &mut report);
        recovery.choose_branch(branch);
        recovery.restore_to(&timelines, Target::Latest).unwrap().point.revision
    });
    ends.sort_unstable();
    assert_eq!(ends, [second.revision(), first.revision()]);
}

/// An idle original, and a clone that has appended to its timeline. The original has archived all but `unarchived` puts.
fn idle_original_and_clone(unarchived: usize) -> (World, World) {
    let mut original = World::new(|_| {});
    original.write_for(5);
    original.pass(15);
    (0..unarchived).for_each(|_| original.put("shared"));
    let mut clone = World::new(|it| (it.store, it.config.now_ms) = (original.store.clone(), 7));
    clone.node.now.set(original.node.now().as_nanos());
    clone.boot(original.disk());
    clone.write_for(10);
    clone.pass(5);
    original.node.now.set(clone.node.now().as_nanos());
    (original, clone)
}

#[test]
fn a_clone_that_has_stopped_does_not_take_the_place_of_an_idle_original() {
    for unarchived in [0, 2] {
        let (mut original, clone) = idle_original_and_clone(unarchived);
        let during = Target::Time(clone.node.wall_us() - 10_000_000);
        original.pass(70);
        for target in [Target::Latest, during] {
            assert!(original.store.restore(target).unwrap_err().contains("choose one with --timeline"));
        }
        original.store.restore(Target::Time(1_002_500_000)).unwrap();
        original.write_for(10);
        let error = original.store.restore(during).unwrap_err();
        assert!(error.contains("another cluster had continued timeline 1 after Raft index"), "{error}");
    }
}

/// Each time that the original's base is due, it finds a newer one of the clone.
#[test]
fn the_bases_of_a_clone_do_not_keep_an_idle_original_from_noticing_it() {
    let mut original = World::new(|it| {
        (it.settings.base_interval, it.settings.retention) =
            (Duration::from_secs(40), Duration::from_secs(9000));
    });
    original.write_for(10);
    original.pass(10);
    let mut clone = World::new(|it| {
        (it.store, it.config.now_ms, it.settings.base_interval) =
            (original.store.clone(), 7, Duration::from_secs(10));
    });
    clone.node.now.set(original.node.now().as_nanos());
    clone.boot(original.disk());
    clone.write_for(12);
    original.node.now.set(clone.node.now().as_nanos());
    for _ in 0..50 {
        clone.write_for(1);
        original.pass(1);
    }
    assert_eq!(original.store.timelines().len(), 2);
}

#[test]
fn a_clone_does_not_follow_an_idle_original_to_its_new_timeline() {
    for unarchived in [0, 2] {
        let (mut original, mut clone) = idle_original_and_clone(unarchived);
        for _ in 0..200 {
            original.pass(1);
            clone.write_for(1);
        }
        assert_eq!(original.store.timelines().len(), 2);
        assert!(clone.status(0).is_not_owner && original.status(0).is_not_owner);
        assert!(clone.store.restore(Target::Latest).unwrap_err().contains("choose one with --timeline"));
        let own = &original.store.timelines()[1..];
        assert_eq!(original.store.restore_from(own, Target::Latest), Ok(original.content()));
    }
}
