//! Targets, and archives with bad objects.

use crate::world::{Fault, World};
use archive::{ArchiveReader, Cause, Host, Segment, Target};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use vfs::mem::MemDisk;

#[test]
fn a_time_includes_exactly_the_writes_before_it() {
    let mut world = World::new(|it| it.settings.base_interval = Duration::from_secs(4));
    let mut times = Vec::new();
    for step in 0..40 {
        world.put("v");
        times.push((world.node.wall_us(), world.content()));
        world.pass(u64::from(step % 4 == 0));
    }
    world.pass(5);
    for (time_us, content) in times {
        assert_eq!(world.store.restore(Target::Time(time_us)), Ok(content));
    }
    assert!(!world.store.warnings.lock().contains("restart"));
    assert!(world.store.restore(Target::Time(5)).unwrap_err().contains("does not hold the state at 5"));
}

#[test]
fn a_bad_segment_is_named_with_a_point_that_does_restore() {
    let mut world = World::new(|_| {});
    world.write_for(12);
    world.pass(5);
    let (store, names) = (&world.store, world.store.names(".log"));
    for name in &names[1..names.len() - 1] {
        let sound = store.objects.lock().remove(name).unwrap();
        let flipped = [&sound[..40], &[!sound[40]], &sound[41..]].concat();
        let other = store.objects.lock()[&names[0]].clone();
        for bad in [None, Some(flipped), Some(sound[..20].to_vec()), Some(vec![]), Some(other)] {
            let named = if bad.is_some() { name } else { &name[..name.rfind('/').unwrap() + 17] };
            store.objects.lock().extend(bad.map(|bad| (name.clone(), bad)));
            let error = store.restore(Target::Latest).unwrap_err();
            assert!(error.contains(named), "{error}");
            let point: Vec<&str> =
                error.split_once("last reachable point is ").unwrap().1.split(' ').collect();
            let revision = point[1].parse().unwrap();
            world.assert_restores([revision]);
            assert_eq!(
                store.restore(Target::Time(point[3].parse().unwrap())).unwrap(),
                world.history[&revision]
            );
            assert_eq!(store.restore(Target::Revision(revision + 1)), Err(error.clone()));
            assert_eq!(store.problems(), [error]);
        }
        store.objects.lock().insert(name.clone(), sound);
    }
}

#[test]
fn a_corrupt_base_falls_back_to_an_older_one() {
    let mut world = World::new(|it| it.settings.base_interval = Duration::from_secs(5));
    world.write_for(12);
    world.pass(5);
    let bases = world.store.names(".db");
    assert!(bases.len() > 2);
    for (count, name) in bases.iter().rev().enumerate() {
        assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
        world.store.objects.lock().get_mut(name).unwrap()[100] ^= 1;
        assert_eq!(world.store.problems().len(), count + 1);
    }
    let error = world.store.restore(Target::Latest).unwrap_err();
    assert!(error.contains(&bases[0]) && error.ends_with("no point is reachable"), "{error}");
}

#[test]
fn two_clusters_at_one_url_need_a_choice() {
    let mut first = World::new(|_| {});
    let mut second = World::new(|it| (it.store, it.settings.cluster.0) = (first.store.clone(), 9));
    first.write_for(5);
    second.write_for(9);
    assert!(first.store.restore(Target::Latest).unwrap_err().contains("choose one with --timeline"));
}

#[test]
fn a_later_format_is_told_from_corruption() {
    let error = Segment::decode(b"oxetcdlg\x02\0\0\0\0\0\0\0").unwrap_err();
    assert!(error.starts_with("has format version 2"), "{error}");
}

#[test]
fn a_time_among_writes_that_a_crash_left_undated_fails_with_the_choices() {
    let mut world = World::new(|_| {});
    world.pass(1);
    world.put("v");
    let time_us = world.node.wall_us();
    world.pass(1);
    world.restart();
    world.pass(5);
    let error = world.store.restore(Target::Time(time_us)).unwrap_err();
    assert!(error.contains("after a restart") && error.contains("revisions 1 to 2"), "{error}");
}

