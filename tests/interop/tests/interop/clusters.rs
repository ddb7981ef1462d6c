//! Clusters of our members, and of ours beside Go's.

use interop::{Cluster, MemberSlot, Programs, ours, wait_until};
use rustix::process::Signal;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Puts while the leader may be gone. A member of Go's still passes a put on to it, and the client hears of that after
/// seconds; the next attempt goes through.
pub(crate) fn put_at_last(programs: &Programs, endpoint: &str, value: &str) {
    let etcdctl = programs.go_etcdctl(endpoint);
    let arguments = ["put", "k", value, "--command-timeout=20s"];
    let outcome = etcdctl.run(&arguments);
    if outcome.code() != 0 {
        assert!(outcome.stderr.contains("request timed out"), "{outcome:?}");
        etcdctl.ok(&arguments);
    }
}

/// Every member has the same history.
pub(crate) fn check_hashes(programs: &Programs, cluster: &Cluster) {
    check_hashes_with(programs, cluster, &[]);
}

/// The same with more flags for etcdctl, such as `--user`.
pub(crate) fn check_hashes_with(programs: &Programs, cluster: &Cluster, flags: &[&str]) {
    // A linearizable read of each shows that it has applied what the others have.
    for index in 0..cluster.len() {
        programs.go_etcdctl(&cluster.endpoint(index)).ok(&[flags, &["get", "k"]].concat());
    }
    let hashes = programs.go_etcdctl(&cluster.endpoints()).ok(&[flags, &["endpoint", "hashkv"]].concat());
    // Members of 3.5 do not say which revision it is of, which stands behind it.
    let parts: Vec<&str> = hashes.lines().filter_map(|line| line.split(", ").nth(1)).collect();
    assert_eq!(parts.len(), cluster.len(), "{hashes}");
    assert!(parts.iter().all(|hash| *hash == parts[0]), "{hashes}");
}

/// Load on a cluster that is judged in the end.
pub(crate) struct Witness(Child);

impl Witness {
    pub(crate) fn start(programs: &Programs, cluster: &Cluster) -> Self {
        let mut command = Command::new(programs.path("witness"));
        command.args(["--endpoints", &cluster.endpoints()]);
        Self::call(command)
    }

    /// Starts another program of this kind.
    pub(crate) fn call(mut command: Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("the witness can be started");
        let mut line = String::new();
        let output = child.stdout.as_mut().expect("standard output is piped");
        BufReader::with_capacity(1, output).read_line(&mut line).expect("the witness speaks");
        assert_eq!(line, "started\n");
        Self(child)
    }

    /// Ends the load; returns the report.
    pub(crate) fn judge(mut self) -> String {
        drop(self.0.stdin.take());
        let mut report = String::new();
        let output = self.0.stdout.as_mut().expect("standard output is piped");
        output.read_to_string(&mut report).expect("the report can be read");
        let status = self.0.wait().expect("the witness ends");
        assert!(status.success(), "{report}");
        let failures = report.lines().filter(|line| line.contains(" puts failed: "));
        let is_known = |line: &str| USUAL_FAILURES.iter().any(|text| line.contains(text));
        assert!(failures.into_iter().all(is_known), "{report}");
        report
    }
}

impl Drop for Witness {
    /// A test that fails leaves nobody behind.
    fn drop(&mut self) {
        let _ended = self.0.kill();
        let _ended = self.0.wait();
    }
}

/// What puts end with while members of Go etcd are restarted or removed one after the other.
const USUAL_FAILURES: [&str; 5] = [
    "etcdserver: request timed out",
    "etcdserver: server stopped",
    "etcdserver: leader changed",
    "raft: stopped",
    "error reading from server",
];

