//! A standby beside its primary: what it serves, its promotion, and what it does when it cannot follow.

use super::fixture::{Archive, PROGRAMS, QUICK_ELECTIONS, archived, content, followed, put, revision};
use crate::clusters::check_hashes;
use interop::http::get;
use interop::{
    Cluster, MemberSlot, Outcome, Programs, Server, initial_cluster_flag, metric, ours, wait_until,
};
use rustix::process::Signal;
use serde_json::Value;
use std::process::Command;

const ROOT: &str = "--user=root:pw";

#[track_caller]
fn fails_with(outcome: &Outcome, words: &str) {
    assert!(outcome.code() != 0 && outcome.stderr.contains(words), "expected {words:?} in {outcome:?}");
}

fn status(programs: &Programs, endpoint: &str) -> Value {
    let json = programs.etcdctl(endpoint).ok(&["standby", "status", "-w", "json"]);
    serde_json::from_str(&json).expect("the status is JSON")
}

fn watch(programs: &Programs, slot: &MemberSlot, arguments: &[&str]) -> Server {
    let mut command = programs.go_etcdctl(&slot.endpoint()).command(&[]);
    command.arg("watch").args(arguments);
    Server::spawn(command, slot.path())
}

#[test]
fn a_standby_serves_reads_under_the_primarys_auth_and_rejects_the_rest() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, first, second) =
        (Archive::on_disk(&programs), MemberSlot::new("primary"), MemberSlot::new("standby"));
    let (primary, standby) = (first.endpoint(), second.endpoint());
    let _standby =
        archive.start_standby(&second, &["--standby-max-lag=3s", "--auto-compaction-retention=1ms"]);
    let ctl = |arguments: &[&str]| programs.etcdctl(&standby).run(arguments);
    fails_with(
        &ctl(&["get", "k", "--consistency=s", "--command-timeout=500ms"]),
        "no copy of the primary's data",
    );
    fails_with(&ctl(&["standby", "promote", "--force"]), "first base snapshot is not complete");
    assert_eq!([get(&standby, "/livez").status, get(&standby, "/readyz").status], ["200", "503"]);

    let server = archive.start(&first, &[]);
    let lease =
        programs.go_etcdctl(&primary).ok(&["lease", "grant", "8"]).split(' ').nth(1).unwrap().to_owned();
    let keep_alive = programs.go_etcdctl(&primary).command(&["lease", "keep-alive", &lease]);
    let keep_alive = Server::spawn(keep_alive, first.path());
    for command in [
        &["put", "leased", "v", "--lease", &lease][..],
        &["put", "secret", "v"],
        &["user", "add", "root:pw"],
        &["user", "add", "reader:pw"],
        &["role", "add", "reads"],
        &["role", "grant-permission", "reads", "read", "leased"],
        &["user", "grant-role", "reader", "reads"],
        &["auth", "enable"],
        &[ROOT, "put", "last", "v"],
    ] {
        programs.go_etcdctl(&primary).ok(command);
    }
    followed(&standby, revision(&primary));
    // Without one, the primary would count as lost only after 30 s.
    wait_until("it sees a heartbeat", || metric(&standby, "oxetcd_standby_lag_seconds") == 0.0);
    fails_with(&ctl(&[ROOT, "standby", "promote"]), "still archiving");
    assert!(get(&standby, "/readyz?verbose").body.contains("[+]standby ok: lag "));
    server.kill();
    keep_alive.kill();

    let read = |user: &str, key| programs.go_etcdctl(&standby).run(&[user, "get", key, "--consistency=s"]);
    fails_with(&read("--user=reader:pw", "secret"), "permission denied");
    for command in [
        &["get", "leased"][..],
        &["put", "k", "v"],
        &["del", "secret"],
        &["compact", "2"],
        &["lease", "grant", "5"],
        &["lease", "revoke", &lease],
        &["lease", "keep-alive", "--once", &lease],
        &["user", "add", "other:pw"],
        &["auth", "disable"],
        &["member", "add", "m2", "--peer-urls=http://127.0.0.1:1"],
    ] {
        let run = || programs.go_etcdctl(&standby).run(&[&[ROOT], command].concat());
        // If a stream has ended before Go's client sends on it, that reports EOF instead of the status.
        let outcome = (0..5).map(|_| run()).find(|outcome| outcome.stderr != "Error: EOF\n");
        fails_with(&outcome.expect("the status arrives"), "is a standby");
    }
    assert!(get(&standby, "/health").body.contains("STANDBY"));
    assert!(ctl(&[ROOT, "top", "--once"]).expect_success().contains(" standby "));

    wait_until("the lease would have expired", || metric(&standby, "oxetcd_standby_lag_seconds") > 9.0);
    assert_eq!(read("--user=reader:pw", "leased").expect_success(), "leased\nv\n");
    assert!(get(&standby, "/readyz").body.contains("exceeds --standby-max-lag"));
    let mut watcher = watch(&programs, &second, &[ROOT, "leased", "--rev=1"]);
    watcher.wait_for("PUT");
    fails_with(&ctl(&["--user=reader:pw", "standby", "promote"]), "permission denied");
    fails_with(&ctl(&[ROOT, "standby", "promote"]), "may be running without its archive");
    let report = ctl(&[ROOT, "standby", "promote", "--force"]).expect_success();
    let raised: u64 = report.split("raised to ").nth(1).unwrap().split(' ').next().unwrap().parse().unwrap();
    assert!(report.contains("at revision 4 of") && raised > 1_000_900_000, "{report}");
    watcher.wait_for("has been compacted");
    assert_eq!(ctl(&[ROOT, "standby", "promote", "--force"]).expect_success(), report, "it may be repeated");
    assert_eq!(
        programs.go_etcdctl(&standby).ok(&[ROOT, "get", "leased"]),
        "leased\nv\n",
        "a lease begins anew"
    );
    assert_eq!(get(&standby, "/readyz").status, "200");
    wait_until("the lease expires", || revision(&standby) == raised + 1);
}

