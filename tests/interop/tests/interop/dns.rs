//! Members and clients that find each other: through DNS, beside those of Go, and through another cluster.

use interop::{MemberSlot, Programs, Scratch, Server, ours, skip};
use std::process::Command;

#[test]
fn members_and_clients_find_each_other_through_dns() {
    let names = ["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7", "java-client"];
    let Some(programs) = Programs::find(&names) else { return };
    // The port of DNS and the file that names the server are those of the machine, but for whoever has namespaces.
    let namespaces = ["--map-root-user", "--mount", "--net"];
    let has_namespaces = Command::new("unshare").args(namespaces).arg("true").status();
    if !has_namespaces.is_ok_and(|status| status.success())
        || Command::new("dnsmasq").arg("-v").output().is_err()
    {
        return skip("namespaces and dnsmasq are needed");
    }
    let run = |etcd: &str, etcdctl: &str| {
        let scratch = Scratch::new("dns");
        let mut command = Command::new("timeout");
        command.args(["60", "unshare"]).args(namespaces).current_dir(scratch.path());
        command.args(["bash", "-c", include_str!("dns_cluster.sh"), "dns_cluster"]);
        command.args([etcd, etcdctl, "java-client"].map(|name| programs.path(name)));
        programs.run_command(&mut command).expect_success()
    };
    let expected = run("etcd-3.7", "etcdctl-3.7");
    let is_whole = ["m3.example.test", "\ndone\n"].iter().all(|part| expected.contains(part));
    assert!(expected.starts_with("k\nv\n") && is_whole, "{expected}");
    assert_eq!(run("etcd", "etcdctl"), expected);
}

/// Through another etcd, which asks who wants to know.
#[test]
fn members_find_each_other_through_another_cluster() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdctl-3.7"]) else { return };
    let service = MemberSlot::new("discovery");
    let server = service.start(&ours("etcd"), &[]);
    let endpoint = format!("--endpoints={}", service.endpoint());
    for arguments in [
        &["put", "/_etcd/registry/demo/_config/size", "2"][..],
        &["user", "add", "root:secret"],
        &["user", "grant-role", "root", "root"],
        &["auth", "enable"],
    ] {
        programs.run("etcdctl", &[&[endpoint.as_str()], arguments].concat()).expect_success();
    }
    let find = format!("--discovery-endpoints={}", service.endpoint());
    let who = ["--discovery-user=root", "--discovery-password=secret", "--discovery-token=demo"];
    let members = [("--name=a", MemberSlot::new("found-a")), ("--name=b", MemberSlot::new("found-b"))];
    // Each waits for the other.
    let servers = std::thread::scope(|scope| {
        let start = |(name, slot): &(&str, MemberSlot)| {
            slot.start(&ours("etcd"), &[&[*name, "--initial-cluster=", &find], &who[..]].concat())
        };
        let started = members.each_ref().map(|member| scope.spawn(move || start(member)));
        started.map(|server| server.join().expect("it starts"))
    });
    let etcdctl = programs.go_etcdctl(&members[1].1.endpoint());
    let list = etcdctl.ok(&["member", "list"]);
    assert_eq!(list.lines().count(), 2, "{list}");
    servers.into_iter().for_each(Server::kill);
    server.stop();
}
