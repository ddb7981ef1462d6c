//! Directories that the restore tools of Go etcd 3.4 to 3.7 have made, alone and next to those of oxetcd's.

use crate::clusters::check_hashes;
use interop::{Cluster, Programs, Scratch, ours};
use std::fs;
use std::path::Path;
use std::process::Command;

const FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];
const READY: &str = "ready to serve client requests";

fn restore(programs: &Programs, cluster: &Cluster, index: usize, tool: &Path, arguments: &[&str]) {
    let _ = fs::remove_dir_all(cluster.data(index));
    let mut command = Command::new(tool);
    command.args(["snapshot", "restore"]).args(arguments).args(["--name", cluster.name(index)]);
    command.args(["--initial-cluster", &cluster.initial_cluster(), "--data-dir"]).arg(cluster.data(index));
    programs
        .run_command(command.args(["--initial-advertise-peer-urls", &cluster.peer_url(index)]))
        .expect_success();
}

fn start(cluster: &mut Cluster, members: std::ops::Range<usize>) {
    members.clone().for_each(|index| cluster.spawn_with_flags(index, &ours("etcd"), &[]));
    members.for_each(|index| cluster.server(index).wait_for(READY));
}

#[test]
fn every_tool_restores_a_cluster_that_starts_and_restarts() {
    let names = [
        "etcd",
        "etcd-3.4",
        "etcd-3.7",
        "etcdctl-3.4",
        "etcdctl-3.7",
        "etcdutl-3.5",
        "etcdutl-3.6",
        "etcdutl-3.7",
    ];
    let Some(programs) = Programs::find(&names) else { return };
    let scratch = Scratch::new("restore-tools");
    let snapshot = scratch.path().join("snapshot").display().to_string();
    for (server, tools) in [
        ("etcd-3.4", &["etcdctl-3.4", "etcdutl-3.5"][..]),
        ("etcd-3.7", &["etcdctl-3.4", "etcdutl-3.6", "etcdutl-3.7"]),
    ] {
        let server = programs.path(server);
        let mut cluster = Cluster::start("restore-tools", &[&*server; 3], &FLAGS);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "v"]);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["snapshot", "save", &snapshot]);
        for tool in tools {
            (0..3).for_each(|index| cluster.kill(index));
            let arguments = [&*snapshot, "--initial-cluster-token", tool];
            (0..3).for_each(|index| restore(&programs, &cluster, index, &programs.path(tool), &arguments));
            start(&mut cluster, 0..3);
            (0..3).for_each(|index| cluster.stop(index));
            start(&mut cluster, 0..3);
            assert_eq!(
                programs.go_etcdctl(&cluster.endpoint(2)).ok(&["get", "k", "--print-value-only"]),
                "v\n",
                "{tool}"
            );
            assert_eq!(
                programs.go_etcdctl(&cluster.endpoint(2)).ok(&["member", "list"]).lines().count(),
                3,
                "{tool}"
            );
        }
    }
}

#[test]
fn both_tools_bump_to_the_same_revision_and_an_empty_founder_takes_the_restored_state() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7", "etcdutl-3.7"]) else { return };
    let (etcd, scratch) = (ours("etcd"), Scratch::new("bump"));
    let snapshot = scratch.path().join("snapshot").display().to_string();
    let mut cluster = Cluster::start("bump", &[&*etcd; 3], &FLAGS);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["snapshot", "save", &snapshot]);
    (0..3).for_each(|index| cluster.kill(index));
    for (index, tool) in [programs.path("etcdutl-3.7"), ours("etcdutl"), ours("etcdutl")].iter().enumerate() {
        restore(&programs, &cluster, index, tool, &[&snapshot, "--bump-revision=1000", "--mark-compacted"]);
    }
    start(&mut cluster, 0..3);
    assert!(
        programs
            .go_etcdctl(&cluster.endpoint(0))
            .ok(&["put", "k", "v", "-w=json"])
            .contains("\"revision\":1001")
    );

    (0..3).for_each(|index| cluster.stop(index));
    fs::remove_dir_all(cluster.data(0)).unwrap();
    cluster.spawn_with_flags(0, &etcd, &["--initial-cluster-state=new"]);
    cluster.server(0).wait_for("is starting a new election");
    start(&mut cluster, 1..3);
    cluster.server(0).wait_for(READY);
    check_hashes(&programs, &cluster);
}