#[test]
fn a_switchover_keeps_revisions_and_watchers_and_the_cluster_grows_with_go_members() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["churn"]].concat()) else { return };
    let (archive, second) = (Archive::on_disk(&programs), MemberSlot::new("standby"));
    let mut cluster = Cluster::with_slots("primary", 3, &["--initial-cluster-state=new"]);
    cluster.run_together(0..3, &ours("etcd"), &archive.variables());
    let (server, standby) = (archive.start_standby(&second, &[]), second.endpoint());
    // A member that has stopped once, and runs again, does not count as stopped.
    for index in [0, 1] {
        cluster.stop(index);
        cluster.run_with_variables(index, &ours("etcd"), &archive.variables());
    }
    put(&programs, &cluster.endpoint(2), "watched");
    cluster.stop(2);
    followed(&standby, 2);
    fails_with(&programs.etcdctl(&standby).run(&["standby", "promote"]), "--force promotes");
    cluster.run_with_variables(2, &ours("etcd"), &archive.variables());

    let mut watcher = watch(&programs, &second, &["watched", "--rev=1"]);
    let mut churn = Command::new(programs.path("churn"));
    churn.args(["--endpoints", &cluster.endpoints()]);
    let load = Server::spawn(churn, second.path());
    followed(&standby, 300);
    (0..3).for_each(|index| cluster.stop(index));
    load.kill();
    fails_with(&programs.etcdctl(&standby).run(&["standby", "promote"]), "--final-revision");
    let stopped_at = format!("--final-revision={}", archive.ranges().iter().map(|it| it.1).max().unwrap());
    let report = programs.etcdctl(&standby).ok(&["standby", "promote", &stopped_at]);
    assert!(report.contains("no write is missing") && report.contains("Revisions are unchanged"), "{report}");
    fails_with(&programs.etcdctl(&standby).run(&["standby", "promote", "--force"]), "already promoted");
    let last = revision(&standby);
    let promoted = content(&programs, &standby);
    programs.go_etcdctl(&standby).ok(&["put", "watched", "after the switchover"]);
    watcher.wait_for("after the switchover");

    cluster.run_together(0..3, &ours("etcd"), &[]);
    assert_eq!(promoted, super::fixture::content_at(&programs, &cluster.endpoint(0), last));
    let hash = |endpoint: &str| {
        programs
            .go_etcdctl(endpoint)
            .ok(&["endpoint", "hashkv", "--rev", &last.to_string()])
            .replace(endpoint, "")
    };
    assert_eq!(hash(&standby), hash(&cluster.endpoint(0)));

    let third = MemberSlot::new("joiner").named("m2");
    programs.go_etcdctl(&standby).ok(&[
        "member",
        "add",
        "m2",
        "--learner",
        &format!("--peer-urls={}", third.peer_url()),
    ]);
    let members = initial_cluster_flag(&[&second, &third]);
    let joiner = third.start(&programs.path("etcd-3.7"), &[&members, "--initial-cluster-state=existing"]);
    let read = ["get", "watched", "--consistency=s", "--print-value-only"];
    assert_eq!(programs.go_etcdctl(&third.endpoint()).ok(&read), "after the switchover\n");
    joiner.kill();
    server.kill();
    let _go = second.start(&programs.path("etcd-3.7"), &[]);
    assert_eq!((hash(&standby), revision(&standby)), (hash(&cluster.endpoint(0)), last + 1));
}

