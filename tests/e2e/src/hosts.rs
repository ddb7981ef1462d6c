//! What production hosts do to a member: huge pages, memory limits that change, seccomp filters and start timeouts.

use interop::{MemberSlot, Programs, Server, free_ports, ours, skip};
use std::os::unix::net::UnixDatagram;
use std::process::Command;

/// `command` as the last arguments of `wrapper`; `None` if the wrapper does not work here.
fn wrapped(wrapper: &[&str], command: &Command) -> Option<Command> {
    let probe = Command::new(wrapper[0]).args(&wrapper[1..]).arg("/bin/true").output();
    if !probe.is_ok_and(|output| output.status.success()) {
        skip(&format!("{} does not work", wrapper.join(" ")));
        return None;
    }
    let mut outer = Command::new(wrapper[0]);
    outer.args(&wrapper[1..]).arg(command.get_program()).args(command.get_args());
    Some(outer)
}

#[test]
fn a_member_has_no_huge_pages_and_few_arenas() {
    let Some(_programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("huge-pages");
    let mut command = slot.command(&ours("etcd"), &[]);
    command.env("_RJEM_MALLOC_CONF", "confirm_conf:true");
    let server = Server::start(command, slot.path());
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.id())).expect("it runs");
    assert!(!status.contains("THP_enabled:\t1"), "{status}");
    for option in ["narenas:8", "thp:never"] {
        assert!(server.log().contains(&format!("Set conf value: {option}")), "{}", server.log());
    }
}

#[test]
fn a_member_and_a_proxy_follow_their_memory_limit() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("memory-limit");
    let cgroup = slot.path().join("cgroup");
    std::fs::create_dir_all(cgroup.join("memory")).expect("a directory can be made");
    let set_limit = |text: &str| {
        for file in ["memory.max", "memory/memory.limit_in_bytes"] {
            std::fs::write(cgroup.join(file), text).expect("a file can be written");
        }
    };
    let mount = format!("mount --bind '{}' /sys/fs/cgroup && exec \"$@\"", cgroup.display());
    let in_cgroup = |command: &Command| wrapped(&["unshare", "-rm", "sh", "-c", &mount, "-"], command);
    set_limit(&(128_u64 << 20).to_string());
    let Some(member) = in_cgroup(&slot.command(&ours("etcd"), &[])) else { return };
    let mut member = Server::start(member, slot.path());
    let (mut proxy, [port]) = (Command::new(ours("etcd")), free_ports());
    proxy.args(["grpc-proxy", "start", "--endpoints", &slot.endpoint(), "--listen-addr"]);
    proxy.arg(format!("127.0.0.1:{port}"));
    let mut proxy = Server::spawn(in_cgroup(&proxy).expect("it has worked before"), slot.path());
    let put = |endpoint: &str| {
        programs.etcdctl(endpoint).run(&["--command-timeout=60s", "--dial-timeout=60s", "put", "k", "v"])
    };
    put(&format!("127.0.0.1:{port}")).expect_success();

    for mib in [1024_u64, 256] {
        set_limit(&(mib << 20).to_string());
        let budget = format!("\"memory-budget-bytes\":{}", mib << 19);
        member.wait_for(&format!("{budget},\"max-leases\":{}", (mib << 19) / 384));
        proxy.wait_for(&budget);
        put(&slot.endpoint()).expect_success();
    }
    set_limit("4096");
    member.wait_for("the member is short of memory");
    assert!(put(&slot.endpoint()).stderr.contains("memory is full"));
    set_limit("max");
    member.wait_for("\"from-bytes\":4096");
    put(&slot.endpoint()).expect_success();
}

#[test]
fn a_member_and_the_tools_run_under_the_strictest_usual_filter_of_systemd() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    let slot = MemberSlot::new("seccomp");
    let filter = ["python3", concat!(env!("CARGO_MANIFEST_DIR"), "/src/filtered.py")];
    let backup = slot.path().join("backup");
    std::fs::create_dir(&backup).expect("a directory can be made");
    let flags = [&format!("--backup-url=file://{}", backup.display()), "--enable-pprof"];
    let Some(command) = wrapped(&filter, &slot.command(&ours("etcd"), &flags)) else { return };
    let mut server = Server::start(command, slot.path());
    let run = |program: &str, arguments: &str| {
        let mut command = Command::new(programs.path(program));
        command.args(arguments.split(' '));
        let mut command = wrapped(&filter, &command).expect("it has worked before");
        command.env("ETCDCTL_ENDPOINTS", slot.endpoint()).env("ETCDCTL_COMMAND_TIMEOUT", "60s");
        programs.run_command(command.current_dir(slot.path())).expect_success();
    };
    // After the defragmentation the value is in a file that may not be cached.
    let put = format!("put key {}", "v".repeat(20_000));
    for arguments in [&put, "defrag", "get key --prefix", "endpoint hashkv", "snapshot save copy.db"] {
        run("etcdctl", arguments);
    }
    run("etcdutl", "snapshot restore copy.db --data-dir=restored");
    assert_eq!(server.status(), None, "{}", server.log());
    assert!(server.end_with(rustix::process::Signal::TERM).1.contains("closed etcd server"));
}

#[test]
fn a_start_on_a_slow_disk_extends_the_timeout_of_systemd() {
    let Some(_programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("start-timeout");
    let path = slot.path().join("notify");
    let manager = UnixDatagram::bind(&path).expect("a socket can be bound");
    manager.set_read_timeout(Some(std::time::Duration::from_secs(120))).expect("it is not zero");
    let slow_disk = ["strace", "-Df", "-o/dev/null", "-einject=fsync,fdatasync:delay_enter=400000"];
    let Some(mut command) = wrapped(&slow_disk, &slot.command(&ours("etcd"), &[])) else { return };
    command.env("NOTIFY_SOCKET", &path);
    let _server = Server::spawn(command, slot.path());
    let receive = || {
        let mut message = [0; 64];
        let len = manager.recv(&mut message).expect("the member becomes ready");
        String::from_utf8_lossy(&message[..len]).into_owned()
    };
    let mut before_ready: Vec<_> = std::iter::repeat_with(receive).take_while(|it| it != "READY=1").collect();
    before_ready.dedup();
    assert_eq!(before_ready, ["EXTEND_TIMEOUT_USEC=90000000"]);
}
