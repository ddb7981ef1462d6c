//! `etcdctl standby switchover`: what a sealed primary serves, aborts, reruns, and the members that it refuses.

use super::fixture::{Archive, PROGRAMS, content, followed, put, revision};
use client::{Client, Config};
use interop::http::get;
use interop::{Cluster, MemberSlot, Outcome, Programs, Server, metric, ours, wait_until};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::process::Command;

const ROOT: &str = "--user=root:pw";

#[track_caller]
fn fails_with(outcome: &Outcome, words: &str) {
    assert!(outcome.code() != 0 && outcome.stderr.contains(words), "expected {words:?} in {outcome:?}");
}

fn switchover(programs: &Programs, primary: &str, standby: &str, flags: &[&str]) -> Outcome {
    programs.etcdctl(primary).run(&[&["standby", "switchover", "--standby", standby], flags].concat())
}

/// Sends one step, as a command does that is then killed.
fn step(endpoint: &str, request: &Value) -> Value {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime starts");
    let response = runtime.block_on(async {
        let client = Client::new(Config { endpoints: vec![endpoint.into()], ..Config::default() })?;
        client.standby_switchover(request.to_string().into()).await
    });
    serde_json::from_slice(&response.expect("the step succeeds")).expect("the report is JSON")
}

#[test]
fn a_seal_stops_writes_and_leases_across_restarts_until_it_is_lifted() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, second) = (Archive::on_disk(&programs), MemberSlot::new("standby"));
    let mut cluster = Cluster::with_slots("primary", 3, &["--initial-cluster-state=new"]);
    cluster.run_together(0..3, &ours("etcd"), &archive.variables());
    let (server, standby, all) =
        (archive.start_standby(&second, &[]), second.endpoint(), cluster.endpoints());
    let etcdctl = programs.go_etcdctl(&all);
    let lease = etcdctl.ok(&["lease", "grant", "10"]).split(' ').nth(1).unwrap().to_owned();
    etcdctl.ok(&["put", "leased", "v", "--lease", &lease]);
    step(&cluster.endpoint(0), &json!("seal"));
    (0..3).for_each(|index| cluster.kill(index));
    cluster.run_together(0..3, &ours("etcd"), &archive.variables());

    let go = |arguments: &[&str]| etcdctl.run(arguments);
    go(&["alarm", "disarm"]).expect_success();
    for command in [
        &["put", "k", "v"][..],
        &["get", "leased"],
        &["del", "leased"],
        &["compact", "2"],
        &["lease", "grant", "5"],
        &["lease", "revoke", &lease],
        &["lease", "timetolive", &lease],
        &["user", "add", "u:pw"],
    ] {
        fails_with(&go(command), "is sealed");
    }
    for endpoint in (0..3).map(|index| cluster.endpoint(index)) {
        let probes = ["/readyz", "/health", "/livez", "/health?serializable=true"];
        assert_eq!(probes.map(|path| get(&endpoint, path).status), ["503", "503", "200", "200"]);
        assert_eq!(metric(&endpoint, "oxetcd_sealed"), 1.0);
    }
    let findings = programs.etcdctl(&all).run(&["doctor"]).stdout;
    assert!(findings.contains("cluster-sealed") && !findings.contains("CORRUPT"), "{findings}");
    // Longer than the TTL and the election timeout that a new leader adds.
    std::thread::sleep(std::time::Duration::from_secs(12));
    assert_eq!(etcdctl.ok(&["get", "leased", "--consistency=s"]), "leased\nv\n");
    fails_with(&programs.etcdctl(&standby).run(&["standby", "promote"]), "switchover again");

    server.kill();
    let report = switchover(&programs, &all, &standby, &["--abort", "--force", "--command-timeout=1s"])
        .expect_success();
    assert!(report.contains("accepts writes again"), "{report}");
    (0..3).for_each(|index| put(&programs, &cluster.endpoint(index), "after the abort"));
    let _standby = archive.start_standby(&second, &[]);
    followed(&standby, revision(&cluster.endpoint(2)));
    wait_until("the lease expires", || etcdctl.ok(&["get", "leased"]).is_empty());

    // The handover ends the watch on the primary, which would otherwise miss all later events.
    let watch = programs.go_etcdctl(&cluster.endpoint(0)).command(&["watch", "leased", "--rev=1"]);
    let mut watcher = Server::spawn(watch, second.path());
    watcher.wait_for("DELETE");
    switchover(&programs, &all, &standby, &[]).expect_success();
    wait_until("the watch ends", || metric(&cluster.endpoint(0), "etcd_debugging_mvcc_watcher_total") == 0.0);
    assert_eq!(watcher.status(), None, "Go's client keeps trying to resume");
    assert_eq!(
        programs.go_etcdctl(&standby).ok(&["get", "after the abort", "--print-value-only"]),
        "value\n"
    );
}