#[test]
fn a_member_notes_its_shutdown_although_the_archive_is_ahead_of_it() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let mut cluster = Cluster::with_slots("primary", 3, &["--initial-cluster-state=new"]);
    let start_two_and_write = |cluster: &mut Cluster| {
        cluster.run_together(1..3, &ours("etcd"), &archive.variables());
        put(&programs, &cluster.endpoint(1), "k");
        archived(&cluster.endpoint(1));
    };
    start_two_and_write(&mut cluster);
    // It lists the archive so rarely that it takes its last entry for unarchived.
    let rarely = [archive.variables(), vec![("ETCD_BACKUP_MAX_LAG", "10m")]].concat();
    cluster.run_with_variables(0, &ours("etcd"), &rarely);
    cluster.server(0).wait_for("continuing a backup timeline");
    put(&programs, &cluster.endpoint(0), "k");

    cluster.server(0).signal(Signal::STOP);
    (1..3).for_each(|index| cluster.kill(index));
    start_two_and_write(&mut cluster);
    (1..3).for_each(|index| cluster.kill(index));
    cluster.server(0).signal(Signal::CONT);
    cluster.stop(0);
    let objects = interop::contents(&archive.path());
    assert!(
        objects.keys().any(|path| path.to_string_lossy().contains("/note/stopped_")),
        "{:?}",
        objects.keys()
    );
}

#[test]
fn one_member_of_a_go_cluster_feeds_a_standby() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["etcd-3.5"]].concat()) else { return };
    let (archive, second, go) =
        (Archive::on_disk(&programs), MemberSlot::new("standby"), programs.path("etcd-3.5"));
    let mut cluster = Cluster::with_slots("primary", 3, &["--initial-cluster-state=new"]);
    (0..2).for_each(|index| cluster.spawn(index, &go, &[]));
    cluster.run_with_variables(2, &ours("etcd"), &archive.variables());
    let (server, standby) =
        (archive.start_standby(&second, &["--hold-cluster-version=3.5"]), second.endpoint());
    followed(&standby, 1);
    // The primary's alarm decides what its entries do, and does not outlive the promotion.
    let alarm = |action: &str| {
        let body = format!(r#"{{"action":"{action}","memberID":"7","alarm":"NOSPACE"}}"#);
        let url = format!("{}/v3/maintenance/alarm", cluster.endpoint(0));
        programs.run_command(Command::new("curl").args(["-sf", "-d", &body, &url])).expect_success()
    };
    put(&programs, &cluster.endpoint(0), "before");
    alarm("ACTIVATE");
    fails_with(&programs.etcdctl(&cluster.endpoint(1)).run(&["put", "rejected", "v"]), "space exceeded");
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["del", "before"]);
    followed(&standby, 3);
    (0..3).for_each(|index| cluster.stop(index));
    let promote = |flags: &[&str]| programs.etcdctl(&standby).run(&[&["standby", "promote"], flags].concat());
    fails_with(&promote(&["--final-revision=4"]), "is at revision 3, not at 4");
    assert!(promote(&["--final-revision=3"]).expect_success().contains("Revisions are unchanged"));
    server.kill();
    let _go = second.start(&go, &[]);
    put(&programs, &standby, "after");
    assert_eq!(programs.go_etcdctl(&standby).ok(&["get", "", "--prefix", "--keys-only"]), "after\n\n");
    assert_eq!(revision(&standby), 4);
}

