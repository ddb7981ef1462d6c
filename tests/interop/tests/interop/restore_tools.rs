//! Directories that the restore tools of Go etcd 3.4 to 3.7 have made, alone and next to those of oxetcd's.

use crate::clusters::check_hashes;
use interop::{Cluster, Programs, Scratch, ours};
use std::fs;
use std::path::Path;

const FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];

fn restore(cluster: &Cluster, index: usize, tool: &Path, arguments: &[&str]) {
    let _ = fs::remove_dir_all(cluster.data(index));
    cluster.restore(index, tool, arguments).expect_success();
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
            (0..3).for_each(|index| restore(&cluster, index, &programs.path(tool), &arguments));
            cluster.run_together(0..3, &ours("etcd"), &[]);
            (0..3).for_each(|index| cluster.stop(index));
            cluster.run_together(0..3, &ours("etcd"), &[]);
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
        restore(&cluster, index, tool, &[&snapshot, "--bump-revision=1000", "--mark-compacted"]);
    }
    cluster.run_together(0..3, &ours("etcd"), &[]);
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
    cluster.run_together(1..3, &ours("etcd"), &[]);
    cluster.server(0).wait_until_ready();
    check_hashes(&programs, &cluster);
}
