//! The files of `etcdutl init` and `etcdutl cert`, with Go etcd and through the life of a cluster.

use interop::{Programs, Scratch, isolated_script, skip};
use std::process::Command;

#[test]
fn go_etcd_runs_on_the_generated_files_through_a_ca_rotation() {
    run("init", include_str!("init.sh"), &["etcd", "etcdutl", "etcd-3.6", "etcd-3.7", "etcdctl-3.7"]);
}

#[test]
fn children_printed_commands_and_credentials_stay_with_the_cluster_of_their_context() {
    run("contexts", include_str!("init_contexts.sh"), &["etcd", "etcdctl", "etcdutl"]);
}

#[test]
fn json_clients_and_proxies_log_in_with_certificates_without_a_cn() {
    run("clients", include_str!("init_clients.sh"), &["etcd", "etcdctl", "etcdutl", "etcd-3.7"]);
}

#[test]
fn the_printed_commands_take_a_cluster_through_add_replace_quorum_loss_restore_and_rotation() {
    if Command::new("age-keygen").arg("--version").output().is_err() {
        return skip("age-keygen is needed");
    }
    run("life-cycle", include_str!("init_life_cycle.sh"), &["etcd", "etcdctl", "etcdutl"]);
}

#[test]
fn the_root_of_an_intermediate_ca_is_reported_and_once_trimmed_admits_nobody() {
    run(
        "intermediate",
        include_str!("init_intermediate.sh"),
        &["etcd", "etcdctl", "etcdutl", "etcd-3.7", "etcdctl-3.7"],
    );
}

/// Runs `script` with the paths of the programs `names` as its arguments.
fn run(name: &str, script: &str, names: &[&'static str]) {
    let Some(programs) = Programs::find(names) else { return };
    let Some(mut command) = isolated_script("init", script, &["curl", "openssl"]) else { return };
    let scratch = Scratch::new(name);
    command.args(names.iter().map(|name| programs.path(name))).current_dir(scratch.path());
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    programs.run_command(&mut command).expect_success();
}