#[test]
fn a_switchover_needs_root_is_final_and_leaves_files_that_go_etcd_opens() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let [first, second, third, restored] = ["primary", "standby", "other", "restored"].map(MemberSlot::new);
    let [primary, standby, other] = [&first, &second, &third].map(MemberSlot::endpoint);
    let old = archive.start(&first, &[]);
    let (new, _other) = (archive.start_standby(&second, &[]), archive.start_standby(&third, &[]));
    for command in [
        &["user", "add", "root:pw"][..],
        &["user", "add", "u:pw"],
        &["auth", "enable"],
        &[ROOT, "put", "k", "v"],
    ] {
        programs.go_etcdctl(&primary).ok(command);
    }
    [&standby, &other].into_iter().for_each(|endpoint| followed(endpoint, 2));

    fails_with(&switchover(&programs, &primary, &standby, &["--user=u:pw"]), "permission denied");
    fails_with(&switchover(&programs, &standby, &primary, &[ROOT]), "--endpoints names a standby");
    let report = switchover(&programs, &primary, &standby, &[ROOT]).expect_success();
    assert!(report.contains("at revision 2. No write is missing"), "{report}");
    programs.go_etcdctl(&standby).ok(&[ROOT, "put", "k", "after the switchover"]);
    assert!(switchover(&programs, &primary, &standby, &[ROOT]).expect_success().contains("already complete"));
    fails_with(&switchover(&programs, &primary, &standby, &[ROOT, "--abort"]), "too late");
    fails_with(&switchover(&programs, &primary, &other, &[ROOT]), "another standby");
    let snapshot = first.path().join("sealed.db").display().to_string();
    for outcome in [
        programs.etcdctl(&primary).run(&[ROOT, "snapshot", "save", &snapshot]),
        programs.run_command(Command::new(ours("etcdutl")).args(["snapshot", "status", &snapshot])),
        programs.run_command(Command::new(ours("etcdutl")).args(["verify", &snapshot])),
    ] {
        assert!(outcome.code() == 0 && outcome.stderr.contains("a switchover had sealed"), "{outcome:?}");
    }
    old.stop();
    fails_with(
        &switchover(&programs, &primary, &standby, &[ROOT, "--command-timeout=2s"]),
        "Nothing was changed",
    );
    fails_with(&programs.etcdctl(&other).run(&[ROOT, "standby", "promote"]), "another standby");

    let url = format!("--initial-restore-url=file://{}", archive.path().display());
    fails_with(
        &programs.run_command(&mut restored.command(&ours("etcd"), &[&url])),
        "has probably taken over",
    );
    restored.start(&ours("etcd"), &[&url, "--initial-restore-timeline=1"]).kill();
    std::fs::remove_dir_all(restored.data()).unwrap();

    a_sealed_snapshot_is_not_restored_silently(&programs, &snapshot, &restored);

    let go = first.start(&programs.path("etcd-3.7"), &[]);
    assert_eq!(programs.go_etcdctl(&primary).ok(&[ROOT, "get", "k"]), "k\nv\n");
    fails_with(&programs.etcdctl(&primary).run(&[ROOT, "put", "k", "v"]), "corrupt cluster");
    go.kill();
    new.kill();
    let _go = second.start(&programs.path("etcd-3.7"), &[]);
    programs.go_etcdctl(&standby).ok(&[ROOT, "put", "k", "on Go etcd"]);

    // Either tool makes a new cluster, which is not sealed.
    for (tool, server) in
        [(ours("etcdutl"), programs.path("etcd-3.7")), (programs.path("etcdutl-3.7"), ours("etcd"))]
    {
        let mut restore = Command::new(tool);
        restore.args(["snapshot", "restore", &snapshot]).args(restored.restore_flags());
        programs.run_command(&mut restore).expect_success();
        let server = restored.start(&server, &[]);
        programs.go_etcdctl(&restored.endpoint()).ok(&[ROOT, "put", "k", "restored"]);
        server.kill();
        std::fs::remove_dir_all(restored.data()).unwrap();
    }
}