/// Changes the membership as soon as that is taken: members count as healthy when they have been connected for five
/// seconds, and learners have to catch up first. One that a leader took with it when it went is asked for again, as with
/// etcd; it may have been done all the same. Client and server wait for the same time then, and either may be first to say
/// that it is over.
fn change(programs: &Programs, endpoints: &str, arguments: &[&str]) {
    let etcdctl = programs.go_etcdctl(endpoints);
    let arguments = [&["member"], arguments].concat();
    let mut was_lost = false;
    for _ in 0..CHANGE_ATTEMPTS {
        let outcome = etcdctl.run(&arguments);
        let says = |texts: &[&str]| texts.iter().any(|text| outcome.stderr.contains(text));
        if outcome.code() == 0
            || was_lost && says(&["already exist", "not found", "only promote a learner member\n"])
        {
            return;
        }
        let is_lost = says(&["context deadline exceeded", "etcdserver: request timed out"]);
        assert!(is_lost || says(&["unhealthy cluster", "in sync with leader"]), "{outcome:?}");
        was_lost |= is_lost;
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("{arguments:?} is never taken")
}

/// Half a minute.
const CHANGE_ATTEMPTS: u32 = 300;

/// The id of the member `name`.
pub(crate) fn id_of(programs: &Programs, endpoints: &str, name: &str) -> String {
    let members = programs.go_etcdctl(endpoints).ok(&["member", "list"]);
    let member = members.lines().find(|line| line.split(", ").nth(2) == Some(name));
    member.and_then(|line| line.split(',').next()).expect("it is a member").to_owned()
}

/// A member counts as healthy when it has been connected for five seconds; before that no change is taken.
fn wait_for_stable_connections() {
    std::thread::sleep(Duration::from_millis(5500));
}

#[test]
fn members_of_either_kind_are_one_cluster() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcd-3.6", "etcdctl-3.7"]) else { return };
    let own = ours("etcd");
    let [newest, older] = ["etcd-3.7", "etcd-3.6"].map(|name| programs.path(name));
    let mixes: [[&Path; 3]; 4] =
        [[&own, &own, &own], [&own, &newest, &newest], [&newest, &own, &own], [&older, &own, &own]];
    for (number, mix) in mixes.iter().enumerate() {
        let mut cluster = Cluster::start(&format!("mix{number}"), mix, &[]);
        for index in 0..cluster.len() {
            programs.go_etcdctl(&cluster.endpoint(index)).ok(&["put", "k", &format!("v{index}")]);
            let next = cluster.endpoint((index + 1) % cluster.len());
            assert_eq!(
                programs.go_etcdctl(&next).ok(&["get", "k", "--print-value-only"]),
                format!("v{index}\n")
            );
        }
        check_hashes(&programs, &cluster);
        let leader = cluster.leader(&programs);
        cluster.kill(leader);
        let other = cluster.endpoint((leader + 1) % cluster.len());
        put_at_last(&programs, &other, "without the leader");
        cluster.run(leader, mix[leader], &[]);
        check_hashes(&programs, &cluster);
    }
}

#[test]
fn a_member_far_behind_gets_a_snapshot_from_a_leader_of_either_kind() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcd-3.5", "etcdctl-3.7", "probe"]) else {
        return;
    };
    let [own, newest, oldest] = [ours("etcd"), programs.path("etcd-3.7"), programs.path("etcd-3.5")];
    let new_flags = ["--snapshot-count=50", "--snapshot-catchup-entries=5"];
    let old_flags = ["--snapshot-count=50", "--experimental-snapshot-catchup-entries=5"];
    let held = ["--hold-cluster-version=3.5"];
    for (name, leading, behind, flags, own_flags) in [
        ("to-go", &own, &newest, new_flags, &[][..]),
        ("to-ours", &newest, &own, new_flags, &[]),
        ("own", &own, &own, new_flags, &[]),
        ("to-3.5", &own, &oldest, old_flags, &held),
        ("from-3.5", &oldest, &own, old_flags, &held),
    ] {
        let extra = |program: &PathBuf| if *program == own { own_flags } else { &[] };
        let mut cluster = Cluster::with_slots(name, 3, &flags);
        cluster.begin(&[(leading, extra(leading)), (leading, extra(leading)), (behind, extra(behind))]);
        if cluster.leader(&programs) == 2 {
            let first = id_of(&programs, &cluster.endpoint(0), "m1");
            programs.go_etcdctl(&cluster.endpoints()).ok(&["move-leader", &first]);
        }
        cluster.kill(2);
        programs.probe(&["fill", "--endpoint", &cluster.endpoint(0), "--ops=400"]);
        cluster.run(2, behind, extra(behind));
        check_hashes(&programs, &cluster);
        let log = cluster.server(2).log();
        assert!(log.contains("\"msg\":\"applying snapshot\""), "{name}: no snapshot was needed");
    }
}

