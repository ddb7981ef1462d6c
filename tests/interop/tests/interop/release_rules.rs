//! Requests on which the patch releases of Go etcd disagree, sent to both kinds of member of a mixed cluster.

use interop::{Cluster, Programs, ours, wait_for};
use std::process::Command;

const ROOT: &str = "--user=root:secret";
/// `own`, `secret` and `blind` in base64.
const KEYS: [&str; 3] = ["b3du", "c2VjcmV0", "YmxpbmQ="];

/// Runs `test` on two Go members and one of oxetcd, the last, for each release.
fn with_each_release(name: &str, test: impl Fn(&Programs, &mut Cluster)) {
    with_go_cluster(name, |programs, cluster| {
        cluster.stop(2);
        cluster.run(2, &ours("etcd"), &[]);
        test(programs, cluster);
    });
}

/// Runs `test` on three Go members, for each release.
fn with_go_cluster(name: &str, test: impl Fn(&Programs, &mut Cluster)) {
    let releases = std::env::var("OXETCD_RELEASES").unwrap_or_else(|_| "etcd-3.6".into());
    for release in releases.split(' ') {
        let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", release]) else { return };
        eprintln!("with {release}");
        let go = programs.path(release);
        let mut cluster =
            Cluster::start(name, &[&go, &go, &go], &["--bcrypt-cost=4", "--strict-reconfig-check=false"]);
        (0..3).for_each(|index| drop(await_version(&programs, &cluster, index)));
        test(&programs, &mut cluster);
    }
}

