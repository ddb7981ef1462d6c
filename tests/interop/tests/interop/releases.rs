//! Mixed clusters with the patch releases of Go etcd. CI runs 3.5.33; `cargo xtask releases` runs the others.

use crate::clusters::ask;
use interop::{Cluster, Programs, ours};
use std::process::Command;

const ROOT: &str = "--user=root:secret";

#[test]
fn a_request_without_permission_during_an_alarm_has_the_same_effect_on_all_members() {
    let releases = std::env::var("OXETCD_RELEASES").unwrap_or_else(|_| "etcd-3.5".into());
    for release in releases.split(' ') {
        let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", release]) else { return };
        let (go, oxetcd) = (programs.path(release), ours("etcd"));
        let mut cluster = Cluster::start("releases", &[&go, &go, &go], &["--bcrypt-cost=4"]);
        raise_alarm_with_auth(&programs, &mut cluster);
        let endpoint = format!("--endpoints={}", cluster.endpoint(0));
        let attempt = |arguments: &[&str]| {
            let outcome =
                programs.run("etcdctl-3.7", &[&[&endpoint, "--user=user:secret"], arguments].concat());
            let is_denied = outcome.stderr.contains("permission denied");
            assert_eq!(
                (outcome.code() != 0, is_denied),
                (release != "etcd-3.5", release != "etcd-3.5"),
                "{outcome:?}"
            );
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

fn raise_alarm_with_auth(programs: &Programs, cluster: &mut Cluster) {
    (0..cluster.len()).for_each(|index| cluster.server(index).wait_for(r#""cluster-version":"3.5""#));
    let endpoint = cluster.endpoint(0);
    for key in ["k1", "k2", "k3", "k4"] {
        ask(programs, &endpoint, &["put", key, "v"]);
    }
    for user in ["root:secret", "user:secret", "other:secret"] {
        ask(programs, &endpoint, &["user", "add", user]);
    }
    let alarm = r#"{"action":"ACTIVATE","memberID":1,"alarm":"NOSPACE"}"#;
    let url = format!("http://{}/v3/maintenance/alarm", endpoint.trim_start_matches("http://"));
    programs.run_command(Command::new("curl").args(["-sSf", "-d", alarm, &url])).expect_success();
    ask(programs, &endpoint, &["auth", "enable"]);
}

fn assert_agree(programs: &Programs, cluster: &Cluster) {
    let state = |index| {
        let ask =
            |arguments: &[&str]| ask(programs, &cluster.endpoint(index), &[&[ROOT], arguments].concat());
        // The linearizable read comes first, so that the member has caught up.
        let (keys, user) = (ask(&["get", "--prefix", "k"]), ask(&["user", "get", "other"]));
        (keys, user, ask(&["endpoint", "hashkv"]).trim().split(", ").nth(1).map(str::to_owned))
    };
    let states: Vec<_> = (0..cluster.len()).map(state).collect();
    assert!(states.iter().all(|state| *state == states[0]), "{states:?}");
}