fn a_sealed_snapshot_is_not_restored_silently(programs: &Programs, snapshot: &str, slot: &MemberSlot) {
    let url = format!("file://{snapshot}");
    for command in [["snapshot", "restore", snapshot], ["backup", "restore", &url]] {
        let mut restore = Command::new(ours("etcdutl"));
        let outcome = programs.run_command(restore.args(command).args(slot.restore_flags()));
        assert!(outcome.stderr.contains("another site may have later writes"), "{}", outcome.stderr);
        outcome.expect_success();
        std::fs::remove_dir_all(slot.data()).expect("the restore has made the directory");
    }
    let mut server = slot.command(&ours("etcd"), &[&format!("--initial-restore-url={url}")]);
    fails_with(
        &programs.run_command(&mut server),
        "To restore the old cluster instead, stop this member, run",
    );
    assert!(!slot.data().exists());
}

#[test]
fn a_rerun_finishes_after_the_handover_and_an_interrupt_lifts_the_seal() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, first, second) =
        (Archive::on_disk(&programs), MemberSlot::new("primary"), MemberSlot::new("standby"));
    let (primary, standby) = (first.endpoint(), second.endpoint());
    let (old, new) = (archive.start(&first, &[]), archive.start_standby(&second, &[]));
    put(&programs, &primary, "k");
    followed(&standby, 2);

    // Without its backup the primary's seal never arrives.
    old.stop();
    let old = first.start(&ours("etcd"), &[]);
    fails_with(&switchover(&programs, &primary, &standby, &[]), "no member runs with --backup-url");
    old.stop();
    let old = first.start(&ours("etcd"), &[&format!("--backup-url=file://{}/other", first.path().display())]);
    fails_with(&switchover(&programs, &primary, &standby, &["--command-timeout=1s"]), "Nothing was changed");
    step(&primary, &json!("seal"));
    let command = programs.etcdctl(&primary).command(&["standby", "switchover", "--standby", &standby]);
    // As in a pipeline whose reader has gone.
    let mut piped = Command::new(command.get_program());
    piped.args(command.get_args()).arg("--command-timeout=2s").stderr(std::io::pipe().unwrap().1);
    assert!(!piped.status().unwrap().success());
    put(&programs, &primary, "after the timeout");
    step(&primary, &json!("seal"));
    let mut waiting = Server::spawn(command, second.path());
    waiting.wait_for("Waiting for the standby to apply the seal");
    let (status, output) = waiting.end_with(Signal::INT);
    assert!(!status.success() && output.contains("accepts writes again"), "{output}");
    put(&programs, &primary, "later");
    step(&primary, &json!("seal"));
    let mut timed = Command::new(piped.get_program());
    timed.args(piped.get_args()).arg("--command-timeout=4s");
    let mut waiting = Server::spawn(timed, second.path());
    waiting.wait_for("Waiting for the standby to apply the seal");
    new.signal(Signal::STOP);
    waiting.wait_for("cannot confirm that it was not promoted");
    fails_with(
        &switchover(&programs, &primary, &standby, &["--abort", "--command-timeout=1s"]),
        "--abort --force",
    );
    fails_with(&programs.etcdctl(&primary).run(&["put", "k", "v"]), "is sealed");
    new.signal(Signal::CONT);
    switchover(&programs, &primary, &standby, &["--abort"]).expect_success();
    old.stop();

    let old = archive.start(&first, &[]);
    let (expected, seal) = (content(&programs, &primary), step(&primary, &json!("seal"))["seals"][0].clone());
    wait_until("the seal arrives", || step(&standby, &json!("poll"))["seals"][0] == seal);
    let tag = step(&standby, &json!("inspect"))["tag"].clone();
    step(&primary, &json!({ "hand_over": { "seal": seal, "standby": tag } }));
    assert_eq!(step(&primary, &json!("unseal"))["seals"][0], seal);
    [old, new].into_iter().for_each(Server::kill);
    let copy = MemberSlot::new("copy");
    programs.run_command(Command::new("cp").arg("-a").args([second.data(), copy.data()])).expect_success();
    let (_old, new) = (archive.start(&first, &[]), archive.start_standby(&second, &[]));
    switchover(&programs, &primary, &standby, &[]).expect_success();
    assert_eq!(content(&programs, &standby), expected);

    // Its volume is rolled back to before the promotion.
    new.kill();
    std::fs::remove_dir_all(second.data()).unwrap();
    std::fs::rename(copy.data(), second.data()).unwrap();
    let _copy = archive.start_standby(&second, &[]);
    fails_with(&switchover(&programs, &primary, &standby, &[]), "older copy");
    assert!(
        programs.etcdctl(&standby).run(&["doctor", "--timeout=60s"]).stdout.contains("standby-of-sealed")
    );
    fails_with(&programs.etcdctl(&standby).run(&["standby", "promote"]), "the primary is sealed");
}