/// Every member is made by `etcdutl` from the same file, and none of them knows anything else.
#[test]
fn a_snapshot_becomes_a_new_cluster_of_either_kind() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl", "etcd-3.7", "etcdctl-3.7", "probe"])
    else {
        return;
    };
    let [own, theirs] = [ours("etcd"), programs.path("etcd-3.7")];
    let slot = MemberSlot::new("to-restore");
    let server = slot.start(&own, &[]);
    programs.probe(&["fill", "--endpoint", &slot.endpoint(), "--ops=300", "--compact"]);
    let before = programs.probe(&["dump", "--endpoint", &slot.endpoint()]);
    let snapshot = slot.path().join("backup.db").display().to_string();
    let etcdctl = programs.etcdctl(&slot.endpoint());
    etcdctl.ok(&["snapshot", "save", &snapshot]);
    server.stop();
    for (name, mix) in [("own", [&own, &own, &own]), ("mixed", [&own, &theirs, &theirs])] {
        let mut cluster = Cluster::with_slots(&format!("restored-{name}"), 3, &[]);
        for index in 0..cluster.len() {
            cluster.restore(index, &ours("etcdutl"), &[&snapshot]).expect_success();
        }
        cluster.begin(&mix.map(|program| (program.as_path(), &[][..])));
        assert_eq!(programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "list"]).lines().count(), 3);
        for index in 0..cluster.len() {
            assert_eq!(
                programs.probe(&["dump", "--endpoint", &cluster.endpoint(index)]),
                before,
                "{name} {index}"
            );
        }
        programs.go_etcdctl(&cluster.endpoints()).ok(&["put", "k", "after"]);
        check_hashes(&programs, &cluster);
        let leader = cluster.leader(&programs);
        cluster.kill(leader);
        put_at_last(&programs, &cluster.endpoint((leader + 1) % 3), "without the leader");
    }
}

#[test]
fn members_are_added_promoted_and_removed() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (own, theirs) = (ours("etcd"), programs.path("etcd-3.7"));
    let mut cluster = Cluster::start("growing", &[&own], &[]);
    for (round, program) in [&own, &theirs].into_iter().enumerate() {
        if round > 0 {
            wait_for_stable_connections();
        }
        let index = cluster.add_slot("grown");
        let (first, url) = (cluster.endpoint(0), cluster.peer_url(index));
        let added = programs.go_etcdctl(&first).ok(&[
            "member",
            "add",
            &format!("m{}", index + 1),
            "--learner",
            &format!("--peer-urls={url}"),
        ]);
        // A short id has a blank more in front.
        let id = added.split_whitespace().nth(1).expect("the id is the second word").to_owned();
        cluster.run(index, program, &[]);
        let etcdctl = programs.etcdctl(&cluster.endpoint(index));
        let refused = etcdctl.run(&["put", "k", "v"]);
        assert!(refused.stderr.contains("rpc not supported for learner"), "{refused:?}");
        // A client that knows others as well asks them.
        let both = format!("--endpoints={},{}", cluster.endpoint(index), cluster.endpoint(index - 1));
        for _ in 0..5 {
            programs.run("etcdctl", &[&both, "put", "k", "v"]).expect_success();
        }
        // Through a follower too, once there is one.
        let promoting = cluster.endpoint(index - 1);
        programs.go_etcdctl(&promoting).ok(&["member", "promote", &id]);
        programs.go_etcdctl(&cluster.endpoint(index)).ok(&["put", "k", "v"]);
        check_hashes(&programs, &cluster);
    }
    // The first one goes, and knows why.
    let first = id_of(&programs, &cluster.endpoint(1), "m1");
    wait_for_stable_connections();
    programs.go_etcdctl(&cluster.endpoint(1)).ok(&["member", "remove", &first]);
    assert!(cluster.server(0).wait().success());
    assert!(cluster.server(0).log().contains("the member has been permanently removed from the cluster"));
    put_at_last(&programs, &cluster.endpoint(2), "two are left");
}

