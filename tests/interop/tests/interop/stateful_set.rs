//! Members with the same flags at every start, as the pods of a StatefulSet have them.

use crate::clusters::check_hashes;
use interop::{Cluster, MemberSlot, Programs, Scratch, Server, ours};
use std::fs;
use std::process::Command;

const PROGRAMS: [&str; 4] = ["etcd", "etcdctl", "etcdutl", "etcdctl-3.7"];
const FLAGS: [&str; 5] = [
    "--auto-rejoin",
    "--auto-rejoin-removed",
    "--initial-cluster-state=new",
    // The check rejects changes in a cluster's first 5 s.
    "--strict-reconfig-check=false",
    "--bcrypt-cost=4",
];
const REJOINED: &str = "rejoined as a voter";
const WAITS: &str = "waiting for members that may have the cluster's data";

fn wipe(cluster: &mut Cluster, index: usize) {
    cluster.kill(index);
    fs::remove_dir_all(cluster.data(index)).expect("it has a data directory");
}

fn value(programs: &Programs, endpoint: &str) -> String {
    programs.go_etcdctl(endpoint).ok(&["get", "k", "--print-value-only"]).trim().to_owned()
}

#[test]
fn two_wiped_members_found_no_cluster_and_return_through_the_survivor() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (etcd, survivor) = (ours("etcd"), "--auto-rejoin-survivor=m1");
    let mut cluster = Cluster::start("two-wiped", &[&*etcd; 3], &FLAGS);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "kept"]);
    cluster.stop(0);
    cluster.run(0, &etcd, &[survivor]);
    assert!(cluster.server(0).log().contains("ignoring --auto-rejoin-survivor"));

    cluster.stop(0);
    let metrics = MemberSlot::new("two-wiped-metrics").endpoint();
    (1..3).for_each(|index| wipe(&mut cluster, index));
    cluster.spawn_with_flags(1, &etcd, &[&format!("--listen-metrics-urls=http://{metrics}")]);
    cluster.spawn_with_flags(2, &etcd, &[]);
    // Each has heard that the other is empty.
    (1..3).for_each(|index| cluster.server(index).wait_for(r#""members":"m1","#));
    let probe = |path: &str| {
        let url = format!("{metrics}{path}");
        programs.run_command(Command::new("curl").args(["-s", "-w%{http_code}", &url])).stdout
    };
    assert_eq!(probe("/livez"), "ok\n200");
    assert_eq!(probe("/readyz"), "this member has no data, and waits for m1\n503");
    assert!((1..3).all(|index| !cluster.data(index).join("member").exists()));

    cluster.run(0, &etcd, &[survivor]);
    (1..3).for_each(|index| cluster.server(index).wait_for(REJOINED));
    assert_eq!(value(&programs, &cluster.endpoint(2)), "kept");
    check_hashes(&programs, &cluster);
}

#[test]
fn a_first_bootstrap_takes_go_members_along() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (etcd, go) = (ours("etcd"), programs.path("etcd-3.7"));
    let mut cluster = Cluster::with_slots("mixed-bootstrap", 3, &["--initial-cluster-state=new"]);
    cluster.spawn_with_flags(0, &etcd, &["--auto-rejoin"]);
    cluster.server(0).wait_for(WAITS);
    cluster.spawn_with_flags(1, &go, &[]);
    cluster.run(2, &etcd, &["--auto-rejoin"]);
    cluster.wait_until_ready(0..2);
    programs.go_etcdctl(&cluster.endpoint(1)).ok(&["put", "k", "v"]);
    check_hashes(&programs, &cluster);
}

#[test]
fn a_cluster_shrinks_and_grows_again_on_the_old_directories() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::start("scale", &[&*etcd; 3], &FLAGS);
    let kept = (cluster.leader(&programs) + 1) % 3;
    let (down, up) = ((kept + 1) % 3, (kept + 2) % 3);
    let prune = |cluster: &Cluster, keep: &str| {
        let mut command = programs.etcdctl(&cluster.endpoint(up)).command(&[
            "member",
            "prune",
            "--wait-timeout=3s",
            "--keep",
            keep,
        ]);
        programs.run_command(&mut command)
    };
    let mistyped = prune(&cluster, "other=http://127.0.0.1:1");
    assert!(mistyped.code() == 1 && mistyped.stderr.contains("no member has the name"), "{mistyped:?}");
    cluster.stop(down);
    let output =
        prune(&cluster, &format!("{}={}", cluster.name(kept), cluster.peer_url(kept))).expect_success();
    assert_eq!((output.matches("Leadership").count(), output.matches("removed from").count()), (1, 2));
    cluster.server(up).wait_for("it idles until it is stopped");
    programs.go_etcdctl(&cluster.endpoint(kept)).ok(&["put", "k", "alone"]);
    assert!(cluster.server(up).status().is_none());
    assert!(std::net::TcpStream::connect(cluster.endpoint(up)).is_err(), "a removed member takes clients");
    cluster.stop(up);

    // The one that was down learns of its removal first.
    cluster.spawn_with_flags(down, &etcd, &[]);
    assert_eq!(cluster.server(down).wait().code(), Some(0));

    // A fourth has the first three in its `--initial-cluster`, as after a change of `replicas` alone.
    let first_three = cluster.initial_cluster_flag(0..3);
    let new = cluster.add_slot("scale");
    [down, up, new].into_iter().for_each(|index| cluster.spawn_with_flags(index, &etcd, &[&first_three]));
    [down, up, new].into_iter().for_each(|index| cluster.server(index).wait_for(REJOINED));
    assert_eq!(
        programs.go_etcdctl(&cluster.endpoint(new)).ok(&["member", "list"]).matches("false\n").count(),
        4
    );
    assert!(cluster.data(up).join("member/replaced-1").exists());
    check_hashes(&programs, &cluster);
}