#[test]
fn a_time_after_the_last_heartbeat_fails_and_one_before_it_restores() {
    let mut world = World::new(|_| {});
    world.write_for(5);
    world.pass(200);
    let idle_us = world.node.wall_us() - 70_000_000;
    *world.store.fault.lock() = Fault::Full;
    world.write_for(5);
    assert_eq!(world.store.restore(Target::Time(idle_us)).unwrap(), world.history[&6]);
    let error = world.store.restore(Target::Time(world.node.wall_us())).unwrap_err();
    assert!(error.contains("complete only up to") && error.ends_with("revision 6"), "{error}");
}

#[test]
fn a_heartbeat_shows_that_the_newest_segments_were_lost() {
    let mut world = World::new(|_| {});
    world.write_for(10);
    world.pass(20);
    let last = world.store.names(".log").pop().unwrap();
    world.store.objects.lock().remove(&last);
    assert!(world.store.restore(Target::Latest).unwrap_err().contains("are missing"));
    assert_eq!(world.store.problems().len(), 1);
}

#[test]
fn verify_finds_a_base_whose_keys_are_not_what_the_log_gives() {
    let [ours, theirs] = ["ours", "them"].map(|value| {
        let mut world = World::new(|it| it.settings.base_interval = Duration::from_secs(8));
        world.pass(1);
        world.put(value);
        world.pass(15);
        world
    });
    let [own, other] = [&ours, &theirs].map(|world| world.store.names(".db").pop().unwrap());
    assert_eq!(ours.store.problems(), Vec::<String>::new());
    let object = theirs.store.objects.lock()[&other].clone();
    ours.store.objects.lock().insert(own, object);
    let problems = ours.store.problems();
    assert!(matches!(&problems[..], [one] if one.contains("the keys differ")), "{problems:?}");
}

#[test]
fn objects_that_expire_after_the_listing_are_not_called_corrupt() {
    let mut world = World::new(|it| {
        (it.settings.base_interval, it.settings.retention) = (Duration::from_secs(5), Duration::from_secs(20))
    });
    world.write_for(30);
    let listed = world.store.timelines();
    world.write_for(15);
    let (disk, mut report) = (Arc::new(MemDisk::new()), &*world.store);
    let mut recovery = ArchiveReader::new(&*world.store, disk, Path::new("/s"), &mut report);
    assert_eq!(recovery.check_timeline(&listed[0]).map(|found| found.problems), Ok(vec![]));
    let error = recovery.restore_to(&listed, Target::Revision(listed[0].bases[0].at.revision)).unwrap_err();
    assert_eq!(error.cause(), Cause::Expired, "{error}");
}

#[test]
fn an_unreadable_store_is_not_called_corrupt() {
    let mut world = World::new(|_| {});
    world.write_for(10);
    *world.store.fault.lock() = Fault::DeniesReads;
    let (listed, mut report) = (world.store.timelines(), &*world.store);
    let mut recovery =
        ArchiveReader::new(&*world.store, Arc::new(MemDisk::new()), Path::new("/s"), &mut report);
    for error in [
        recovery.restore_to(&listed, Target::Latest).unwrap_err(),
        recovery.check_timeline(&listed[0]).unwrap_err(),
    ] {
        assert!(error.cause() == Cause::Store && !error.to_string().contains("reachable"), "{error}");
    }
}

#[test]
fn changes_are_listed_once_from_a_time_on_also_across_bases_and_a_gap() {
    let mut world = World::new(|it| it.settings.base_interval = Duration::from_secs(8));
    world.write_for(10);
    let since_us = world.node.wall_us();
    world.write_for(30);
    world.pass(5);
    let list = |prefix: &str| {
        let (mut revisions, mut report) = (Vec::new(), &*world.store);
        let mut recovery =
            ArchiveReader::new(&*world.store, Arc::new(MemDisk::new()), Path::new("/s"), &mut report);
        let problems =
            recovery.changes(&world.store.timelines(), (prefix.as_bytes(), since_us), &mut |change| {
                revisions.push(change.revision);
                ControlFlow::Continue(())
            });
        (revisions, problems.unwrap().len())
    };
    assert_eq!(list(""), ((12..=41).collect(), 0));
    assert_eq!(list("k0"), ((16..=41).step_by(5).collect(), 0));
    let lost = world.store.names(".log").swap_remove(6);
    world.store.objects.lock().remove(&lost);
    let (revisions, problems) = list("");
    assert!(problems == 1 && revisions.len() < 30 && revisions.is_sorted_by(|a, b| a < b), "{revisions:?}");
    assert_eq!([revisions[0], revisions[revisions.len() - 1]], [12, 41]);
}