/// Whoever cannot keep the directories of the members switches over by new members, one at a time.
#[test]
fn members_are_replaced_by_those_of_the_other_kind_and_back() {
    let names = ["etcd", "etcd-3.7", "etcd-3.6", "etcd-3.5", "etcdctl-3.7", "witness"];
    let Some(programs) = Programs::find(&names) else { return };
    for (name, extra, replace) in [
        ("etcd-3.7", &[][..], add_then_remove as fn(&Programs, &mut Cluster, &Path, &[&str])),
        ("etcd-3.6", &["--hold-cluster-version=3.6"], remove_then_add),
        ("etcd-3.5", &["--hold-cluster-version=3.5"], add_then_remove),
    ] {
        let theirs = programs.path(name);
        let mut cluster = Cluster::start(&format!("replaced-{name}"), &[&theirs, &theirs, &theirs], &[]);
        let witness = Witness::start(&programs, &cluster);
        for (program, extra) in [(&ours("etcd"), extra), (&theirs, &[])] {
            (0..cluster.len()).for_each(|_| replace(&programs, &mut cluster, program, extra));
        }
        println!("{name}: {}", witness.judge());
        check_hashes(&programs, &cluster);
    }
}

/// A learner catches up, becomes a voter, and the oldest member goes.
fn add_then_remove(programs: &Programs, cluster: &mut Cluster, program: &Path, extra: &[&str]) {
    let endpoints = cluster.endpoints();
    let index = cluster.add_slot("replaced");
    let (name, url) = (cluster.name(index).to_owned(), format!("--peer-urls={}", cluster.peer_url(index)));
    change(programs, &endpoints, &["add", &name, "--learner", &url]);
    cluster.run(index, program, extra);
    let id = id_of(programs, &endpoints, &name);
    change(programs, &endpoints, &["promote", &id]);
    // It rejects membership RPCs until it has applied its promotion.
    let promoted = programs.go_etcdctl(&cluster.endpoint(index));
    wait_until("the new voter serves", || promoted.run(&["member", "list"]).status.success());
    remove_oldest(programs, cluster);
}

/// The oldest member goes, and a voter takes its place.
fn remove_then_add(programs: &Programs, cluster: &mut Cluster, program: &Path, extra: &[&str]) {
    remove_oldest(programs, cluster);
    let endpoints = cluster.endpoints();
    let index = cluster.add_slot("replaced");
    let (name, url) = (cluster.name(index).to_owned(), format!("--peer-urls={}", cluster.peer_url(index)));
    change(programs, &endpoints, &["add", &name, &url]);
    cluster.run(index, program, extra);
}

fn remove_oldest(programs: &Programs, cluster: &mut Cluster) {
    let others = (1..cluster.len()).map(|index| cluster.endpoint(index)).collect::<Vec<_>>().join(",");
    let id = id_of(programs, &others, cluster.name(0));
    change(programs, &others, &["remove", &id]);
    assert!(cluster.server(0).wait().success());
    cluster.forget(0);
}

#[test]
fn a_cluster_goes_down_to_the_release_below_and_up_again() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.6", "etcdctl-3.7", "witness"]) else { return };
    let (own, older) = (ours("etcd"), programs.path("etcd-3.6"));
    let mut cluster = Cluster::start("downgrade", &[&own, &own, &own], &[]);
    let witness = Witness::start(&programs, &cluster);
    programs.go_etcdctl(&cluster.endpoints()).ok(&["downgrade", "enable", "3.6"]);
    cluster.server(0).wait_for("\"to\":\"3.6\"");
    for program in [&older, &own] {
        for index in 0..cluster.len() {
            cluster.stop(index);
            cluster.run(index, program, &[]);
        }
        // A leader of 3.6 ends the downgrade by itself, but looks for it only now and then.
        programs.go_etcdctl(&cluster.endpoints()).ok(&["downgrade", "cancel"]);
    }
    cluster.server(0).wait_for("\"to\":\"3.7\"");
    println!("downgrade: {}", witness.judge());
    check_hashes(&programs, &cluster);
}

