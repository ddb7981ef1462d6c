//! What reaches the store, and when.

use crate::world::{Fault, SECOND, World};
use archive::{Event, Host, Store, Target};
use proto::etcdserverpb::{
    AuthRoleAddRequest, CompactionRequest, DeleteRangeRequest, InternalRaftRequest, LeaseGrantRequest,
    LeaseRevokeRequest, PutRequest,
};
use std::time::Duration;
use stdx::prng::Prng;
use vfs::mem::{Op, OpKind};

fn random_request(random: &mut Prng, revision: i64) -> InternalRaftRequest {
    let (mut request, id) = (InternalRaftRequest::default(), 1 + random.below(3).cast_signed());
    let key = format!("k{}", random.below(5)).into();
    match random.below(9) {
        0 => request.lease_grant = Some(LeaseGrantRequest { id, ttl: id * id }),
        1 => request.lease_revoke = Some(LeaseRevokeRequest { id }),
        2 => request.auth_role_add = Some(AuthRoleAddRequest { name: format!("r{revision}") }),
        3 => request.compaction = Some(CompactionRequest { revision: revision + 1 - id, physical: true }),
        4 => request.delete_range = Some(DeleteRangeRequest { key, range_end: "k4".into(), prev_kv: false }),
        _ => request.put = Some(PutRequest { key, value: "v".into(), lease: id / 3, ..Default::default() }),
    }
    request
}

#[test]
fn every_revision_restores_exactly_after_crashes_pauses_and_store_faults() {
    for seed in 0..30 {
        println!("seed {seed}");
        let (mut world, mut random) =
            (World::new(|it| it.settings.base_interval = Duration::from_secs(20)), Prng::new(seed));
        world.pass(1);
        for _ in 0..150 {
            let number = random.below(3) as usize;
            match random.below(20) {
                0 => world.restart(),
                1 => world.archivers[number] = world.archiver(number),
                2 | 3 => world.archivers[number].is_paused ^= true,
                4 => {
                    *world.store.fault.lock() =
                        [Fault::Unreachable, Fault::Full, Fault::LosesResponses][number]
                }
                5 | 6 => *world.store.fault.lock() = Fault::None,
                7..=10 => world.pass(1 + number as u64),
                _ => world.propose(random_request(&mut random, world.revision())),
            }
        }
        *world.store.fault.lock() = Fault::None;
        world.archivers[1].is_paused = false;
        world.pass(10);
        assert_eq!((world.store.timelines().len(), world.store.problems()), (1, vec![]));
        assert_eq!((world.status(1).lag, world.status(1).revision), (Duration::ZERO, world.revision()));
        world.assert_restores(world.history.keys().copied());
    }
}

#[test]
fn followers_upload_only_what_the_leader_does_not_and_the_lag_stays_in_bounds() {
    let mut world = World::new(|_| {});
    for second in 0..60 {
        if second == 30 {
            assert_eq!(world.status(1).uploaded_bytes + world.status(2).uploaded_bytes, 0);
            world.archivers[0].is_paused = true;
        }
        world.write_for(1);
        assert!(world.status(2).lag <= Duration::from_secs(5), "{second}: {:?}", world.status(2));
        assert!(world.store.timelines()[0].ranges()[0].last.revision >= world.revision() - 4);
    }
    world.pass(5);
    let names = [".db", ".log"].map(|suffix| world.store.names(suffix));
    let notes = world.store.names("").len();
    world.pass(600);
    assert_eq!(
        [".db", ".log"].map(|suffix| world.store.names(suffix)),
        names,
        "an idle cluster archives nothing"
    );
    assert!(world.store.names("").len() <= notes + 3, "each member keeps one heartbeat");
}

#[test]
fn a_follower_does_not_read_the_entries_that_the_leader_has_archived() {
    let mut world = World::new(|it| (it.config.segment_size_bytes, it.config.retention.wals) = (512, 0));
    world.write_for(2);
    world.pass(5);
    world.archivers.truncate(2);
    let mut wal_reads = [0; 2];
    for (number, reads) in wal_reads.iter_mut().enumerate() {
        world.archivers[1].is_paused = number == 0;
        world.pass(5);
        let disk = world.node.machine.borrow().disk.clone();
        disk.record_trace();
        for _ in 0..100 {
            world.put(&"v".repeat(512));
            world.step(1);
        }
        world.pass(5);
        let is_wal_read = |op: &&Op| op.kind == OpKind::Read && op.path.extension() == Some("wal".as_ref());
        *reads = disk.trace().iter().filter(is_wal_read).count();
    }
    let [leader, both] = wal_reads;
    assert!(leader >= 100 && both < leader + leader / 4, "{wal_reads:?}");
    assert_eq!((world.status(1).revision, world.status(1).uploaded_bytes), (world.revision(), 0));
    world.archivers[0].is_paused = true;
    world.write_for(2);
    world.pass(5);
    assert_eq!((world.store.timelines().len(), world.store.problems()), (1, vec![]));
    world.assert_restores([world.revision()]);
}

