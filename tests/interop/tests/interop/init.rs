//! The files of `etcdutl init` and `etcdutl cert` with Go etcd.

use interop::{Programs, Scratch, skip};
use std::process::Command;

#[test]
fn go_etcd_runs_on_the_generated_files_through_a_ca_rotation() {
    let names = ["etcd", "etcdutl", "etcd-3.6", "etcd-3.7", "etcdctl-3.7"];
    let Some(programs) = Programs::find(&names) else { return };
    let namespaces = ["--map-root-user", "--net", "--pid", "--mount-proc", "--kill-child"];
    let probe = Command::new("unshare").args(namespaces).args(["bash", "-c", "type ip curl"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return skip("user namespaces, ip and curl are needed");
    }
    let scratch = Scratch::new("init");
    let mut command = Command::new("unshare");
    command.args(namespaces).args(["timeout", "110", "bash", "-c", include_str!("init.sh"), "init"]);
    command.args(names.map(|name| programs.path(name))).current_dir(scratch.path());
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    programs.run_command(&mut command).expect_success();
}