#[test]
fn watches_of_gos_client_outlive_the_leader() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let own = ours("etcd");
    let mut cluster = Cluster::start("watches", &[&own, &own, &own], &[]);
    let leader = cluster.leader(&programs);
    let (survivor, all) = (cluster.endpoint((leader + 1) % 3), cluster.endpoints());
    // Each has its stream at any member.
    let slots: Vec<MemberSlot> = (0..8).map(|number| MemberSlot::new(&format!("watch-{number}"))).collect();
    let watch = |slot: &MemberSlot| {
        let mut command = programs.go_etcdctl(&all).command(&[]);
        command.args(["watch", "k"]);
        interop::Server::spawn(command, slot.path())
    };
    let mut watches: Vec<_> = slots.iter().map(watch).collect();
    let mut number = 0;
    while !watches.iter().all(|watch| watch.log().contains("before")) {
        number += 1;
        assert!(number < 100, "a watch does not begin");
        programs.go_etcdctl(&survivor).ok(&["put", "k", "before"]);
    }
    cluster.kill(leader);
    put_at_last(&programs, &survivor, "behind");
    watches.iter_mut().for_each(|watch| watch.wait_for("behind"));
}

#[test]
fn the_last_of_three_members_can_be_backed_up() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let own = ours("etcd");
    let mut cluster = Cluster::start("last", &[&own, &own, &own], &[]);
    programs.go_etcdctl(&cluster.endpoints()).ok(&["put", "k", "v"]);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["get", "k"]);
    (1..3).for_each(|index| cluster.kill(index));
    std::thread::sleep(Duration::from_secs(3));
    let file = cluster.data(0).join("backup");
    let (endpoint, file) = (format!("--endpoints={}", cluster.endpoint(0)), file.display().to_string());
    let saved = Command::new(ours("etcdctl")).args([&endpoint, "snapshot", "save", &file]).output();
    let saved = saved.expect("our etcdctl can be started");
    assert!(saved.status.success(), "{saved:?}");
}

#[test]
fn one_member_goes_on_with_the_data_of_a_lost_cluster() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for (name, program) in [("own", ours("etcd")), ("go", programs.path("etcd-3.7"))] {
        let mut cluster = Cluster::start(&format!("lost-{name}"), &[&program, &program, &program], &[]);
        programs.go_etcdctl(&cluster.endpoints()).ok(&["put", "k", "kept"]);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["get", "k"]);
        (0..cluster.len()).for_each(|index| cluster.kill(index));
        cluster.run(0, &ours("etcd"), &["--force-new-cluster"]);
        assert_eq!(
            programs.go_etcdctl(&cluster.endpoint(0)).ok(&["get", "k", "--print-value-only"]),
            "kept\n"
        );
        assert_eq!(programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "list"]).lines().count(), 1);
    }
}

#[test]
fn a_new_cluster_is_not_forced_while_the_others_have_a_quorum() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let own = ours("etcd");
    for (name, others) in [("own", own.clone()), ("go", programs.path("etcd-3.7"))] {
        let mut cluster = Cluster::start(&format!("alive-{name}"), &[&own, &others, &others], &[]);
        cluster.stop(0);
        let etcdctl = programs.go_etcdctl(&cluster.endpoint(1));
        wait_until("a write", || etcdctl.run(&["put", "k", "later"]).code() == 0);
        crate::rejoin::assert_rejected(&mut cluster, 0, &["--force-new-cluster"], &["have a quorum"]);
        assert_eq!(etcdctl.ok(&["get", "k", "--print-value-only"]), "later\n");
        // One that runs without a quorum is no obstacle.
        cluster.kill(2);
        cluster.run(0, &own, &["--force-new-cluster"]);
    }
}

