//! A cluster that is put back on an old copy of its data directories.

use crate::world::{Fault, World};
use archive::{Host, Problem, Target};
use proto::etcdserverpb::alarm_request::AlarmAction;
use std::path::Path;
use std::time::Duration;
use vfs::mem::MemDisk;
use vfs::{Disk, OpenMode};

/// A cluster, and a copy of its disk that lacks five archived writes.
fn cluster_and_old_copy() -> (World, MemDisk) {
    let mut world =
        World::new(|it| (it.node.keeps_alarms, it.settings.retention) = (true, Duration::from_secs(20)));
    world.write_for(5);
    world.pass(5);
    let copy = world.disk();
    world.write_for(5);
    world.pass(5);
    (world, copy)
}

fn has_alarm(world: &World) -> bool {
    world.node.view().unwrap().state.alarms.contains(&apply::Alarm::ROLLBACK)
}

#[test]
fn a_rolled_back_cluster_leaves_the_archive_alone_until_the_alarm_is_disarmed() {
    let (mut world, copy) = cluster_and_old_copy();
    let (newest, objects) = (world.content(), world.store.names(""));
    world.boot(copy);
    for _ in 0..2 {
        world.pass(200);
        assert!(has_alarm(&world));
        assert_eq!(world.status(0).problem, Some(Problem::RolledBack));
        assert_eq!(world.store.names(""), objects);
        world.restart();
    }
    assert_eq!(world.store.restore(Target::Latest), Ok(newest));

    world.pass(1);
    world.node.set_rollback_alarm(AlarmAction::Deactivate);
    world.write_for(2);
    assert_eq!(world.status(0).problem, Some(Problem::NotOwner));
    assert!(world.store.restore(Target::Latest).unwrap_err().contains("choose one with --timeline"));
    world.take_over();
    for _ in 0..2 {
        world.pass(30);
        assert!(!has_alarm(&world));
        assert_eq!(world.status(0).problem, None);
        assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
        world.restart();
    }
}

#[test]
fn a_target_that_is_down_is_no_evidence_until_it_returns() {
    // The cluster stays below the archived index, passes it, or purges it from its WAL.
    for writes in [1, 10, 400] {
        let (mut world, copy) = cluster_and_old_copy();
        world.config.snapshot_count = 20;
        *world.store.fault.lock() = Fault::Unreachable;
        world.boot(copy);
        world.write_for(writes);
        assert!(!has_alarm(&world));
        *world.store.fault.lock() = Fault::None;
        world.pass(5);
        assert!(has_alarm(&world), "{writes}");
    }
}

#[test]
fn a_restart_raises_no_alarm_although_a_clone_has_taken_the_old_timeline() {
    let (mut original, _) = cluster_and_old_copy();
    let mut clone = World::new(|it| (it.store, it.config.now_ms) = (original.store.clone(), 7));
    clone.node.now.set(original.node.now().as_nanos());
    clone.boot(original.disk());
    clone.write_for(10);
    original.write_for(20);
    original.restart();
    original.pass(10);
    assert!(!has_alarm(&original));
}

#[test]
fn a_timeline_of_peers_that_knew_of_none_hides_no_rollback() {
    let (mut world, copy) = cluster_and_old_copy();
    let origin = Path::new("/data/member/backup-origin");
    let mut recorded = vec![0; 4096];
    let length = copy.open(origin, OpenMode::Read).unwrap().read_at(0, &mut recorded).unwrap();
    for directory in ["member", "other-1", "other-2"] {
        for file in ["backup-origin", "backup-claim"] {
            copy.remove_file(&Path::new("/data").join(directory).join(file)).unwrap();
        }
    }
    world.boot(copy);
    world.write_for(10);
    assert!(!has_alarm(&world) && world.store.timelines().len() == 2);

    // As a member that has the record, and starts last.
    let late = world.disk();
    late.open(origin, OpenMode::Create { mode: 0o600 }).unwrap().write_at(0, &recorded[..length]).unwrap();
    world.boot(late);
    world.pass(10);
    assert!(has_alarm(&world));
    assert!(world.store.restore(Target::Latest).is_err());
}
