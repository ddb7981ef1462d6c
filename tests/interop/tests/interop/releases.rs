//! Mixed clusters with the releases of Go etcd. CI runs the references; `cargo xtask releases` adds older patch releases.

use crate::clusters::{Witness, check_hashes_with};
use interop::{Cluster, Programs, Release, ours, wait_until};
use std::process::Command;

const ROOT: &str = "--user=root:secret";

/// Writes that must be committed after each restart; the members take a snapshot after 500.
const WRITES_PER_STEP: u64 = 300;

#[test]
fn a_rolling_migration_and_its_rollback_lose_no_write() {
    Release::selected().iter().for_each(|release| migrate_and_roll_back(release, false));
}

#[test]
fn a_rolling_migration_and_its_rollback_lose_no_write_with_auth() {
    Release::selected().iter().for_each(|release| migrate_and_roll_back(release, true));
}

fn migrate_and_roll_back(release: &Release, has_auth: bool) {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7", "witness"]) else { return };
    println!("Go etcd {release}");
    let (go, oxetcd) = (programs.path(&release.name), ours("etcd"));
    let flags = ["--bcrypt-cost=4", "--snapshot-count=500"];
    let mut cluster = Cluster::start(&format!("migration-{release}"), &[&go, &go, &go], &flags);
    await_cluster_version(&programs, &cluster, release);
    let mut witness = Command::new(programs.path("witness"));
    witness.args(["--endpoints", &cluster.endpoints()]);
    let root: &[&str] = if has_auth { &[ROOT] } else { &[] };
    if has_auth {
        enable_auth(&programs, &cluster.endpoint(0));
        witness.arg("--user=writer:secret");
    }
    let witness = Witness::call(witness);
    await_writes(&programs, &cluster.endpoint(0), root);
    let endpoint = format!("--endpoints={}", cluster.endpoint(0));
    programs.run("etcdutl", &[&["preflight", &endpoint], root].concat()).expect_success();

    // Go etcd ignores the variable, so the rollback changes the binary alone.
    let minor = format!("3.{}", release.minor);
    for program in [&oxetcd, &go] {
        for index in 0..cluster.len() {
            cluster.stop(index);
            cluster.run_with_variables(index, program, &[("ETCD_HOLD_CLUSTER_VERSION", &minor)]);
            await_writes(&programs, &cluster.endpoint(index), root);
        }
        await_cluster_version(&programs, &cluster, release);
    }
    println!("{}", witness.judge());
    check_hashes_with(&programs, &cluster, root);
    if has_auth {
        for index in 0..cluster.len() {
            let etcdctl = programs.go_etcdctl(&cluster.endpoint(index));
            let outcome = etcdctl.run(&["--user=writer:secret", "put", "k", "v"]);
            assert!(outcome.code() != 0 && outcome.stderr.contains("permission denied"), "{outcome:?}");
        }
    }
}

/// Adds root, and a user who may use only the keys of the witness.
fn enable_auth(programs: &Programs, endpoint: &str) {
    for command in [
        "user add root:secret",
        "user add writer:secret",
        "role add writer",
        "role grant-permission writer readwrite witness/ --prefix",
        "user grant-role writer writer",
        "auth enable",
    ] {
        programs.go_etcdctl(endpoint).ok(&command.split(' ').collect::<Vec<_>>());
    }
}

fn await_cluster_version(programs: &Programs, cluster: &Cluster, release: &Release) {
    let version = format!(r#""etcdcluster":"3.{}.0""#, release.minor);
    for index in 0..cluster.len() {
        let mut curl = Command::new("curl");
        curl.args(["-sSf", &format!("http://{}/version", cluster.endpoint(index))]);
        wait_until(&version, || programs.run_command(&mut curl).expect_success().contains(&version));
    }
}

/// Waits until the member at `endpoint` has applied [`WRITES_PER_STEP`] more writes.
fn await_writes(programs: &Programs, endpoint: &str, flags: &[&str]) {
    let etcdctl = programs.go_etcdctl(endpoint);
    let arguments = [&["get", "k", "--write-out=fields"], flags].concat();
    let mut first = None;
    wait_until("writes", || {
        // The read fails during an election.
        let fields = etcdctl.run(&arguments).stdout;
        let revision = fields.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")?.parse().ok());
        revision.is_some_and(|revision: u64| revision >= *first.get_or_insert(revision) + WRITES_PER_STEP)
    });
}

#[test]
fn a_request_without_permission_during_an_alarm_has_the_same_effect_on_all_members() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    for release in Release::selected() {
        println!("Go etcd {release}");
        // Earlier releases skip permission checks while an alarm is active.
        let is_checked = (release.minor, release.patch) >= (5, 36);
        let (go, oxetcd) = (programs.path(&release.name), ours("etcd"));
        let mut cluster = Cluster::start("releases", &[&go, &go, &go], &["--bcrypt-cost=4"]);
        await_cluster_version(&programs, &cluster, &release);
        raise_alarm_with_auth(&programs, &cluster);
        let etcdctl = programs.go_etcdctl(&cluster.endpoint(0));
        let attempt = |arguments: &[&str]| {
            let outcome = etcdctl.run(&[&["--user=user:secret"], arguments].concat());
            let is_denied = outcome.stderr.contains("permission denied");
            assert_eq!((outcome.code() != 0, is_denied), (is_checked, is_checked), "{outcome:?}");
        };

        // The swapped member replays these before it knows any peer.
        cluster.stop(2);
        attempt(&["del", "k1"]);
        attempt(&["user", "grant-role", "other", "root"]);
        cluster.run(2, &oxetcd, &[]);
        assert_agree(&programs, &cluster);

        attempt(&["del", "k2"]);
        cluster.kill(2);
        cluster.run(2, &oxetcd, &[]);
        assert_agree(&programs, &cluster);

        // This one finds a marker of the other oxetcd member.
        cluster.stop(1);
        attempt(&["del", "k3"]);
        cluster.run(1, &oxetcd, &[]);
        attempt(&["del", "k4"]);
        assert_agree(&programs, &cluster);
    }
}

fn raise_alarm_with_auth(programs: &Programs, cluster: &Cluster) {
    let endpoint = cluster.endpoint(0);
    let etcdctl = programs.go_etcdctl(&endpoint);
    for key in ["k1", "k2", "k3", "k4"] {
        etcdctl.ok(&["put", key, "v"]);
    }
    for user in ["root:secret", "user:secret", "other:secret"] {
        etcdctl.ok(&["user", "add", user]);
    }
    let alarm = r#"{"action":"ACTIVATE","memberID":1,"alarm":"NOSPACE"}"#;
    let url = format!("http://{}/v3/maintenance/alarm", endpoint.trim_start_matches("http://"));
    programs.run_command(Command::new("curl").args(["-sSf", "-d", alarm, &url])).expect_success();
    etcdctl.ok(&["auth", "enable"]);
}

fn assert_agree(programs: &Programs, cluster: &Cluster) {
    let state = |index| {
        let ask = |arguments: &[&str]| {
            programs.go_etcdctl(&cluster.endpoint(index)).ok(&[&[ROOT], arguments].concat())
        };
        // The linearizable read comes first, so that the member has caught up.
        let (keys, user) = (ask(&["get", "--prefix", "k"]), ask(&["user", "get", "other"]));
        (keys, user, ask(&["endpoint", "hashkv"]).trim().split(", ").nth(1).map(str::to_owned))
    };
    let states: Vec<_> = (0..cluster.len()).map(state).collect();
    assert!(states.iter().all(|state| *state == states[0]), "{states:?}");
}
