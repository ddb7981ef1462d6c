//! A backup that stops or loses data shows as lag; one that works is cheap.

use crate::world::{Fault, World};
use archive::{Event, Problem, Store, Target};
use std::time::Duration;

/// The documented alert: over a minute of lag, for five minutes.
fn alerts_with(world: &mut World, problem: Problem) {
    for _ in 0..5 {
        world.put("v");
        world.pass(60);
        let status = world.status(0);
        assert!(status.lag > Duration::from_secs(60) && status.problem == Some(problem), "{status:?}");
    }
}

#[test]
fn a_vanished_archive_raises_the_alert_for_an_hour_also_across_a_restart() {
    for (suffix, is_busy, restarts) in
        [("", true, false), ("", false, false), ("", false, true), (".db", true, false)]
    {
        let mut world = World::new(|_| {});
        world.write_for(30);
        world.store.delete(&world.store.names(suffix)).unwrap();
        if restarts {
            world.restart();
        }
        if is_busy {
            world.write_for(130)
        } else {
            world.pass(130)
        }
        assert_eq!(world.store.restore(Target::Latest).map(drop), Ok(()));
        alerts_with(&mut world, Problem::HistoryLost);
        world.pass(3600);
        assert_eq!(world.status(0).lag, Duration::ZERO);
    }
}

#[test]
fn a_lost_response_to_the_next_first_segment_does_not_hide_a_vanished_archive() {
    let mut world = World::new(|_| {});
    world.write_for(30);
    world.store.objects.lock().clear();
    world.restart();
    *world.store.fault.lock() = Fault::LosesResponsesToSegments;
    world.pass(10);
    assert_eq!(world.store.names(".log").len(), 1);
    *world.store.fault.lock() = Fault::None;
    world.pass(120);
    assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
    alerts_with(&mut world, Problem::HistoryLost);
}

#[test]
fn old_bases_that_a_lifecycle_rule_deletes_raise_the_alert() {
    let mut world = World::new(|it| {
        (it.settings.base_interval, it.settings.retention) =
            (Duration::from_secs(20), Duration::from_secs(9000))
    });
    world.write_for(70);
    world.store.delete(&world.store.names(".db")[..1]).unwrap();
    world.pass(80);
    alerts_with(&mut world, Problem::HistoryLost);
}

#[test]
fn failing_bases_beside_good_segments_raise_the_alert_until_one_succeeds() {
    let mut world = World::new(|it| it.settings.base_interval = Duration::from_secs(20));
    world.write_for(5);
    *world.store.fault.lock() = Fault::RejectsBases;
    world.write_for(90);
    alerts_with(&mut world, Problem::Base);
    world.assert_restores([world.revision()]);
    *world.store.fault.lock() = Fault::None;
    world.pass(400);
    assert_eq!([0, 1, 2].map(|member| world.status(member).lag), [Duration::ZERO; 3]);
}

#[test]
fn an_idle_cluster_notices_a_target_that_takes_no_writes() {
    let mut world = World::new(|_| {});
    world.pass(30);
    *world.store.fault.lock() = Fault::Full;
    world.pass(130);
    assert!(
        world.status(0).lag > Duration::from_secs(60) && world.status(0).problem == Some(Problem::Target)
    );
    *world.store.fault.lock() = Fault::None;
    world.pass(3);
    assert_eq!(world.status(0).lag, Duration::ZERO);
}

#[test]
fn a_full_target_is_pruned_also_when_the_wal_no_longer_reaches_the_archive() {
    for wals in [0, 2] {
        let mut world = World::new(|it| {
            (it.settings.base_interval, it.settings.retention) =
                (Duration::from_secs(10), Duration::from_secs(100));
            (it.config.snapshot_count, it.config.retention.wals) = (5, wals);
        });
        world.write_for(60);
        *world.store.quota.lock() = Some(world.store.used());
        world.write_for(120);
        assert!(world.node.events.borrow().iter().any(|event| matches!(event, Event::Pruned(_))));
        let last = world.store.timelines().pop().unwrap().ranges().pop().unwrap().last;
        assert!(last.revision > 100, "{last:?}");
    }
}

/// At $0.005 per 1,000 requests. An hourly sweep of a week's segments adds 200 pages, or $0.73.
#[test]
fn three_members_cost_less_than_seven_dollars_a_month_at_any_rate() {
    for fifths_between_puts in [2, 10, 36, 52, 66, 100, 3000] {
        let mut world = World::new(|it| it.config.segment_size_bytes = 1 << 20);
        world.write_for(20);
        (*world.store.billed.lock(), *world.store.reads.lock()) = (0, 0);
        for _ in 0..3000 / fifths_between_puts {
            world.put("v");
            world.step(fifths_between_puts);
        }
        let per_thousand =
            *world.store.billed.lock() as f64 * 0.005 + *world.store.reads.lock() as f64 * 0.0004;
        let dollars = per_thousand / 600.0 * 730.0 * 3600.0 / 1000.0 + 0.73;
        println!("a put every {fifths_between_puts}/5 s: ${dollars:.2}");
        assert!(dollars < 7.0);
    }
}

#[test]
fn a_target_that_forgets_everything_gets_few_timelines() {
    let mut world = World::new(|_| {});
    for _ in 0..600 {
        world.put("v");
        world.step(1);
        world.store.objects.lock().clear();
    }
    let starts =
        world.node.events.borrow().iter().filter(|it| matches!(it, Event::TimelineStarted(..))).count();
    assert!((2..=18).contains(&starts), "{starts}");
}

#[test]
fn a_recent_loss_does_not_hide_a_failing_target() {
    let mut world = World::new(|_| {});
    world.write_for(10);
    world.store.objects.lock().clear();
    world.pass(120);
    assert_eq!(world.status(0).problem, Some(Problem::HistoryLost));
    *world.store.fault.lock() = Fault::Full;
    alerts_with(&mut world, Problem::Target);
    assert!(world.status(0).has_lost_history);
}

#[test]
fn a_base_that_has_changed_raises_the_alert_and_does_not_outlive_the_sound_ones() {
    for is_truncated in [true, false] {
        let mut world = World::new(|it| {
            (it.settings.base_interval, it.settings.retention) =
                (Duration::from_secs(20), Duration::from_secs(100))
        });
        world.write_for(10);
        world.pass(30);
        let newest = world.store.names(".db").pop().unwrap();
        world
            .store
            .objects
            .lock()
            .entry(newest)
            .and_modify(|object| if is_truncated { object.truncate(100) } else { object[100] ^= 1 });
        world.pass(300);
        assert_eq!(world.status(0).problem, Some(Problem::HistoryLost));
        assert_eq!(world.store.restore(Target::Latest), Ok(world.content()));
    }
}
