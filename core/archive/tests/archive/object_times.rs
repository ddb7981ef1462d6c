//! A restore by time checks the members' clocks against the store's.

use crate::world::{Content, Fault, SECOND, World};
use archive::{ArchiveReader, Target};
use std::path::Path;
use std::sync::Arc;
use vfs::mem::MemDisk;

fn world(clock_error_s: i64) -> World {
    World::new(|it| (it.dates_objects, it.node.clock_error_us) = (true, clock_error_s * 1_000_000))
}

/// Writes before and after a quiet time, and returns that with the state and the revision then.
fn write_around(world: &mut World) -> (Target, Content, i64) {
    world.write_for(20);
    world.pass(12);
    let moment = (Target::Time(world.node.now.get() / 1000), world.content(), world.revision());
    world.pass(3);
    world.write_for(40);
    world.pass(40);
    moment
}

#[test]
fn a_clock_that_is_wrong_throughout_gives_only_an_earlier_revision() {
    for clock_error_s in [-20, 20] {
        let mut world = world(clock_error_s);
        let (time, _, revision) = write_around(&mut world);
        let (store, mut report) = (&*world.store, &*world.store);
        let mut recovery = ArchiveReader::new(store, Arc::new(MemDisk::new()), Path::new("/s"), &mut report);
        let error = recovery.restore_to(&store.timelines(), time).unwrap_err();
        let (_, earlier) = error.earlier().unwrap();
        assert!((revision - 20..=revision).contains(&earlier), "{earlier} for {revision}: {error}");
    }
}

#[test]
fn an_outage_is_no_wrong_clock() {
    let mut world = world(0);
    world.write_for(10);
    *world.store.fault.lock() = Fault::Full;
    world.put("unsent");
    let moment = (world.node.now.get() + SECOND / 2) / 1000;
    let content = world.content();
    world.pass(1);
    world.write_for(60);
    *world.store.fault.lock() = Fault::None;
    world.write_for(10);
    assert_eq!(world.store.restore(Target::Time(moment)), Ok(content));
    assert_eq!(*world.store.warnings.lock(), "");
}

#[test]
fn a_copy_of_an_archive_restores_with_a_warning() {
    for copied_at_us in [5, u64::MAX / 2] {
        let mut world = world(0);
        let (time, content, _) = write_around(&mut world);
        world.store.times.lock().1.values_mut().for_each(|time_us| *time_us = copied_at_us);
        assert_eq!(world.store.restore(time), Ok(content));
        assert!(world.store.warnings.lock().contains("times of a copy"));
    }
}
