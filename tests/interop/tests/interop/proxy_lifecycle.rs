//! The proxies in operation: signals in a container, metrics, and cached keys whose lease ends.

use interop::http::get;
use interop::{MemberSlot, Programs, Server, skip, wait_for, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt as _;
use std::process::Command;

const FAST: &[&str] = &["--heartbeat-interval=10", "--election-timeout=100"];
const NEW_PID_NAMESPACE: [&str; 4] = ["--map-root-user", "--pid", "--fork", "--kill-child"];
const STARTED: &str = "started gRPC proxy";

fn proxy(programs: &Programs, program: &str, kind: &str, member: &MemberSlot, door: &MemberSlot) -> Command {
    let mut command = Command::new(programs.path(program));
    command.args([kind, "start", "--endpoints", &member.endpoint(), "--listen-addr", &door.endpoint()]);
    if kind == "grpc-proxy" {
        command.args(["--advertise-client-url", &door.endpoint()]);
    }
    command
}

fn start_grpc_proxy(programs: &Programs, program: &str, member: &MemberSlot, door: &MemberSlot) -> Server {
    let mut server = Server::spawn(proxy(programs, program, "grpc-proxy", member, door), door.path());
    server.wait_for(STARTED);
    server
}

/// Runs `command` as PID 1, sends it `signal` after `wait`, and expects the exit code `expected`.
fn check_exits<T>(
    command: &Command,
    door: &MemberSlot,
    (signal, expected): (Signal, i32),
    wait: impl FnOnce(&mut Server) -> T,
) {
    // A runner that was started in the background passes an ignored SIGINT on.
    let mut contained = Command::new("env");
    contained.args(["--default-signal=INT", "unshare"]).args(NEW_PID_NAMESPACE);
    contained.arg(command.get_program()).args(command.get_args()).current_dir(door.path());
    let mut server = Server::spawn(contained, door.path());
    let _keeps_it_waiting = wait(&mut server);
    let children = fs::read_to_string(format!("/proc/{0}/task/{0}/children", server.id()));
    let child = children.expect("the kernel lists children").trim().parse().ok();
    kill_process(child.and_then(Pid::from_raw).expect("unshare has one child"), signal).expect("it runs");
    assert_eq!(server.wait().code(), Some(expected), "{command:?}: {}", server.log());
}

#[test]
fn each_proxy_exits_on_a_signal_as_pid_1_also_while_it_starts() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let probe = Command::new("unshare")
        .args(NEW_PID_NAMESPACE)
        .args(["test", "-e", "/proc/thread-self/children"])
        .output();
    if !probe.is_ok_and(|output| output.status.success()) {
        return skip("PID namespaces and a kernel that lists children are needed");
    }
    let (member, door) = (MemberSlot::new("pid-1-member"), MemberSlot::new("pid-1-proxy"));
    let _member = member.start(&programs.path("etcd"), FAST);
    let v2_proxy = |peer: String| {
        let _ = fs::remove_dir_all(door.data());
        door.command(&programs.path("etcd"), &["--proxy=on", &format!("--initial-cluster=m=http://{peer}")])
    };
    let fifo = door.path().join("ca.crt");
    programs.run_command(Command::new("mkfifo").arg(&fifo)).expect_success();
    for signal in [Signal::TERM, Signal::INT] {
        let (signaled, graceful) = ((signal, 128 + signal.as_raw()), (signal, 0));
        let gateway = proxy(&programs, "etcd", "gateway", &member, &door);
        check_exits(&gateway, &door, signaled, |server| server.wait_for("ready to proxy"));
        let mut grpc_proxy = proxy(&programs, "etcd", "grpc-proxy", &member, &door);
        check_exits(&grpc_proxy, &door, signaled, |server| server.wait_for(STARTED));
        let is_listening = |server: &mut Server| server.wait_for(crate::v2_proxy::LISTENING);
        check_exits(&v2_proxy(member.peer()), &door, graceful, is_listening);

        // One start hangs on its CA file, the other on a peer that never responds.
        let mut options = fs::File::options();
        options.write(true).custom_flags(rustix::fs::OFlags::NONBLOCK.bits().cast_signed());
        check_exits(grpc_proxy.arg("--cacert").arg(&fifo), &door, signaled, |_| {
            wait_for("the proxy opens its CA file", || options.open(&fifo).ok())
        });
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        silent.set_nonblocking(true).unwrap();
        check_exits(&v2_proxy(silent.local_addr().unwrap().to_string()), &door, graceful, |_| {
            wait_for("the proxy connects to its peer", || silent.accept().ok())
        });
    }
}