#[test]
fn a_member_that_may_not_honour_the_seal_prevents_it() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, second) = (Archive::on_disk(&programs), MemberSlot::new("standby"));
    let mut cluster = Cluster::with_slots("primary", 3, &["--initial-cluster-state=new"]);
    cluster.run_together(0..3, &ours("etcd"), &archive.variables());
    let (_standby, standby) = (archive.start_standby(&second, &[]), second.endpoint());
    put(&programs, &cluster.endpoints(), "k");
    followed(&standby, 2);
    cluster.stop(2);
    fails_with(&switchover(&programs, &cluster.endpoint(0), &standby, &[]), "do not respond");
    cluster.run(2, &programs.path("etcd-3.7"), &[]);
    for index in [0, 2] {
        let outcome = switchover(&programs, &cluster.endpoint(index), &standby, &[]);
        ["--final-revision", "Nothing was changed"].into_iter().for_each(|words| fails_with(&outcome, words));
    }
    put(&programs, &cluster.endpoint(0), "still open");
}

#[test]
fn an_old_primary_that_keeps_running_leaves_a_shared_archive_to_its_successor() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let [first, second, third] = ["primary", "standby", "next"].map(MemberSlot::new);
    let (primary, standby) = (first.endpoint(), second.endpoint());
    let old = archive.start(&first, &[]);
    let mut command = archive.standby_command(&second, &[]);
    command.envs(archive.variables());
    let mut new = Server::start(command, second.path());
    put(&programs, &primary, "k");
    followed(&standby, 2);
    switchover(&programs, &primary, &standby, &[]).expect_success();
    new.wait_for("archived a base snapshot");

    // A restart adds entries to the old primary's log, and its shutdown would note the other timeline.
    old.stop();
    archive.start(&first, &[]).stop();
    put(&programs, &standby, "later");
    let last = super::fixture::archived(&standby);
    assert_eq!(archive.content(&[]), content(&programs, &standby));
    let _next = archive.start_standby(&third, &[]);
    followed(&third.endpoint(), last);
}

#[test]
fn a_primary_that_was_started_empty_is_not_sealed_for_the_standby_of_its_old_history() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, first, second) =
        (Archive::on_disk(&programs), MemberSlot::new("primary"), MemberSlot::new("standby"));
    let (old, _standby) = (archive.start(&first, &[]), archive.start_standby(&second, &[]));
    (0..5).for_each(|_| put(&programs, &first.endpoint(), "k"));
    followed(&second.endpoint(), 6);
    old.stop();
    std::fs::remove_dir_all(first.data()).unwrap();
    let elsewhere = Archive::on_disk(&programs);
    let _empty = elsewhere.start(&first, &[]);
    let outcome = switchover(&programs, &first.endpoint(), &second.endpoint(), &[]);
    ["another history", "Nothing was changed"].into_iter().for_each(|words| fails_with(&outcome, words));
}

#[test]
fn a_seal_that_is_disarmed_through_go_etcd_is_lifted_on_all_members() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let archive = Archive::on_disk(&programs);
    let mut cluster = Cluster::with_slots("primary", 3, &["--initial-cluster-state=new"]);
    cluster.run_together(0..3, &ours("etcd"), &archive.variables());
    let [own, go] = [0, 2].map(|index| cluster.endpoint(index));
    let seal = step(&own, &json!("seal"))["seals"][0].clone();
    // Go etcd skips the handover.
    cluster.stop(2);
    cluster.run(2, &programs.path("etcd-3.7"), &[]);
    step(&own, &json!({ "hand_over": { "seal": seal, "standby": 7 } }));
    step(&own, &json!("complete"));
    programs.go_etcdctl(&go).ok(&["alarm", "list"]);
    let doctor = programs.etcdctl(&go).run(&["doctor"]).stdout;
    let preflight =
        programs.run_command(Command::new(ours("etcdutl")).args(["preflight", "--endpoints", &go])).stdout;

    programs.go_etcdctl(&go).ok(&["alarm", "disarm"]);
    put(&programs, &go, "k");
    wait_until("oxetcd applies the put", || revision(&own) == 2);
    assert_eq!(content(&programs, &own), content(&programs, &go));
    for advice in [doctor, preflight] {
        assert!(advice.contains("switchover") && !advice.contains("disarm"), "{advice}");
    }
}