#[test]
fn followers_stay_on_a_timeline_that_ends_in_a_membership_change() {
    let mut world = World::new(|_| {});
    world.write_for(5);
    world.pass(5);
    world.node.events.take();
    world.write_for(1);
    world.add_learner();
    world.pass(5);
    world.write_for(1);
    world.pass(5);
    assert_eq!((world.node.events.take(), world.status(1).revision), (vec![], world.revision()));
}

#[test]
fn followers_start_the_archive_if_the_leader_does_not_archive() {
    let mut world = World::new(|_| {});
    world.archivers[0].is_paused = true;
    world.write_for(5);
    world.pass(5);
    assert_eq!(world.store.names(".db").len(), 1);
    world.assert_restores(2..=6);
}

#[test]
fn an_outage_longer_than_the_wal_shows_as_lag_and_ends_in_a_new_timeline() {
    let mut world = World::new(|it| (it.config.snapshot_count, it.config.retention.wals) = (5, 2));
    world.write_for(10);
    *world.store.fault.lock() = Fault::Unreachable;
    world.write_for(100);
    assert!(world.status(0).lag >= Duration::from_secs(100) && world.status(0).failures > 0);
    let in_outage = world.node.wall_us() - 50_000_000;
    *world.store.fault.lock() = Fault::None;
    world.write_for(10);
    world.pass(5);
    assert_eq!((world.store.timelines().len(), world.status(2).lag), (2, Duration::ZERO));
    world.assert_restores([5, 115, 121]);
    assert!(world.store.restore(Target::Revision(50)).unwrap_err().contains("does not hold revision 50"));
    assert!(world.store.restore(Target::Time(in_outage)).unwrap_err().contains("between two timelines"));
}

#[test]
fn another_history_with_equal_ids_terms_and_indexes_gets_its_own_timeline() {
    for writes_before_archiving in [0, 10, 20] {
        let mut world = World::new(|_| {});
        world.write_for(5);
        let copy = world.disk();
        world.restart();
        world.write_for(10);
        world.pass(5);
        let (old, objects) = (world.content(), world.store.objects.lock().clone());
        world.boot(copy);
        (0..writes_before_archiving).for_each(|_| world.put("other"));
        world.write_for(12);
        world.pass(5);
        assert!(objects.iter().all(|(name, object)| world.store.objects.lock()[name] == *object));
        let timelines = world.store.timelines();
        assert_eq!(timelines.len(), 2);
        assert_eq!(world.store.restore_from(&timelines[..1], Target::Latest), Ok(old));
        world.take_over();
        assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
        world.assert_restores([3]);
        let shared = world.store.restore(Target::Revision(12));
        if writes_before_archiving == 0 {
            assert!(shared.unwrap_err().contains("choose one with --timeline"));
            assert_eq!(
                world.store.restore_from(&timelines[1..], Target::Revision(12)).unwrap(),
                world.history[&12]
            );
        }
    }
}

#[test]
fn a_leader_takes_one_base_after_another_program_has_written_its_database() {
    for (is_foreign, bases) in [(false, 1), (true, 2)] {
        let mut world = World::new(|_| {});
        world.write_for(5);
        world.settings.is_backend_foreign = is_foreign;
        world.restart();
        world.write_for(30);
        assert_eq!(world.store.names(".db").len(), bases);
    }
}

#[test]
fn a_clone_that_runs_at_the_same_time_never_mixes_into_the_original() {
    let mut first = World::new(|_| {});
    first.write_for(5);
    first.pass(5);
    let mut second = World::new(|it| (it.store, it.config.now_ms) = (first.store.clone(), 7));
    second.node.now.set(first.node.now().as_nanos());
    second.boot(first.disk());
    for _ in 0..50 {
        first.write_for(1);
        second.put("clone");
        second.pass(1);
    }
    first.pass(5);
    second.pass(5);
    let timelines = first.store.timelines();
    let ends: Vec<_> =
        timelines.chunks(1).map(|one| first.store.restore_from(one, Target::Latest).unwrap()).collect();
    assert!(ends.len() == 2 && ends.contains(&first.content()) && ends.contains(&second.content()));
}