#[test]
fn the_grpc_proxy_has_the_process_and_rpc_series_of_go() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let member = MemberSlot::new("proxy-metrics-member");
    let _member = member.start(&programs.path("etcd"), FAST);
    let [ours, go] = ["etcd", "etcd-3.7"].map(|program| {
        let door = MemberSlot::new("proxy-metrics");
        let _proxy = start_grpc_proxy(&programs, program, &member, &door);
        for line in ["put k v", "put k w", "get k", "member list"] {
            programs.go_etcdctl(&door.endpoint()).ok_line(line);
        }
        get(&door.endpoint(), "/proxy/metrics").body
    });
    let process = |page: &str| -> BTreeSet<String> {
        page.lines().filter(|line| line.starts_with("# TYPE process_")).map(str::to_owned).collect()
    };
    assert_eq!(process(&ours), process(&go));
    assert!(process(&ours).contains("# TYPE process_resident_memory_bytes gauge"));
    let is_of_rpcs = |line: &&str| line.trim_start_matches("# TYPE ").starts_with("grpc_server_");
    let counts: Vec<_> = go.lines().filter(is_of_rpcs).collect();
    assert!(counts.len() >= 16, "{go}");
    for line in counts {
        assert!(ours.lines().any(|own| own == line), "{line} is missing");
    }
}

#[test]
fn the_cache_has_no_trace_of_a_lease_that_has_ended() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let (member, door) = (MemberSlot::new("proxy-lease-member"), MemberSlot::new("proxy-lease"));
    let _member = member.start(&programs.path("etcd"), FAST);
    let _proxy = start_grpc_proxy(&programs, "etcd", &member, &door);
    programs.go_etcdctl(&door.endpoint()).ok_line("put a lasting");
    let reads = ["b", "a z", "a z --keys-only", "a z --count-only", "a z --limit=1", "a z --max-mod-rev=2"];
    let read_all = |slot: &MemberSlot| {
        reads.map(|read| {
            programs.go_etcdctl(&slot.endpoint()).ok_line(&format!("get {read} --consistency=s -w=fields"))
        })
    };
    for (ttl, is_revoked) in [(600, true), (3, false)] {
        let granted = programs.go_etcdctl(&member.endpoint()).ok_line(&format!("lease grant {ttl}"));
        let lease = granted.split(' ').nth(1).unwrap();
        let keep_alive = programs.go_etcdctl(&member.endpoint()).command(&["lease", "keep-alive", lease]);
        let keep_alive = Server::spawn(keep_alive, member.path());
        programs.go_etcdctl(&door.endpoint()).ok_line(&format!("put b leased --lease={lease}"));
        assert!(read_all(&door)[0].contains("leased"));
        keep_alive.kill();
        if is_revoked {
            programs.go_etcdctl(&member.endpoint()).ok_line(&format!("lease revoke {lease}"));
        }
        wait_until("the lease ends", || programs.go_etcdctl(&member.endpoint()).ok_line("get b").is_empty());
        assert_eq!(read_all(&door), read_all(&member), "TTL {ttl}");
    }
    // Keys without a lease are still cached.
    programs.go_etcdctl(&door.endpoint()).ok_line("get a --consistency=s");
    programs.go_etcdctl(&member.endpoint()).ok_line("put a bypassed");
    assert_eq!(programs.go_etcdctl(&door.endpoint()).ok_line("get a --consistency=s"), "a\nlasting\n");
}