#[test]
fn a_standby_takes_a_new_base_after_its_log_has_expired_and_stops_at_a_fork() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, first, second) =
        (Archive::on_disk(&programs), MemberSlot::new("primary"), MemberSlot::new("standby"));
    let (primary, standby) = (first.endpoint(), second.endpoint());
    let server = archive.start(&first, &["--backup-base-interval=500ms", "--backup-retention=1s"]);
    let following = archive.start_standby(&second, &[]);
    followed(&standby, 1);
    following.kill();
    wait_until("the log expires", || {
        put(&programs, &primary, "k");
        archive.ranges().first().is_some_and(|(first, _)| *first > 20)
    });
    // With the short retention, the base that the standby takes and the revision to restore could expire too.
    server.stop();
    let server = archive.start(&first, &[]);
    put(&programs, &primary, "k");
    let following = archive.start_standby(&second, &[]);
    let last = archived(&primary);
    followed(&standby, last);
    assert_eq!(metric(&standby, "oxetcd_standby_bases_total"), 1.0);
    server.stop();

    let restored = MemberSlot::new("restored");
    archive.restore(&restored, &[&format!("--to-revision={}", last - 1)]).expect_success();
    let _restored = archive.start(&restored, &[]);
    (0..3).for_each(|_| put(&programs, &restored.endpoint(), "other"));
    wait_until("it sees the fork", || status(&programs, &standby)["state"] == "forked");
    let problem = status(&programs, &standby)["problem"].to_string();
    assert!(problem.contains(&format!("restored or promoted from revision {}", last - 1)), "{problem}");
    assert_eq!((revision(&standby), get(&standby, "/readyz").status.as_str()), (last, "503"));
    fails_with(&programs.etcdctl(&standby).run(&["standby", "promote"]), "forked");
    following.stop();

    let refusal = |mut command: Command| programs.run_command(&mut command);
    fails_with(&refusal(second.command(&ours("etcd"), &[])), "start it with --standby-url");
    fails_with(&refusal(archive.standby_command(&first, &[])), "that of an ordinary member");
}

#[test]
fn a_snapshot_of_a_standby_restores_as_an_ordinary_cluster() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, first, second) =
        (Archive::on_disk(&programs), MemberSlot::new("primary"), MemberSlot::new("standby"));
    let (_primary, standby) = (archive.start(&first, &[]), archive.start_standby(&second, &[]));
    put(&programs, &first.endpoint(), "k");
    followed(&second.endpoint(), 2);
    let file = first.path().join("snapshot.db").display().to_string();
    programs.go_etcdctl(&second.endpoint()).ok(&["snapshot", "save", &file]);
    standby.kill();
    std::fs::remove_dir_all(second.data()).unwrap();
    let flags = second.restore_flags();
    programs
        .run(
            "etcdutl-3.7",
            &[&["snapshot", "restore", &file], &flags.each_ref().map(String::as_str)[..]].concat(),
        )
        .expect_success();
    let _restored = second.start(&ours("etcd"), &[]);
    put(&programs, &second.endpoint(), "k");
    assert_eq!(revision(&second.endpoint()), 3);
}

#[test]
fn leadership_follows_the_priorities_beside_go_members() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (go, etcd) = (programs.path("etcd-3.7"), ours("etcd"));
    // A slow disk outranks the priority.
    let flags = [QUICK_ELECTIONS, &["--unsafe-no-fsync"]].concat();
    let mut cluster = Cluster::start("priority", &[&go, &go, &go], &flags);
    let (endpoint, last) = (cluster.endpoint(2), &["--leader-priority=1"]);
    let leads = || metric(&endpoint, "etcd_server_is_leader") == 1.0;
    cluster.stop(2);
    cluster.run(2, &etcd, last);
    wait_until("it takes the leadership from Go", leads);

    cluster.stop(2);
    cluster.run(2, &etcd, &["--leader-priority=-1"]);
    // As a leader that shuts down does; `move-leader` alone would stand for minutes.
    let (leader, id) = (cluster.leader(&programs), crate::clusters::id_of(&programs, &endpoint, "m3"));
    programs.go_etcdctl(&cluster.endpoint(leader)).ok(&["move-leader", &id]);
    cluster.stop(leader);
    cluster.server(2).wait_for("transferring leadership to the member with the highest --leader-priority");
    wait_until("it hands the leadership to Go", || !leads());
    cluster.run(leader, &go, &[]);
    put(&programs, &cluster.endpoints(), "k");
    check_hashes(&programs, &cluster);
}
