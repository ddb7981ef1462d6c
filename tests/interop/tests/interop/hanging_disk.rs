//! A leader whose disk does not answer for a while.

use crate::clusters::{Witness, check_hashes};
use crate::soak::{Disk, INSIDE, in_own_network, shell};
use interop::http::get;
use interop::{Cluster, Programs, ours, skip, wait_until_within};
use std::time::{Duration, Instant};

/// In seconds; the disk hangs for longer.
const LEASE_TTL: &str = "3";
const HANGS_FOR: Duration = Duration::from_secs(6);
/// Some election timeouts.
pub(crate) const LIMIT: Duration = Duration::from_secs(10);

/// Once a write has been blocked for 5 s, every probe fails and names the disk. Until then the member may serve reads.
fn look_at_health(old_leader: &str) {
    wait_until_within(LIMIT, "the liveness probe fails", || get(old_leader, "/livez").status != "200");
    let ready = get(old_leader, "/readyz");
    let is_named = ready.body.contains("[-]linearizable_read failed: disk stalled");
    assert!(ready.status == "503" && is_named, "{}", ready.body);
    for path in ["/livez", "/health?serializable=true", "/health"] {
        let live = get(old_leader, path);
        assert!(live.status == "503" && live.body.contains("disk stalled"), "{path}: {}", live.body);
    }
}

/// A renewal that the old leader acknowledges must have reached the new one. Both know `lease`, whose TTL is 600 s.
fn renew_through(programs: &Programs, old_leader: &str, others: &str, lease: &str) {
    let remaining = || {
        let described = programs.go_etcdctl(others).ok(&["lease", "timetolive", lease]);
        let seconds = described.split("remaining(").nth(1).and_then(|rest| rest.split('s').next());
        seconds.and_then(|seconds| seconds.parse::<i64>().ok()).expect(&described)
    };
    wait_until_within(LIMIT, "the lease ages", || remaining() <= 596);
    assert!(
        programs.go_etcdctl(old_leader).ok(&["lease", "keep-alive", "--once", lease]).contains("keepalived")
    );
    assert!(remaining() > 596, "the new leader has not seen the renewal");
}

#[test]
fn a_leader_whose_disk_hangs_steps_aside_and_revokes_nothing() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", "witness"]) else { return };
    if std::env::var_os(INSIDE).is_none() {
        return in_own_network("hanging_disk::a_leader_whose_disk_hangs_steps_aside_and_revokes_nothing");
    }
    shell("ip link set lo up");
    let own = ours("etcd");
    let mut cluster = Cluster::with_slots("hanging-disk", 3, &[]);
    let disks: Vec<_> = (0..cluster.len()).filter_map(|index| Disk::mount(&cluster.data(index))).collect();
    if disks.len() < cluster.len() {
        return skip("only root can mount disks that hang");
    }
    cluster.begin(&[(&own, &[][..]), (&own, &[]), (&own, &[])]);
    let leader = cluster.leader(&programs);
    let others: Vec<_> =
        (0..3).filter(|index| *index != leader).map(|index| cluster.endpoint(index)).collect();
    let others = others.join(",");
    let witness = Witness::start(&programs, &cluster);
    let etcdctl = programs.go_etcdctl(&others);
    let granted = etcdctl.ok(&["lease", "grant", LEASE_TTL]);
    let lease = granted.split(' ').nth(1).expect("the id is the second word").to_owned();
    let granted = programs.go_etcdctl(&cluster.endpoint(leader)).ok(&["lease", "grant", "600"]);
    let long_lease = granted.split(' ').nth(1).expect("the id is the second word");
    etcdctl.ok(&["put", "leased", "v", &format!("--lease={lease}")]);

    let began = Instant::now();
    disks[leader].hang();
    wait_until_within(LIMIT, "another leader", || {
        let status = etcdctl.run(&["endpoint", "status"]);
        status.stdout.lines().any(|line| line.split(", ").nth(8) == Some("true"))
    });
    println!("another member leads after {:?}", began.elapsed());
    let renewal = ["lease", "keep-alive", "--once", &lease];
    let old_leader = cluster.endpoint(leader);
    std::thread::scope(|scope| {
        let health = scope.spawn(|| look_at_health(&old_leader));
        let renewed = scope.spawn(|| renew_through(&programs, &old_leader, &others, long_lease));
        while !(health.is_finished() && renewed.is_finished()) || began.elapsed() < HANGS_FOR {
            etcdctl.ok(&renewal);
        }
    });
    disks[leader].go_on();

    // By its clock the lease has run out long ago.
    wait_until_within(LIMIT, "the old leader is ready", || get(&old_leader, "/readyz").status == "200");
    etcdctl.ok(&renewal);
    assert_eq!(programs.go_etcdctl(&old_leader).ok(&["get", "leased", "--print-value-only"]), "v\n");
    println!("hanging disk: {}", witness.judge());
    check_hashes(&programs, &cluster);
}

#[test]
fn a_member_alone_is_not_ready_while_its_disk_hangs() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    if std::env::var_os(INSIDE).is_none() {
        return in_own_network("hanging_disk::a_member_alone_is_not_ready_while_its_disk_hangs");
    }
    shell("ip link set lo up");
    let mut cluster = Cluster::with_slots("hanging-alone", 1, &[]);
    let Some(disk) = Disk::mount(&cluster.data(0)) else {
        return skip("only root can mount disks that hang");
    };
    cluster.begin(&[(&ours("etcd"), &[][..])]);
    let endpoint = cluster.endpoint(0);
    disk.hang();
    assert_ne!(programs.go_etcdctl(&endpoint).run(&["--command-timeout=1s", "put", "k", "v"]).code(), 0);
    look_at_health(&endpoint);
    disk.go_on();
    wait_until_within(LIMIT, "it is ready", || get(&endpoint, "/readyz").status == "200");
    assert_eq!(get(&endpoint, "/livez").status, "200");
}