#[test]
fn retention_keeps_the_whole_window_and_the_last_base_and_other_clusters() {
    let mut other = World::new(|it| it.settings.cluster.0 = 9);
    other.write_for(5);
    let foreign = other.store.names("");
    let mut world =
        World::new(|it| (it.store, it.settings.retention) = (other.store.clone(), Duration::from_secs(30)));
    world.node.now.set(2000 * SECOND);
    world.restart();
    world.write_for(5);
    let copy = world.disk();
    world.write_for(5);
    world.boot(copy);
    world.take_over();
    world.write_for(160);
    for _ in 0..20 {
        world.write_for(7);
        let oldest = Target::Time(world.node.wall_us() - 30_000_000);
        assert_eq!(
            world.store.restore_from(&world.store.timelines()[1..], oldest).unwrap(),
            world.history[&(world.revision() - 29)]
        );
    }
    world.pass(300);
    let timelines = world.store.timelines();
    assert_eq!((timelines.len(), timelines[1].bases.len(), timelines[1].segments.len()), (2, 1, 1));
    assert!(foreign.iter().all(|name| world.store.objects.lock().contains_key(name)));
    assert_eq!(world.store.restore_from(&timelines[1..], Target::Latest), Ok(world.content()));
}

#[test]
fn lost_objects_are_made_up_for_by_a_new_base() {
    for (suffix, lost) in [("", 0..99), (".db", 0..1), (".log", 2..3), (".log", 3..99), (".log", 0..99)] {
        let mut world = World::new(|_| {});
        world.write_for(10);
        world.pass(5);
        let names = world.store.names(suffix);
        world.store.delete(&names[lost.start..lost.end.min(names.len())]).unwrap();
        assert_ne!(world.store.restore(Target::Latest), Ok(world.content()));
        world.pass(1900);
        assert_eq!(world.store.restore(Target::Latest), Ok(world.content()), "{suffix}");
    }
}

#[test]
fn a_base_that_reads_back_wrong_is_not_kept() {
    let mut world = World::new(|it| *it.store.fault.lock() = Fault::CorruptsBases);
    world.write_for(10);
    assert!(world.store.names(".db").is_empty() && world.status(0).lag >= Duration::from_secs(10));
    assert_eq!(world.status(0).revision, 0);
    *world.store.fault.lock() = Fault::None;
    world.pass(20);
    world.assert_restores([11]);
}

#[test]
fn a_stalled_base_upload_does_not_push_the_database_over_its_quota() {
    let size = |world: &World| world.node.machine.borrow().member.applier().file().size_bytes();
    let rewrite = |world: &mut World| {
        for key in 0..100 {
            let put = PutRequest {
                key: format!("{key}").into(),
                value: vec![0; 3000].into(),
                ..Default::default()
            };
            world.propose(InternalRaftRequest { put: Some(put), ..Default::default() });
            let revision = world.revision();
            world.node.machine.get_mut().compact(revision);
        }
    };
    let mut world = World::new(|it| {
        rewrite(it);
        (it.settings.quota_bytes, it.stalls_chores) = (size(it) * 3 / 2, true);
    });
    world.archivers.truncate(1);
    world.pass(1);
    rewrite(&mut world);
    world.put("v");
    assert!(size(&world) < world.settings.quota_bytes);
    world.stalls_chores = false;
    world.pass(5);
    let has_given_up =
        |event: &Event| matches!(event, Event::Failed(error) if error.to_string().contains("grew"));
    assert!(world.node.events.borrow().iter().any(has_given_up));
    world.assert_restores([world.revision()]);
}

#[test]
fn a_base_that_cannot_be_read_back_is_reported_and_not_uploaded_again() {
    let mut world = World::new(|it| *it.store.fault.lock() = Fault::DeniesReads);
    world.write_for(60);
    assert!(world.store.names(".db").len() == 1 && world.status(0).failures > 0);
}

#[test]
fn a_clock_that_jumps_ahead_neither_hastens_nor_ends_expiry() {
    let mut world = World::new(|it| {
        (it.settings.base_interval, it.settings.retention) =
            (Duration::from_secs(10), Duration::from_secs(60))
    });
    world.write_for(30);
    world.node.clock_error_us = 1 << 40;
    world.write_for(10);
    world.assert_restores([2]);
    world.node.clock_error_us = 0;
    world.write_for(120);
    assert!(world.store.timelines()[0].bases[0].at.revision > 60);
}
