//! Members and clients that find each other: through DNS, beside those of Go, and through another cluster.

use interop::{MemberSlot, Programs, Scratch, Server, isolated_script, ours};

#[test]
fn members_and_clients_find_each_other_through_dns() {
    let names = ["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7", "java-client"];
    let Some(programs) = Programs::find(&names) else { return };
    let run = |etcd: &str, etcdctl: &str| {
        let mut command = isolated_script("dns_cluster", include_str!("dns_cluster.sh"), &["dnsmasq"])?;
        let scratch = Scratch::new("dns");
        command
            .current_dir(scratch.path())
            .args([etcd, etcdctl, "java-client"].map(|name| programs.path(name)));
        Some(programs.run_command(&mut command).expect_success())
    };
    let Some(expected) = run("etcd-3.7", "etcdctl-3.7") else { return };
    let is_whole = ["m3.example.test", "\ndone\n"].iter().all(|part| expected.contains(part));
    assert!(expected.starts_with("k\nv\n") && is_whole, "{expected}");
    assert_eq!(run("etcd", "etcdctl"), Some(expected));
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