#[test]
fn a_new_cluster_is_forced_once_and_not_again_by_a_snapshot() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", "probe"]) else { return };
    let own = ours("etcd");
    let keeps_little = ["--snapshot-count=50", "--snapshot-catchup-entries=5"];
    let mut cluster = Cluster::start("forced", &[&own, &own, &own], &[]);
    (0..3).for_each(|index| cluster.kill(index));
    (1..3).rev().for_each(|index| cluster.forget(index));
    cluster.run(0, &own, &[&["--force-new-cluster"][..], &keeps_little].concat());
    for name in ["second", "third"] {
        let endpoints = cluster.endpoints();
        let index = cluster.add_slot(name);
        let url = format!("--peer-urls={}", cluster.peer_url(index));
        change(&programs, &endpoints, &["add", cluster.name(index), &url]);
        cluster.run(index, &own, &keeps_little);
        wait_for_stable_connections();
    }
    let first = cluster.endpoint(0);
    if cluster.leader(&programs) == 0 {
        programs.go_etcdctl(&first).ok(&["move-leader", &id_of(&programs, &first, cluster.name(1))]);
    }
    cluster.server(0).signal(Signal::STOP);
    // More than lies between two processes.
    let (endpoint, value) = (format!("--endpoints={}", cluster.endpoint(1)), "v".repeat(1 << 20));
    for _ in 0..100 {
        programs.run_with_input("etcdctl-3.7", &[&endpoint, "put", "large"], &value).expect_success();
    }
    cluster.server(0).signal(Signal::CONT);
    cluster.server(0).wait_for("applied snapshot");
    programs.go_etcdctl(&first).ok(&["put", "k", "behind"]);
    for index in 0..3 {
        assert_eq!(
            programs.go_etcdctl(&cluster.endpoint(index)).ok(&["get", "k", "--print-value-only"]),
            "behind\n"
        );
        assert_eq!(programs.go_etcdctl(&cluster.endpoint(index)).ok(&["member", "list"]).lines().count(), 3);
    }
}

/// Kills and pauses, drawn from a seed, one member at a time or the leader while another one is behind.
#[test]
fn kills_and_pauses_under_load_lose_nothing() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", "witness"]) else { return };
    let own = ours("etcd");
    let mut cluster = Cluster::start("havoc", &[&own, &own, &own], &["--snapshot-count=2000"]);
    let witness = Witness::start(&programs, &cluster);
    let mut choice = 7_u64;
    let mut draw = |below: u64| {
        choice = choice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (choice >> 33) % below
    };
    for _ in 0..12 {
        let index = usize::try_from(draw(3)).expect("three members");
        // The length of the load, not a wait for something.
        std::thread::sleep(Duration::from_millis(draw(1500)));
        if draw(3) == 0 {
            cluster.server(index).signal(Signal::STOP);
            std::thread::sleep(Duration::from_millis(200 + draw(2500)));
            cluster.server(index).signal(Signal::CONT);
        } else {
            cluster.kill(index);
            std::thread::sleep(Duration::from_millis(draw(500)));
            cluster.run(index, &own, &[]);
        }
    }
    println!("havoc: {}", witness.judge());
    check_hashes(&programs, &cluster);
}

/// The leader's transport forgets the member as soon as the removal is applied.
#[test]
fn a_follower_learns_that_its_own_removal_is_committed() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let mut cluster = Cluster::start("own-removal", &[&*ours("etcd"); 3], &["--strict-reconfig-check=false"]);
    let follower = (cluster.leader(&programs) + 1) % 3;
    let endpoint = cluster.endpoint(follower);
    let id = id_of(&programs, &endpoint, cluster.name(follower));
    programs.go_etcdctl(&endpoint).ok(&["member", "remove", &id]);
    assert!(cluster.server(follower).wait().success());
    assert!(cluster.server(follower).log().contains("applied a configuration change through raft"));
}

/// Half of the old voters return, and none of the others can tell them of the commit.
#[test]
fn an_acknowledged_removal_lowers_the_quorum_after_a_kill_too() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let flags = ["--strict-reconfig-check=false", "--backend-batch-interval=1h"];
    let (own, theirs) = (ours("etcd"), programs.path("etcd-3.7"));
    for (name, etcd, voters) in [("removal-go", &theirs, 2), ("removal-2", &own, 2), ("removal-4", &own, 4)] {
        let mut cluster = Cluster::start(name, &vec![&**etcd; voters], &flags);
        let leader = cluster.leader(&programs);
        let order: Vec<_> = (leader..voters).chain(0..leader).collect();
        let endpoint = cluster.endpoint(leader);
        let id = id_of(&programs, &endpoint, cluster.name(order[voters - 1]));
        programs.go_etcdctl(&endpoint).ok(&["member", "remove", &id]);
        order.iter().rev().for_each(|index| cluster.kill(*index));
        order[1..voters / 2].iter().for_each(|index| cluster.spawn(*index, etcd, &[]));
        cluster.run(leader, etcd, &[]);
        assert_eq!(programs.go_etcdctl(&endpoint).ok(&["put", "k", "v"]).trim(), "OK", "{name}");
    }
}
