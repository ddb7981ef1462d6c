//! A member whose WAL is lost: where it cannot keep its ID, it returns by `member replace` or `--auto-rejoin`.

use crate::clusters::check_hashes;
use interop::{Cluster, Programs, Scratch, Server, ours};
use std::fs;
use std::process::Command;

const PROGRAMS: [&str; 4] = ["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"];
/// The strict check rejects changes in a cluster's first 5 s.
const LAX: &str = "--strict-reconfig-check=false";
const NEW: &str = "--initial-cluster-state=new";
const REJOINED: &str = "rejoined as a voter";

pub(crate) fn assert_rejected(cluster: &mut Cluster, index: usize, flags: &[&str], texts: &[&str]) {
    cluster.spawn_with_flags(index, &ours("etcd"), flags);
    assert_eq!(cluster.server(index).wait().code(), Some(1));
    let log = cluster.server(index).log();
    assert!(texts.iter().all(|text| log.contains(text)), "{log}");
}

/// Compares two outputs of `member list`.
fn assert_replaced(before: &str, after: &str, count: usize) {
    assert_eq!(after.lines().count(), before.lines().count(), "{after}");
    assert!(after.lines().all(|line| line.ends_with("false")), "{after}");
    assert_eq!(after.lines().filter(|line| !before.contains(line)).count(), count, "{before}{after}");
}

#[test]
fn member_replace_resumes_among_go_peers() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (go, etcd, scratch) = (programs.path("etcd-3.7"), ours("etcd"), Scratch::new("replace"));
    let mut cluster = Cluster::start("replace", &[&go, &go, &etcd], &[LAX]);
    let endpoint = cluster.endpoint(0);
    let etcdctl = programs.go_etcdctl(&endpoint);
    etcdctl.ok(&["put", "k", "v"]);
    let before = etcdctl.ok(&["member", "list"]);
    let replace =
        || programs.etcdctl(&endpoint).command(&["--dial-timeout=1s", "member", "replace", "m3", "-w=json"]);
    let healthy = programs.run_command(&mut replace());
    assert!(healthy.code() == 1 && healthy.stderr.contains("is healthy"), "{healthy:?}");

    cluster.stop(2);
    let mistyped = format!("--wal-dir={}", scratch.path().join("wal").display());
    assert_rejected(&mut cluster, 2, &["--auto-rejoin", &mistyped], &["check --wal-dir"]);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    assert_rejected(&mut cluster, 2, &[NEW], &["has already been bootstrapped", "etcdctl member replace"]);
    Server::spawn(replace(), scratch.path()).wait_for("ETCD_NAME=\"m3\"");
    cluster.run(2, &etcd, &[]);
    let result = programs.run_command(&mut replace()).expect_success();
    assert!(result.starts_with("{\"header\"") && result.lines().count() == 1, "{result}");
    assert_replaced(&before, &etcdctl.ok(&["member", "list"]), 1);
}

#[test]
fn a_rollback_is_remembered_and_rejoining_needs_credentials() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (etcd, scratch) = (ours("etcd"), Scratch::new("rollback"));
    let mut cluster = Cluster::start("rollback", &[&*etcd; 3], &[LAX, "--bcrypt-cost=4"]);
    let (copy, password) = (scratch.path().join("copy"), scratch.path().join("password"));
    cluster.stop(2);
    programs.run_command(Command::new("cp").arg("-a").arg(cluster.data(2)).arg(&copy)).expect_success();
    cluster.run(2, &etcd, &[]);
    let endpoint = cluster.endpoint(2);
    let before = programs.go_etcdctl(&endpoint).ok(&["member", "list"]);
    for command in [&["put", "k", "v"][..], &["user", "add", "root:s3cret"], &["auth", "enable"]] {
        programs.go_etcdctl(&endpoint).ok(command);
    }
    cluster.stop(2);
    fs::remove_dir_all(cluster.data(2)).unwrap();
    fs::rename(copy, cluster.data(2)).unwrap();
    assert_rejected(
        &mut cluster,
        2,
        &[],
        &["restored from an older copy", "away and keep it", "etcdctl member replace", "--force-new-cluster"],
    );
    assert_rejected(
        &mut cluster,
        2,
        &[],
        &["member/fenced records", "away and keep it", "etcdctl member replace", "--force-new-cluster"],
    );
    assert_rejected(&mut cluster, 2, &["--auto-rejoin"], &["must name a user with the root role"]);

    fs::write(&password, "s3cret\n").unwrap();
    let file = format!("--auto-rejoin-password-file={}", password.display());
    cluster.run(2, &etcd, &["--auto-rejoin", "--auto-rejoin-user=root", &file]);
    cluster.server(2).wait_for(REJOINED);
    assert!(!cluster.server(2).log().contains("s3cret"));
    assert!(cluster.data(2).join("member/replaced-1/snap/db").exists());
    assert_replaced(
        &before,
        &programs.go_etcdctl(&cluster.endpoint(0)).ok(&["--user=root:s3cret", "member", "list"]),
        1,
    );
}

#[test]
fn two_of_five_rejoin_at_once_with_unchanged_flags() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("rejoin", &[&*etcd; 5], &["--auto-rejoin", NEW]);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "v"]);
    let before = programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "list"]);
    for index in 2..5 {
        assert!(!cluster.server(index).log().contains("rejoining"));
        cluster.kill(index);
    }
    fs::remove_dir_all(cluster.data(3)).unwrap();
    fs::remove_dir_all(cluster.data(4).join("member/wal")).unwrap();
    [4, 3, 2].into_iter().for_each(|index| cluster.spawn_with_flags(index, &etcd, &[]));
    (3..5).for_each(|index| cluster.server(index).wait_for(REJOINED));
    assert_replaced(&before, &programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "list"]), 2);
    check_hashes(&programs, &cluster);
}

#[test]
fn a_cluster_can_be_restored_one_member_at_a_time() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7"]) else { return };
    let (etcd, scratch) = (ours("etcd"), Scratch::new("rolling-restore"));
    let mut cluster = Cluster::start("rolling-restore", &[&*etcd; 3], &[]);
    let backup = scratch.path().join("backup").display().to_string();
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["snapshot", "save", &backup]);
    let restore = |cluster: &mut Cluster, index| {
        cluster.kill(index);
        fs::remove_dir_all(cluster.data(index)).unwrap();
        cluster.restore(index, &ours("etcdutl"), &[&backup]).expect_success();
    };
    let leader = cluster.leader(&programs);
    let (first, others) = ((leader + 1) % 3, [leader, (leader + 2) % 3]);
    restore(&mut cluster, first);
    assert_rejected(&mut cluster, first, &[], &["restored from an older copy"]);
    assert_rejected(&mut cluster, first, &[], &["member/fenced records"]);
    assert_rejected(&mut cluster, first, &["--auto-rejoin"], &["would discard a restored snapshot"]);
    others.into_iter().for_each(|index| restore(&mut cluster, index));
    cluster.spawn_with_flags(others[0], &etcd, &[]);
    cluster.run(others[1], &etcd, &[]);
    cluster.run(first, &etcd, &[]);
}
