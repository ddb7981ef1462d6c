//! Restores to a time when clocks were wrong.

use crate::world::{Content, Fault, SECOND, World};
use archive::{Host, Target};
use proto::etcdserverpb::{DeleteRangeRequest, InternalRaftRequest};
use std::time::Duration;

const HOUR_US: i64 = 3_600_000_000;

fn world() -> World {
    World::new(|it| it.node.now.set(1_000_000 * SECOND))
}

/// Writes for `seconds` with the clock wrong by `error_us`. Returns true times with their states.
fn write(world: &mut World, error_us: i64, seconds: u64) -> Vec<(u64, Content)> {
    world.node.clock_error_us = error_us;
    let second = |_| {
        world.write_for(1);
        (world.node.now().as_nanos() / 1000 - 500_000, world.content())
    };
    (0..seconds).map(second).collect()
}

#[track_caller]
fn assert_exact(world: &World, points: &[(u64, Content)]) {
    for (time_us, content) in points {
        assert_eq!(world.store.restore(Target::Time(*time_us)).as_ref(), Ok(content), "{time_us}");
    }
}

#[test]
fn a_clock_that_was_wrong_for_a_moment_leaves_every_time_exact() {
    for error_us in [HOUR_US, -HOUR_US, 7_000_000, -7_000_000] {
        let mut world = world();
        let points =
            [write(&mut world, 0, 12), write(&mut world, error_us, 3), write(&mut world, 0, 12)].concat();
        world.pass(20);
        assert_exact(&world, &points);
    }
}

#[test]
fn a_boot_with_a_wrong_clock_spares_the_other_times_also_in_format_1() {
    for (error_us, has_notes) in
        [(-24 * HOUR_US, true), (24 * HOUR_US, true), (-24 * HOUR_US, false), (24 * HOUR_US, false)]
    {
        let mut world = world();
        let before = write(&mut world, 0, 12);
        world.pass(5);
        world.node.clock_error_us = error_us;
        world.restart();
        let during = write(&mut world, error_us, 8);
        let after = write(&mut world, 0, 12);
        world.pass(5);
        if !has_notes {
            world.store.drop_notes();
        }
        assert_exact(&world, &before[..11]);
        assert_exact(&world, &after[..11]);
        for (time_us, content) in during {
            let restored = world.store.restore(Target::Time(time_us));
            assert!(
                restored.as_ref().map_or_else(|error| error.contains("exactly"), |it| *it == content),
                "{time_us}"
            );
        }
    }
}

#[test]
fn a_time_that_the_clock_showed_twice_or_skipped_fails_with_the_choices() {
    for (error_us, has_notes) in [(-6_000_000, true), (-6_000_000, false), (6_000_000, true)] {
        let mut world = world();
        let points = write(&mut world, 0, 30);
        write(&mut world, error_us, 30);
        if !has_notes {
            world.store.drop_notes();
        }
        let time_us = points[29].0.saturating_add_signed(error_us / 2);
        let error = world.store.restore(Target::Time(time_us)).unwrap_err();
        assert!(error.contains("one of the revisions") && error.contains("--to-revision"), "{error}");
    }
}

#[test]
fn a_change_soon_after_a_step_back_counts_although_its_time_is_close_to_the_previous_one() {
    for pause in 2..=4 {
        let mut world = World::new(|it| {
            it.node.now.set(1_000_000 * SECOND);
            it.node.clock_error_us = 4_000_000;
        });
        write(&mut world, 4_000_000, 3);
        world.pass(2);
        // The last entry before the step changes nothing.
        let delete_range = Some(DeleteRangeRequest { key: "none".into(), ..Default::default() });
        world.propose(InternalRaftRequest { delete_range, ..Default::default() });
        world.node.clock_error_us = 0;
        world.pass(pause);
        let after = write(&mut world, 0, 5);
        world.pass(20);
        for (time_us, content) in after {
            let restored = world.store.restore(Target::Time(time_us));
            let is_right =
                restored.as_ref().map_or_else(|error| error.contains("exactly"), |it| *it == content);
            assert!(is_right, "{pause} {time_us}");
        }
    }
}

#[test]
fn retention_is_neither_stopped_by_a_clock_set_after_boot_nor_hastened_by_a_boot_in_the_future() {
    let retaining = |error_us| {
        World::new(|it| {
            (it.settings.base_interval, it.settings.retention) =
                (Duration::from_secs(10), Duration::from_secs(60));
            it.node.now.set(1_000_000 * SECOND);
            it.node.clock_error_us = error_us;
        })
    };
    let mut late = retaining(-100 * HOUR_US);
    late.pass(2);
    write(&mut late, 0, 150);
    assert!(late.store.names(".db").len() <= 9);

    let mut early = retaining(0);
    write(&mut early, 0, 40);
    early.node.clock_error_us = 100 * HOUR_US;
    early.restart();
    early.write_for(15);
    early.assert_restores([2]);
}