/// A member's `/version`, once the cluster version is decided.
fn await_version(programs: &Programs, cluster: &Cluster, index: usize) -> String {
    let url = format!("{}/version", base(cluster, index));
    wait_for("the cluster version", || {
        let text = programs.run_command(Command::new("curl").args(["-s", &url])).stdout;
        let is_decided = text.contains(r#""etcdcluster":"3."#) && !text.contains(r#""etcdcluster":"3.0"#);
        is_decided.then_some(text)
    })
}

fn log_in(programs: &Programs, base: &str, name: &str, password: &str) -> Option<String> {
    let body = format!(r#"{{"name":"{name}","password":"{password}"}}"#);
    let response = post(programs, base, "auth/authenticate", "", &body);
    Some(response.split(r#""token":""#).nth(1)?.split('"').next()?.to_owned())
}

fn base(cluster: &Cluster, index: usize) -> String {
    format!("http://{}", cluster.endpoint(index).trim_start_matches("http://"))
}

fn post(programs: &Programs, base: &str, path: &str, token: &str, body: &str) -> String {
    let mut curl = Command::new("curl");
    curl.args(["-sS", "-H", &format!("Authorization: {token}"), "-d", body, &format!("{base}/v3/{path}")]);
    programs.run_command(&mut curl).stdout
}

fn nested_put(key: &str) -> String {
    format!(r#"{{"success":[{{"request_txn":{{"success":[{{"request_put":{{"key":"{key}"}}}}]}}}}]}}"#)
}

/// Asserts that `arguments` print the same on all members, once each has caught up.
fn assert_agree(programs: &Programs, cluster: &Cluster, user: &[&str], arguments: &[&str]) -> String {
    let state = |index| {
        let ask = |arguments: &[&str]| {
            programs.go_etcdctl(&cluster.endpoint(index)).ok(&[user, arguments].concat())
        };
        ask(&["get", "any"]);
        let text = ask(arguments);
        text.lines().filter(|line| !line.contains("MemberID")).collect::<Vec<_>>().join("\n")
    };
    let states: Vec<_> = (0..3).map(state).collect();
    assert!(states.iter().all(|state| *state == states[0]), "{states:#?}");
    state(0)
}

#[test]
fn a_learner_that_go_members_have_forgotten_is_promoted_on_all_members() {
    with_each_release("release-promote", |programs, cluster| {
        let learner = cluster.add_slot("learner");
        let url = format!("--peer-urls={}", cluster.peer_url(learner));
        let added =
            programs.go_etcdctl(&cluster.endpoint(2)).ok(&["member", "add", "learner", "--learner", &url]);
        let id = added.split_whitespace().nth(1).unwrap();
        cluster.run(learner, &ours("etcd"), &[]);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "update", id, &url]);
        let members = programs.go_etcdctl(&cluster.endpoint(2)).ok(&["member", "list"]);
        let own = members
            .lines()
            .find(|line| line.contains(&cluster.peer_url(2)))
            .unwrap()
            .split(',')
            .next()
            .unwrap();
        programs.go_etcdctl(&cluster.endpoint(cluster.leader(programs))).ok(&["move-leader", own]);
        programs.go_etcdctl(&cluster.endpoint(2)).ok(&["member", "promote", id]);
        assert!(!assert_agree(programs, cluster, &[], &["member", "list"]).contains("true"));
        // The lists agree even if the promotion was rejected. Only a voter can lead.
        let go = members
            .lines()
            .find(|line| line.contains(&cluster.peer_url(0)))
            .unwrap()
            .split(',')
            .next()
            .unwrap();
        programs.go_etcdctl(&cluster.endpoint(2)).ok(&["move-leader", go]);
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["move-leader", id]);
    });
}

#[test]
fn a_new_member_agrees_about_a_forbidden_transaction_from_before_the_migration() {
    for is_migrated in [false, true] {
        with_go_cluster("release-history", |programs, cluster| {
            let endpoint = cluster.endpoint(0);
            for command in ["user add root:secret", "user add user:secret", "auth enable"] {
                programs.go_etcdctl(&endpoint).ok(&command.split(' ').collect::<Vec<_>>());
            }
            let token = log_in(programs, &base(cluster, 0), "user", "secret").unwrap();
            post(programs, &base(cluster, 0), "kv/txn", &token, &nested_put(KEYS[1]));
            let expected = assert_agree(programs, cluster, &[ROOT], &["get", "secret", "--keys-only"]);
            for index in (0..3).filter(|_| is_migrated) {
                cluster.stop(index);
                cluster.run(index, &ours("etcd"), &[]);
            }
            let new = cluster.add_slot("new");
            let url = format!("--peer-urls={}", cluster.peer_url(new));
            programs.go_etcdctl(&endpoint).ok(&[ROOT, "member", "add", "new", &url]);
            cluster.run(new, &ours("etcd"), &[]);
            let found =
                programs.go_etcdctl(&cluster.endpoint(new)).ok(&[ROOT, "get", "secret", "--keys-only"]);
            assert_eq!(found.trim(), expected.trim());
        });
    }
}

#[test]
fn one_member_that_holds_the_cluster_version_is_enough() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let (etcd, mut cluster) = (ours("etcd"), Cluster::with_slots("release-hold", 3, &[]));
    // The member that holds never leads.
    let holding: &[&str] =
        &["--hold-cluster-version=3.6", "--election-timeout=30000", "--initial-election-tick-advance=false"];
    cluster.begin(&[(&etcd, &[]), (&etcd, &[]), (&etcd, holding)]);
    assert!(await_version(&programs, &cluster, 0).contains(r#""etcdcluster":"3.6.0""#));
}

const ALL_KEYS: [&str; 4] = ["get", "", "--prefix", "-w=fields"];

#[test]
fn a_forbidden_transaction_has_the_same_effect_on_all_members() {
    with_each_release("release-auth", |programs, cluster| {
        // Through oxetcd, which must give etcd 3.4 the password itself.
        let ours = cluster.endpoint(2);
        post(programs, &base(cluster, 2), "lease/grant", "", r#"{"ID":1,"TTL":600}"#);
        for command in [
            "put secret v --lease=1",
            "user add root:secret",
            "user add user:first",
            "role add user",
            "user grant-role user user",
            "role grant-permission user readwrite own",
            "role grant-permission user write blind",
            "auth enable",
        ] {
            programs.go_etcdctl(&ours).ok(&command.split(' ').collect::<Vec<_>>());
        }
        let log_in = |index, name, password| log_in(programs, &base(cluster, index), name, password);
        let change = r#"{"name":"user","password":"second"}"#;
        post(
            programs,
            &base(cluster, 2),
            "auth/user/changepw",
            &log_in(2, "root", "secret").unwrap(),
            change,
        );
        assert_agree(programs, cluster, &[ROOT], &ALL_KEYS);
        let [own, secret, blind] = KEYS;
        let requests = [
            nested_put(secret),
            format!(r#"{{"success":[{{"request_put":{{"key":"{blind}","prev_kv":true}}}}]}}"#),
            format!(r#"{{"success":[{{"request_put":{{"key":"{own}","lease":1}}}}]}}"#),
        ];
        for index in [2, 0] {
            assert_eq!(log_in(index, "user", ""), None);
            let token = log_in(index, "user", "second").unwrap();
            for request in &requests {
                let before = assert_agree(programs, cluster, &[ROOT], &ALL_KEYS);
                let response = post(programs, &base(cluster, index), "kv/txn", &token, request);
                let is_denied = response.contains("permission denied");
                assert!(is_denied || index == 0, "{response}");
                assert_eq!(
                    assert_agree(programs, cluster, &[ROOT], &ALL_KEYS) == before,
                    is_denied,
                    "{response}"
                );
            }
        }
    });
}

#[test]
fn a_nested_put_during_an_alarm_and_the_update_of_a_learner_leave_all_members_equal() {
    with_each_release("release-alarm", |programs, cluster| {
        let (go, ours) = (base(cluster, 0), base(cluster, 2));
        let alarm = |action: &str| {
            let body = format!(r#"{{"action":"{action}","memberID":1,"alarm":"NOSPACE"}}"#);
            assert!(post(programs, &go, "maintenance/alarm", "", &body).contains("NOSPACE"));
        };
        alarm("ACTIVATE");
        for (base, may_apply) in [(&ours, false), (&go, true)] {
            let before = assert_agree(programs, cluster, &[], &ALL_KEYS);
            let is_rejected =
                post(programs, base, "kv/txn", "", &nested_put(KEYS[0])).contains("space exceeded");
            assert!(is_rejected || may_apply);
            assert_eq!(assert_agree(programs, cluster, &[], &ALL_KEYS) == before, is_rejected);
        }
        alarm("DEACTIVATE");
        assert!(post(programs, &ours, "kv/txn", "", &nested_put(KEYS[0])).contains("succeeded"));

        let (learner, moved) = (cluster.add_slot("learner"), cluster.add_slot("moved"));
        let url = |index| format!("--peer-urls={}", cluster.peer_url(index));
        let added = programs.go_etcdctl(&cluster.endpoint(2)).ok(&[
            "member",
            "add",
            "learner",
            "--learner",
            &url(learner),
        ]);
        let id = added.split_whitespace().nth(1).unwrap();
        programs.go_etcdctl(&cluster.endpoint(2)).ok(&["member", "update", id, &url(moved)]);
        let members = assert_agree(programs, cluster, &[], &["member", "list"]);
        assert!(members.contains(&format!("{}, , true", cluster.peer_url(moved))), "{members}");
    });
}
