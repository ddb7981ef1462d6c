//! With right clocks, every time restores exactly if a member that saw the changes around it outlives the fault.

use super::*;
use crate::cluster::script::{MS, NO_SNAPSHOTS, run, steady};

/// Three members with the default lag, and the times that must restore, each with its revision.
struct Story {
    cluster: Cluster,
    points: Vec<(u64, i64)>,
}

impl Story {
    fn new(snapshots: (u64, u64)) -> Self {
        let (mut cluster, _) = steady(|plan| {
            (plan.snapshots, plan.flags.segment_size_bytes) = (snapshots, 64 << 10);
            plan.clients = 0;
        });
        let mut settings = archive::Settings::default();
        (settings.max_lag, settings.base_interval) = (Duration::from_secs(5), Duration::from_secs(3600));
        settings.snap_dir = snap_dir();
        cluster.archive = Some(Archive { drawn: Some((settings, 0)), ..Archive::default() });
        (0..3).for_each(|place| cluster.feed_archiver(place).unwrap());
        run(&mut cluster, 5);
        Self { cluster, points: Vec::new() }
    }

    fn put(&mut self, place: usize) {
        let value = self.cluster.rng.next_u64().to_string();
        self.cluster.ask(usize::MAX, place, ("key".into(), Some(value.into()))).unwrap();
    }

    /// Writes as soon as there is a leader.
    fn write(&mut self, puts: u64) {
        self.cluster.expect(10 * SECOND_NS, "no leader", |it| it.leader().is_some()).unwrap();
        for _ in 0..puts {
            self.put(self.cluster.leader().unwrap());
            self.pass(300);
        }
    }

    /// Notes a point near the end of that time.
    fn pass(&mut self, millis: u64) {
        self.cluster.run_for((millis - 50) * MS).unwrap();
        self.points.push((self.cluster.now, self.cluster.clients.floor()));
        self.cluster.run_for(50 * MS).unwrap();
    }

    fn restart(&mut self, place: usize) {
        self.cluster.nodes[place].starts_at = Some(self.cluster.now);
        self.cluster.expect(10 * SECOND_NS, "no restart", |it| it.nodes[place].serves()).unwrap();
    }

    #[track_caller]
    fn assert_all_restore(mut self) {
        self.put(self.cluster.leader().unwrap());
        run(&mut self.cluster, 6);
        let Archive { store, shown_at, .. } = self.cluster.archive.take().unwrap();
        self.cluster.check_segments(&store, &shown_at).unwrap();
        let mut failures = Vec::new();
        for (at, revision) in &self.points {
            match restore(&store, &store.timelines(), Target::Time(wall_us(*at, 0))) {
                Ok((state, _)) => assert_eq!(state.revision, *revision, "at {at}"),
                Err(error) => failures.push(error.to_string()),
            }
        }
        assert!(failures.is_empty(), "{} of {} fail: {}", failures.len(), self.points.len(), failures[0]);
    }
}

#[test]
fn members_are_killed_in_turn_faster_than_the_lag() {
    let mut story = Story::new(NO_SNAPSHOTS);
    for victim in [0, 1, 2, 0, 1, 2, 0, 1, 2] {
        story.cluster.kill(victim, None);
        story.write(4);
        story.restart(victim);
    }
    story.assert_all_restore();
}

/// One member at a time is down, at moments and for times that a seed decides.
#[test]
fn members_are_killed_at_random() {
    for seed in 0..4 {
        let mut story = Story::new(if seed % 2 == 0 { NO_SNAPSHOTS } else { (4, 0) });
        let mut rng = stdx::prng::Prng::new(seed);
        let mut draw = |bound: u64| rng.next_u64() % bound;
        for _ in 0..5 {
            let victim = usize::try_from(draw(3)).unwrap();
            story.cluster.kill(victim, None);
            story.pass(100 + draw(1500));
            story.write(draw(6));
            story.restart(victim);
            story.write(draw(3));
            story.pass(100 + draw(2) * draw(6000));
        }
        story.assert_all_restore();
    }
}

#[test]
fn a_member_leads_right_after_it_has_caught_up_by_replay_or_snapshot() {
    for snapshots in [NO_SNAPSHOTS, (4, 0)] {
        let mut story = Story::new(snapshots);
        for victim in 0..3 {
            story.cluster.kill(victim, None);
            story.write(6);
            story.restart(victim);
            story.cluster.move_leader(victim);
            story.write(1);
            story.pass(5000);
        }
        story.assert_all_restore();
    }
}

#[test]
fn a_quorum_is_down_for_long() {
    let mut story = Story::new(NO_SNAPSHOTS);
    for victims in [[0, 1], [1, 2], [2, 0]] {
        story.write(2);
        victims.into_iter().for_each(|victim| story.cluster.kill(victim, Some(5)));
        story.pass(4000);
        story.write(3);
        story.pass(3000);
    }
    story.assert_all_restore();
}

#[test]
fn a_write_in_flight_at_the_loss_of_a_quorum_spares_the_idle_time_before_it() {
    let mut story = Story::new(NO_SNAPSHOTS);
    story.write(1);
    story.pass(10_000);
    run(&mut story.cluster, 6);
    let leader = story.cluster.leader().unwrap();
    (1..3).for_each(|step| story.cluster.kill((leader + step) % 3, None));
    story.put(leader);
    run(&mut story.cluster, 4);
    (1..3).for_each(|step| story.restart((leader + step) % 3));
    // Until the next heartbeat.
    story.pass(16_000);
    story.assert_all_restore();
}