#[test]
fn a_clock_that_a_restart_corrects_never_gives_a_wrong_state() {
    let cases = [20_000_000, -20_000_000, 8_000_000, -8_000_000, HOUR_US, -HOUR_US];
    for (error_us, is_stepped) in cases.into_iter().flat_map(|error_us| [(error_us, false), (error_us, true)])
    {
        let mut world = world();
        let before = write(&mut world, 0, 30);
        world.pass(1);
        world.node.clock_error_us = error_us;
        if !is_stepped {
            world.restart();
        }
        let during = write(&mut world, error_us, 2);
        world.pass(4);
        world.node.clock_error_us = 0;
        world.restart();
        let after = write(&mut world, 0, 40);
        world.pass(20);
        for (time_us, content) in [&before[..], &during, &after].concat() {
            let restored = world.store.restore(Target::Time(time_us));
            let is_right =
                restored.as_ref().map_or_else(|error| error.contains("exactly"), |it| *it == content);
            assert!(is_right, "{error_us} {is_stepped} {time_us}");
        }
        assert_exact(&world, &after[if error_us == HOUR_US { 0 } else { 30 }..]);
    }
}

#[test]
fn one_step_leaves_one_note_although_the_clock_jitters() {
    let mut world = world();
    write(&mut world, 0, 8);
    // Each segment from before the step that is uploaded after it renews the note.
    world.pass(4);
    (0..20).for_each(|jitter| drop(write(&mut world, HOUR_US + jitter, 1)));
    assert_eq!(world.store.names("").iter().filter(|name| name.contains("/clock_")).count(), 1);
}

#[test]
fn a_clock_that_was_behind_is_not_believed_because_the_archive_has_nothing_older() {
    let mut world = world();
    let before = write(&mut world, 0, 30);
    world.node.clock_error_us = -25_000_000;
    archive::Store::delete(&*world.store, &world.store.names("")).unwrap();
    world.restart();
    write(&mut world, -25_000_000, 15);
    let after = write(&mut world, 0, 10);
    world.pass(20);
    for (time_us, _) in before {
        assert!(world.store.restore(Target::Time(time_us)).is_err(), "{time_us}");
    }
    assert_exact(&world, &after[1..]);
}

#[test]
fn a_timeline_that_began_while_the_clock_was_behind_leaves_earlier_times_to_the_operators_choice() {
    let mut world = World::new(|it| {
        it.node.now.set(1_000_000 * SECOND);
        (it.config.snapshot_count, it.config.retention.wals) = (5, 2);
    });
    let before = write(&mut world, 0, 20);
    *world.store.fault.lock() = Fault::Unreachable;
    write(&mut world, 0, 100);
    world.restart();
    world.node.clock_error_us = -HOUR_US;
    world.pass(1);
    *world.store.fault.lock() = Fault::None;
    world.pass(20);
    let after = write(&mut world, 0, 10);
    world.pass(20);

    let (timelines, (time_us, content)) = (world.store.timelines(), &before[5]);
    let error = world.store.restore(Target::Time(*time_us)).unwrap_err();
    assert!(
        error.contains("a wrong clock dated one of the timelines; choose one with --timeline"),
        "{error}"
    );
    assert_eq!(world.store.restore_from(&timelines[..1], Target::Time(*time_us)).as_ref(), Ok(content));
    assert!(world.store.restore_from(&timelines[1..], Target::Time(*time_us)).is_err());
    assert_exact(&world, &after);
}

#[test]
fn a_clock_that_is_set_in_two_steps_never_gives_a_wrong_state() {
    for (second_us, seconds) in [(HOUR_US, 3), (-HOUR_US / 2, 3), (-HOUR_US / 2, 0), (-2 * HOUR_US, 0)] {
        let mut world = World::new(|it| {
            it.node.now.set(1_000_000 * SECOND);
            it.node.clock_error_us = -HOUR_US;
        });
        let first = write(&mut world, -HOUR_US, 5);
        let second = write(&mut world, second_us, seconds);
        world.step(1);
        let after = write(&mut world, 0, 10);
        world.pass(20);
        for (time_us, content) in [first, second].concat() {
            let restored = world.store.restore(Target::Time(time_us));
            let is_right =
                restored.as_ref().map_or_else(|error| error.contains("exactly"), |it| *it == content);
            assert!(is_right, "{second_us} {seconds} {time_us}");
        }
        assert_exact(&world, &after[1..]);
    }
}

/// The first archiver starts again, and so has no times for what was applied before.
fn restart_first_archiver(world: &mut World) {
    world.archivers[0] = world.archiver(0);
    world.node.feeds[0] = world.archivers[0].feed.clone();
}

#[test]
fn a_restarted_leader_leaves_entries_to_the_members_that_know_their_times() {
    for (fault, seconds) in [(Fault::None, 0), (Fault::Unreachable, 20)] {
        let mut world = world();
        world.pass(10);
        *world.store.fault.lock() = fault;
        let mut points = write(&mut world, 0, 2);
        restart_first_archiver(&mut world);
        points.extend(write(&mut world, 0, seconds));
        world.archivers[1..].iter_mut().for_each(|it| it.is_paused = true);
        *world.store.fault.lock() = Fault::None;
        world.pass(2);
        world.archivers[1].is_paused = false;
        world.pass(20);
        assert_exact(&world, &points);
    }
}

#[test]
fn a_member_that_knows_the_times_but_uploads_nothing_delays_the_backup_by_one_lag() {
    let mut world = world();
    world.pass(10);
    world.archivers[1..].iter_mut().for_each(|it| it.is_paused = true);
    let points = write(&mut world, 0, 2);
    restart_first_archiver(&mut world);
    world.pass(6);
    world.assert_restores([world.revision()]);
    assert!(world.store.restore(Target::Time(points[0].0)).unwrap_err().contains("exactly"));
}
