//! `--stateful-set` against a file that stands in for the API server. `cargo xtask chart` has the real one, and a kubelet.

use interop::{Authority, Programs, Scratch, isolated_script};

/// Runs a scenario of `pods.sh` in its own network.
fn scenario(name: &str) {
    let names = ["etcd", "etcdctl-3.7"];
    let Some(programs) = Programs::find(&names) else { return };
    let Some(mut command) = isolated_script(name, include_str!("pods.sh"), &["openssl"]) else { return };
    let scratch = Scratch::new(name);
    let authority = Authority::new(scratch.path(), "ca");
    let certificate = authority.sign("peer", &["127.0.0.1", "*.headless.test"], 1);
    let nameless = authority.sign("nameless", &["127.0.0.1"], 2);
    command.current_dir(scratch.path()).args(names.map(|name| programs.path(name)));
    command.args([
        authority.file(),
        certificate.certificate,
        certificate.key,
        nameless.certificate,
        nameless.key,
    ]);
    programs.run_command(&mut command).expect_success();
}

#[test]
fn pods_that_stop_together_leave_as_many_voters_as_replicas() {
    scenario("shrinking");
}

#[test]
fn an_empty_pod_founds_no_cluster_beside_its_siblings() {
    scenario("founding");
}

#[test]
fn a_pod_that_its_peers_could_not_dial_does_not_become_ready() {
    scenario("peer_tls");
}

#[test]
fn the_leader_admits_a_pod_that_cannot_call_the_cluster_api() {
    scenario("growing");
}

#[test]
fn pods_on_old_or_misplaced_volumes_are_not_ready_and_cost_no_data() {
    scenario("old_volumes");
}

#[test]
fn no_process_is_taken_for_the_one_whose_name_or_address_it_has() {
    scenario("stale_names");
}
