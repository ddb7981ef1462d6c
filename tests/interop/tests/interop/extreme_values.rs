//! No flag value crashes a program: it works or exits with an error.
//!
//! Flags are taken from the flag table and the help texts, so new ones are covered. Those that name a host are only parsed:
//! a test connects to nothing but its own servers.

use config::Kind;
use interop::{Authority, MemberSlot, Programs, Server};
use std::process::Command;
use std::time::{Duration, Instant};
use stdx::gostd::arg::{escape, to_path};

/// The extreme values of a type, by its name in help texts.
fn extremes(kind: &str) -> Vec<String> {
    let values = match kind {
        "int" => "-9223372036854775808 0 9223372036854775807",
        "uint" => "0 1 4294967295 18446744073709551615",
        "duration" => "-9223372036854775808ns 1ns 9223372036854775807ns",
        "bool" => return Vec::new(),
        _ => return vec![String::new(), i64::MAX.to_string(), escape(&b"\xff\n%=,".repeat(1000))],
    };
    values.split(' ').map(str::to_owned).collect()
}

fn names_a_host(flag: &str) -> bool {
    [
        "endpoints",
        "-srv",
        "-url",
        "-urls",
        "-addr",
        "-address",
        "initial-cluster",
        "discovery",
        "discovery-proxy",
    ]
    .iter()
    .any(|end| flag.ends_with(end))
}

/// Waits until `process` exits, logs `ready` or times out; returns whether it still runs.
fn settle(process: &mut Server, ready: Option<&str>, timeout: Duration) -> bool {
    let start = Instant::now();
    while process.status().is_none()
        && start.elapsed() < timeout
        && !ready.is_some_and(|line| process.log().contains(line))
    {
        std::thread::sleep(Duration::from_millis(2));
    }
    process.status().is_none()
}

/// How `process` crashed, if it did.
fn crash(mut process: Server, case: &str) -> Option<String> {
    let (status, log) = (process.status(), process.log());
    let panic = log.split_once("panicked at").map(|(_, rest)| rest);
    let has_crashed = panic.is_some() || status.is_some_and(|status| status.code().is_none());
    has_crashed.then(|| format!("{case:.100}: {status:?} {:.200}\n", panic.unwrap_or_default()))
}

/// Starts a server with one more argument and, if it comes up, sends it a request.
fn try_server(
    programs: &Programs,
    slot: &MemberSlot,
    mut command: Command,
    ready: &str,
    arg: &str,
) -> Option<String> {
    command.current_dir(slot.path()).arg(to_path(arg));
    let mut server = Server::spawn(command, slot.path());
    if settle(&mut server, Some(ready), Duration::from_secs(1)) {
        programs.etcdctl(&slot.endpoint()).run(&["--command-timeout=500ms", "put", "k", "v"]);
    }
    crash(server, arg)
}

#[test]
fn no_flag_crashes_a_member() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let mut crashes = String::new();
    for flag in config::all_flags() {
        let values = match flag.kind {
            Kind::Bool => vec![(flag.default == "false").to_string()],
            Kind::Int => extremes("int"),
            Kind::Uint | Kind::Uint32 => extremes("uint"),
            Kind::Duration | Kind::DurationOrEmpty => extremes("duration"),
            _ => extremes("string"),
        };
        for arg in values.iter().map(|value| format!("--{}={value}", flag.name)) {
            let is_valid = config::parse(std::slice::from_ref(&arg), &[], &|_| Err(String::new())).is_ok();
            if !is_valid || names_a_host(flag.name) || flag.class != config::Class::Honoured {
                continue;
            }
            let slot = MemberSlot::new("extreme-member");
            let collector = format!("--distributed-tracing-address={}", slot.endpoint());
            let mut flags = vec!["--unsafe-no-fsync", "--feature-gates=AllAlpha=true", &collector];
            let tls = format!("--listen-peer-urls=https://{}", slot.peer());
            if flag.section == config::Section::Security {
                flags.extend(["--peer-auto-tls", &tls]);
            }
            let command = slot.command(&programs.path("etcd"), &flags);
            crashes.extend(try_server(&programs, &slot, command, "serving client traffic", &arg));
        }
    }
    assert!(crashes.is_empty(), "{crashes}");
}

/// `--flag=value` for each flag that `help` lists and each extreme value.
fn arguments(help: &str) -> Vec<String> {
    let mut found = Vec::new();
    for line in help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --")) {
        let flag = line.split_once("--").and_then(|(_, rest)| rest.split("  ").next()).expect("a flag");
        let (name, kind) = flag.split_once(' ').unwrap_or((flag, "bool"));
        if !names_a_host(name) {
            found.extend(extremes(kind).iter().map(|value| format!("--{name}={value}")));
        }
    }
    found
}

#[test]
fn no_flag_crashes_a_proxy() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let member = MemberSlot::new("extreme-proxied");
    let _server = member.start(&programs.path("etcd"), &["--unsafe-no-fsync"]);
    let mut crashes = String::new();
    for proxy in ["gateway", "grpc-proxy"] {
        let arguments = arguments(&programs.run("etcd", &[proxy, "start", "--help"]).expect_success());
        assert!(!arguments.is_empty());
        for arg in arguments {
            let slot = MemberSlot::new("extreme-proxy");
            let mut command = Command::new(programs.path("etcd"));
            command.args([
                proxy,
                "start",
                "--endpoints",
                &member.endpoint(),
                "--listen-addr",
                &slot.endpoint(),
            ]);
            if proxy == "grpc-proxy" {
                command.args([
                    "--resolver-prefix=p",
                    "--resolver-ttl=5",
                    "--advertise-client-url",
                    &slot.endpoint(),
                ]);
                command.args(arg.starts_with("--self-signed").then_some("--auto-tls"));
            }
            crashes.extend(try_server(&programs, &slot, command, "notifying init daemon", &arg));
        }
    }
    assert!(crashes.is_empty(), "{crashes}");
}

