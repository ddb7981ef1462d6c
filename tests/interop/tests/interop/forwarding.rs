//! Requests that only the leader serves, sent to other members.

use crate::clusters::id_of;
use interop::{Cluster, Programs, ours};
use std::time::{Duration, Instant};

#[test]
fn forwarded_requests_get_the_result_of_a_leader_of_either_kind() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcd-3.5", "etcdctl-3.7"]) else { return };
    for go in ["etcd-3.7", "etcd-3.5"] {
        let cluster = Cluster::start(&format!("forward-{go}"), &[&ours("etcd"), &programs.path(go)], &[]);
        for leader in 0..2 {
            let id = id_of(&programs, &cluster.endpoints(), cluster.name(leader));
            programs.go_etcdctl(&cluster.endpoints()).ok(&["move-leader", &id]);
            let follower = cluster.endpoint(1 - leader);
            let granted = programs.go_etcdctl(&follower).ok(&["lease", "grant", "60"]);
            let lease = granted.split(' ').nth(1).unwrap();
            for (arguments, expected) in [
                (&["lease", "keep-alive", "--once", lease][..], "keepalived with TTL(60)"),
                (&["lease", "timetolive", lease], "granted with TTL(60s)"),
                (&["lease", "keep-alive", "--once", "7"], "requested lease not found"),
                (&["lease", "timetolive", "7"], "already expired"),
                (&["member", "promote", &id], "can only promote a learner member"),
                (&["member", "promote", "7"], "member not found"),
            ] {
                let outcome = programs.go_etcdctl(&follower).run(arguments);
                let is_expected = outcome.stdout.contains(expected) || outcome.stderr.contains(expected);
                assert!(is_expected, "{go}, leader {leader}, {arguments:?}: {outcome:?}");
            }
        }
    }
}

#[test]
fn without_fast_failover_a_renewal_waits_for_the_election_timeout() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let own = ours("etcd");
    let flags = ["--fast-failover=false", "--election-timeout=2000"];
    let mut cluster = Cluster::start("slow-failover", &[&own, &own, &own], &flags);
    let leader = cluster.leader(&programs);
    let follower = cluster.endpoint((leader + 1) % 3);
    // The grant resets the election timers, so a slow machine can only lengthen the time measured.
    let began = Instant::now();
    let granted = programs.go_etcdctl(&follower).ok(&["lease", "grant", "60"]);
    cluster.kill(leader);
    let lease = granted.split(' ').nth(1).unwrap();
    programs.go_etcdctl(&follower).ok(&["--command-timeout=30s", "lease", "keep-alive", "--once", lease]);
    assert!(began.elapsed() > Duration::from_millis(1500));
}
