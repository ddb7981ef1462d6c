//! Outgoing connections of whole programs. Each scenario of `dialing.sh` has its own network and an empty `/etc`.

use interop::{Programs, Scratch, isolated_script};

fn scenario(name: &str) {
    let names = ["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"];
    let Some(programs) = Programs::find(&names) else { return };
    let Some(mut command) = isolated_script(name, include_str!("dialing.sh"), &["tinyproxy"]) else { return };
    let scratch = Scratch::new(name);
    command.current_dir(scratch.path()).args(names.map(|name| programs.path(name)));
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