/// The commands at and below `command`, which starts with the program.
fn commands(programs: &Programs, command: &[&str]) -> Vec<String> {
    let below = programs.run(command[0], &[&["__complete"], &command[1..], &[""]].concat()).expect_success();
    let names = below.lines().filter_map(|line| line.split_once('\t'));
    let found: Vec<_> =
        names.flat_map(|(name, _)| commands(programs, &[command, &[name]].concat())).collect();
    if found.is_empty() { vec![command.join(" ")] } else { found }
}

#[test]
fn no_flag_or_argument_crashes_a_tool() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    let slot = MemberSlot::new("extreme-tools");
    let server = slot.start(&programs.path("etcd"), &["--unsafe-no-fsync"]);
    let run = |line: &str, arg: &str, timeout| {
        let words: Vec<_> = line.split_whitespace().collect();
        let mut command = Command::new(programs.path(words[0]));
        command.current_dir(slot.path()).env("ETCDCTL_ENDPOINTS", slot.endpoint());
        command.args(&words[1..]).arg(to_path(arg));
        let mut tool = Server::spawn(command, slot.path());
        // Some commands run until they are interrupted.
        settle(&mut tool, None, timeout);
        let crash = crash(tool, &format!("{line} {arg}"));
        let _ = std::fs::remove_dir_all(slot.path().join("new"));
        crash
    };
    let (short, long) = (Duration::from_millis(200), Duration::from_secs(60));
    let mut crashes = String::new();
    crashes.extend(run("etcdctl snapshot save", "db", long));
    crashes.extend(run("etcdutl snapshot restore --data-dir=old", "db", long));
    assert!(slot.path().join("old/member").exists());
    for arg in arguments(&programs.run("etcdctl", &["options"]).expect_success()) {
        crashes.extend(run("etcdctl get k --password=p", &arg, short));
    }
    let mirror = format!("--prefix=k --dest-prefix=m --dest-password=p {}", slot.endpoint());
    let all = [commands(&programs, &["etcdctl"]), commands(&programs, &["etcdutl"])].concat();
    assert!(all.len() > 50, "{all:?}");
    for command in all {
        let words: Vec<_> = command.split(' ').collect();
        let usual = match words[1..] {
            ["put"] => "k v",
            ["get" | "watch"] | ["user", "add"] => "k",
            ["lock"] => "k true",
            ["make-mirror"] => &mirror,
            ["hashkv" | "verify"] | ["snapshot", "status"] => "db",
            ["snapshot", "restore"] => "db --data-dir=new --mark-compacted --bump-revision=1",
            ["defrag" | "preflight"] => "--data-dir=old",
            ["migrate"] => "--data-dir=old --target-version=3.7",
            _ => "",
        };
        let help = programs.run(words[0], &[&words[1..], &["--help"]].concat()).expect_success();
        for arg in &arguments(&help) {
            crashes.extend(run(&format!("{command} {usual}"), arg, short));
        }
        // Their arguments name hosts.
        if !["make-mirror", "preflight"].contains(&words[1]) {
            crashes.extend(extremes("string").iter().filter_map(|arg| run(&command, arg, short)));
        }
    }
    crashes.extend(crash(server, "the member"));
    assert!(crashes.is_empty(), "{crashes}");
}

#[test]
fn a_member_restarts_from_a_latin_1_directory_despite_v2_leftovers() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("latin-1");
    let name = to_path(&escape(b"caf\xe9"));
    for proxy in ["off", "on"] {
        let mut command = slot.command(&programs.path("etcd"), &["--data-dir"]);
        command.arg(&name).env(&name, &name).env("ETCD_PROXY", proxy).env("ETCD_DISCOVERY", "leftover");
        Server::start(command, slot.path()).kill();
    }
    assert!(slot.path().join(name).join("member/snap/db").exists());
}

#[test]
fn tls_and_jwt_files_are_found_in_a_latin_1_directory() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    let slot = MemberSlot::new("latin-1-tls");
    let name = escape(b"caf\xe9");
    let directory = slot.path().join(to_path(&name));
    std::fs::create_dir(&directory).unwrap();
    let ca = Authority::new(slot.path(), "ca");
    let pair = ca.sign("server", &["127.0.0.1"], 1);
    for (from, to) in [(ca.file(), "ca"), (pair.certificate, "cert"), (pair.key, "key")] {
        std::fs::copy(from, directory.join(to)).unwrap();
    }
    let url = format!("https://{}", slot.endpoint());
    let args = |line: &str| -> Vec<_> {
        line.replace('@', &name).replace("URL", &url).split(' ').map(to_path).collect()
    };
    let run = |program, line| {
        let output =
            Command::new(programs.path(program)).current_dir(slot.path()).args(args(line)).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    let mut command = slot.command(&programs.path("etcd"), &["--peer-auto-tls"]);
    command.args(args("--data-dir=@/data --listen-client-urls=URL --advertise-client-urls=URL"));
    command.args(args("--cert-file=@/cert --key-file=@/key --trusted-ca-file=@/ca"));
    command.args(args("--auth-token=jwt,sign-method=HS256,priv-key=@/key"));
    let server = Server::start(command, slot.path());
    run("etcdctl", "--endpoints=URL --cert=@/cert --key=@/key --cacert=@/ca put k v");
    server.stop();
    assert!(directory.join("data/fixtures/peer/cert.pem").exists());
    run("etcdutl", "preflight --data-dir=@/data");
}