#[test]
fn a_new_cluster_starts_from_a_backup_once() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (etcd, slot) = (ours("etcd"), MemberSlot::new("initial-restore-source"));
    let url = format!("file://{}", slot.path().join("archive").display());
    let mut source = slot.start(&etcd, &["--backup-url", &url]);
    source.wait_for("archived a base snapshot");
    ["first", "second"]
        .into_iter()
        .for_each(|it| drop(programs.go_etcdctl(&slot.endpoint()).ok(&["put", "k", it])));
    source.stop();

    let restore = [
        "--initial-restore-url",
        &url,
        "--initial-restore-to-revision=2",
        "--initial-restore-bump-revision=100",
    ];
    let mut cluster = Cluster::with_slots("initial-restore", 3, &FLAGS);
    (1..3).for_each(|index| cluster.spawn_with_flags(index, &etcd, &restore));
    cluster.spawn_with_flags(0, &etcd, &["--initial-restore-url", &url, "--initial-restore-to-revision=99"]);
    assert_eq!(cluster.server(0).wait().code(), Some(1));
    assert!(cluster.server(0).log().contains("cannot restore --initial-restore-url"));
    cluster.run(0, &etcd, &restore);
    (1..3).for_each(|index| cluster.server(index).wait_for(REJOINED));
    assert_eq!(value(&programs, &cluster.endpoint(2)), "first");
    assert!(
        programs.go_etcdctl(&cluster.endpoint(2)).ok(&["get", "k", "-w=json"]).contains(r#""revision":102"#)
    );

    programs.go_etcdctl(&cluster.endpoint(1)).ok(&["put", "k", "later"]);
    wipe(&mut cluster, 0);
    cluster.run(0, &etcd, &restore);
    cluster.server(0).wait_for(REJOINED);
    assert_eq!(value(&programs, &cluster.endpoint(0)), "later");
}

/// Members that join at once are rejected in turns, by a flag that the archive does not record.
#[test]
fn a_backup_restores_past_a_learner_that_was_rejected_at_first() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (etcd, scratch) = (ours("etcd"), Scratch::new("rejected-learner"));
    let url = format!("file://{}", scratch.path().join("archive").display());
    let mut cluster = Cluster::with_slots("rejected-learner", 1, &[]);
    cluster.begin(&[(&etcd, &["--backup-url", &url][..])]);
    cluster.server(0).wait_for("archived a base snapshot");
    let (endpoint, second) = (cluster.endpoint(0), cluster.add_slot("rejected-learner"));
    let etcdctl = programs.go_etcdctl(&endpoint);
    let add = |urls: &str| etcdctl.run(&["member", "add", "m2", "--learner", "--peer-urls", urls]);
    let first = add("http://127.0.0.1:1").expect_success();
    // An ID follows from the URLs and the second.
    assert!(
        add(&format!("{},http://127.0.0.1:2", cluster.peer_url(second))).stderr.contains("too many learner")
    );
    etcdctl.ok(&["member", "remove", first.split_whitespace().nth(1).unwrap()]);
    add(&cluster.peer_url(second)).expect_success();
    cluster.run(second, &etcd, &[]);
    etcdctl.ok(&["put", "k", "v"]);
    cluster.stop(0);

    let utl = |words: &[&str]| {
        programs.run_command(Command::new(ours("etcdutl")).current_dir(scratch.path()).args(words))
    };
    utl(&["backup", "verify", &url]).expect_success();
    let restored = utl(&["backup", "restore", &url, "--data-dir=restored"]);
    assert!(restored.code() == 0 && restored.stderr.contains("Restored revision 2 "), "{restored:?}");
}

#[test]
fn password_files_work_as_editors_save_them() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (etcd, scratch) = (ours("etcd"), Scratch::new("password-files"));
    let file = scratch.path().join("password");
    let flag = |name: &str| format!("--{name}={}", file.display());
    let (root, rejoin) = (flag("root-password-file"), flag("auto-rejoin-password-file"));
    let flags = [&*root, &*rejoin, "--auto-rejoin-user=root"];
    fs::write(&file, "\u{feff}s3cret\r\n").unwrap();
    let mut cluster = Cluster::with_slots("password-files", 3, &FLAGS);
    cluster.begin(&[(&etcd, &flags[..]); 3]);
    let endpoint = cluster.endpoint(0);
    let put = |login: &[&str]| {
        programs.run_command(
            Command::new(ours("etcdctl")).args(["--endpoints", &endpoint, "put", "k", "v"]).args(login),
        )
    };
    assert!(put(&[]).stderr.contains("user name is empty"));
    put(&["--user=root:s3cret"]).expect_success();
    put(&["--user=root", &flag("password-file")]).expect_success();

    wipe(&mut cluster, 2);
    for (content, cause) in [(&b"s3cret \n"[..], "ends in a blank"), (b"\xff\xfes\x003\x00", "is UTF-16")] {
        fs::write(&file, content).unwrap();
        assert!(put(&["--user=root", &flag("password-file")]).stderr.contains(cause));
        cluster.spawn_with_flags(2, &etcd, &flags);
        let server: &mut Server = cluster.server(2);
        assert!(server.wait().code() == Some(1) && server.log().contains(cause), "{}", server.log());
    }
    fs::write(&file, "\u{feff}s3cret\r\n").unwrap();
    cluster.run(2, &etcd, &flags);
    cluster.server(2).wait_for(REJOINED);
    assert!(!cluster.server(2).log().contains("s3cret"));

    fs::write(&file, "other").unwrap();
    cluster.stop(1);
    cluster.run(1, &etcd, &flags);
    assert!(cluster.server(1).log().contains("root has another password"));
    put(&["--user=root:s3cret"]).expect_success();
}
