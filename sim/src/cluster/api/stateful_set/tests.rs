use super::kubelet::GRACE_NS;
use super::{OUTSIDER, Release, run};
use crate::cluster::{SECOND_NS, Text};
use crate::machine::{Delay, Pace};
use crate::sweep::{assert_occurred, ci_sweep};
use membership::Change;
use service::Host;

const SITUATIONS: [&str; 37] = [
    "addresses reused by a sibling",
    "addresses reused by another release",
    "pods of a restored namespace",
    "scale-downs behind sidecars",
    "scale-downs under 429",
    "scale-downs under a crawling API",
    "stale DNS records",
    "stale reverse records",
    "steps of a rollout",
    "waits for the other pods to dial",
    "APIs that deny",
    "Pending pods",
    "SIGKILLs",
    "aimed faults",
    "exact restores",
    "clusters founded",
    "crashes",
    "empty pods that join",
    "flaky APIs",
    "forced deletions",
    "joins with a removed member's volume",
    "joins with an empty volume",
    "runs with the chart's settings",
    "isolations",
    "plain scale-downs",
    "plain scale-downs with a restart",
    "pods added by the leader",
    "pods promoted by the leader",
    "removals by the operator",
    "removals reported by a member that runs on",
    "removals reported by a stopping member",
    "runs with an outsider",
    "short grace periods",
    "shortages after a scale through 0",
    "silent APIs",
    "slow APIs",
    "slow runs",
];

#[test]
fn the_voters_come_to_equal_the_pods_and_no_write_is_lost() {
    assert_occurred(&ci_sweep("--stateful-set"), SITUATIONS);
}

#[test]
fn the_same_seed_is_the_same_run() {
    assert_eq!(run(2).unwrap(), run(2).unwrap());
}

/// Runs `story` on `count` clusters of two voters. It gets the leader's place and returns that of the voter that must lead in the end.
fn with_two_voters(count: usize, story: impl Fn(&mut Release, usize) -> Result<usize, Text>) {
    let releases = (1..).map(|seed| (seed, Release::new(seed)));
    let pairs = releases.filter(|(_, it)| {
        it.cluster.nodes.len() == 2 && it.shared.slowness == 1 && it.cluster.plan.features.is_chart
    });
    for (seed, mut release) in pairs.take(count) {
        let fail = |Text(what)| format!("seed {seed}: {what}");
        release.run_for(10 * SECOND_NS).map_err(fail).unwrap();
        let leader = release.cluster.leader().unwrap();
        let survivor = story(&mut release, leader).map_err(fail).unwrap();
        release.run_for(10 * SECOND_NS).map_err(fail).unwrap();
        release.shared.world.shut_down();
        assert_eq!(release.cluster.leader(), Some(survivor), "seed {seed}");
    }
}

#[test]
fn the_last_voter_leads_although_messages_of_its_removed_leader_are_lost() {
    with_two_voters(48, |release, leader| {
        release.request(Change::Remove(release.cluster.nodes[leader].id))?;
        release.cluster.plan.lost = 250;
        Ok(1 - leader)
    });
}

/// It crashes before its next periodic backend commit, or is killed during a slow one. The removed member may have responded by
/// then, because it does not wait for the other's disk.
#[test]
fn the_last_voter_remembers_the_removal_of_the_other() {
    for (is_leader_removed, is_killed) in [(false, false), (true, false), (false, true), (true, true)] {
        with_two_voters(8, |release, leader| {
            let survivor = if is_leader_removed { 1 - leader } else { leader };
            let id = release.cluster.nodes[1 - survivor].id;
            let slow =
                Pace { backend_sync: Delay { min_ns: SECOND_NS, max_ns: SECOND_NS }, ..release.cluster.pace };
            release.cluster.nodes[survivor]
                .machine
                .iter_mut()
                .filter(|_| is_killed)
                .for_each(|it| it.set_pace(slow));
            release.request(Change::Remove(id))?;
            release.run_for(SECOND_NS / 10)?;
            assert!(release.cluster.is_removed(id));
            let killed = release.cluster.nodes[survivor].disk.kill();
            release.cluster.crash(survivor);
            if is_killed {
                release.cluster.nodes[survivor].disk = killed;
            }
            release.cluster.serve_hosts().map(|()| survivor)
        });
    }
}

#[test]
fn a_minority_that_never_reaches_a_pod_only_delays_its_readiness() {
    for (blind, becomes_ready) in [(0..1, true), (0..2, false)] {
        let has_three = |it: &Release| it.cluster.nodes.len() == 3 && it.shared.replicas.get() == 3;
        let mut release = (1..).map(Release::new).find(has_three).unwrap();
        let is_ready_after = |release: &mut Release, seconds| {
            release.run_for(seconds * SECOND_NS).map_err(|Text(what)| what).unwrap();
            release.slots[2].is_ready()
        };
        blind.for_each(|from| release.caches.break_lookup(from, 2));
        assert!(!is_ready_after(&mut release, 60));
        assert_eq!(is_ready_after(&mut release, 30), becomes_ready);
        release.shared.world.shut_down();
    }
}

/// Only a leader can see that the pods behind closed sidecars are healthy, but these leaders cannot read the StatefulSet.
#[test]
fn a_scale_down_behind_sidecars_ends_under_a_leader_that_removes_nobody() {
    let mut failures = Vec::new();
    for (replicas, restarted, leader) in
        [(3, Some(2), 2), (3, Some(1), 1), (3, Some(0), 0), (2, Some(1), 4), (1, None, OUTSIDER)]
    {
        let fits = |it: &Release| {
            it.shared.replicas.get() == 5
                && it.shared.slowness == 1
                && it.cluster.nodes.len() == 5 + usize::from(leader == OUTSIDER)
        };
        let mut release = (1..).map(Release::new).find(fits).unwrap();
        let mut story = || {
            release.run_for(40 * SECOND_NS)?;
            let place = release.slots.iter().find(|it| it.ordinal == leader).unwrap().volume.unwrap();
            release.cluster.host(place).unwrap().transfer_leader(release.cluster.nodes[place].id);
            release.run_for(SECOND_NS)?;
            assert_eq!(release.cluster.leader(), Some(place));
            release.shared.has_sidecars.set(true);
            release.shared.replicas.set(replicas);
            restarted.inspect(|slot| release.delete(*slot, GRACE_NS));
            release.await_state(60 * SECOND_NS, "surplus members stay", Release::has_no_surplus)
        };
        failures.extend(story().err().map(|Text(what)| format!("leader {leader}: {what:.40}")));
        release.shared.world.shut_down();
    }
    assert_eq!(failures, [""; 0]);
}
