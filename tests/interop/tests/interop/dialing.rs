//! Outgoing connections of whole programs. Each scenario of `dialing.sh` has its own network and an empty `/etc`.

use interop::{Programs, Scratch, skip};
use std::process::Command;

fn scenario(name: &str) {
    let names = ["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"];
    let Some(programs) = Programs::find(&names) else { return };
    let namespaces = ["--map-root-user", "--mount", "--net"];
    let probe = Command::new("unshare").args(namespaces).args(["tinyproxy", "-v"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return skip("namespaces and tinyproxy are needed");
    }
    let scratch = Scratch::new(name);
    let mut command = Command::new("timeout");
    command.args(["60", "unshare"]).args(namespaces).current_dir(scratch.path());
    command
        .args(["bash", "-c", include_str!("dialing.sh"), name])
        .args(names.map(|name| programs.path(name)));
    programs.run_command(&mut command).expect_success();
}

#[test]
fn etcdctl_takes_the_endpoint_spellings_that_go_takes() {
    scenario("spellings");
}

#[test]
fn etcdctl_names_the_cause_of_a_failed_connection() {
    scenario("causes");
}

#[test]
fn a_mixed_cluster_and_its_clients_work_through_a_proxy() {
    scenario("proxied");
}

#[test]
fn a_member_waits_for_its_name_and_reaches_a_peer_by_its_zone() {
    scenario("late_name");
}
