//! The server log names requests as Go etcd's does, and has no secrets.

use interop::http::{get, send};
use interop::{MemberSlot, Programs, ours};
use rustix::process::Signal;
use serde_json::Value;
use std::path::Path;

const SECRET: &str = "hunter2";

fn lines(log: &str, message: &str) -> Vec<Value> {
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["msg"] == message).collect()
}

/// Fields of a line. Go etcd mixes two text formats, and varies their spaces from build to build.
fn shown(line: &Value, names: &[&str]) -> String {
    let fields: String = names.iter().map(|name| format!("{name}={},", line[name])).collect();
    fields.replace(' ', "").replace('{', "<").replace('}', ">")
}

/// Sends the same requests to any server; returns its server log and the fields that must be equal.
fn story(programs: &Programs, slot: &MemberSlot, program: &Path, flag: &str) -> (String, Vec<String>) {
    // The same name and peer URL give the same IDs, and so response headers of the same size.
    let _ = std::fs::remove_dir_all(slot.data());
    let server = slot.start(program, &[flag, "--warning-apply-duration=1ns", "--bcrypt-cost=4"]);
    let endpoint = format!("--endpoints={}", slot.endpoint());
    for (command, input) in [
        ("put a hunter2 --prev-kv", ""),
        ("put ab", &SECRET.repeat(50_000)),
        ("put a hunter2 --lease=1", ""),
        ("put nosuch hunter2 --ignore-lease", ""),
        ("get a --prefix --limit=1 --keys-only --order=DESCEND --sort-by=MODIFY --consistency=s", ""),
        ("get a --prefix --count-only -w fields", ""),
        ("get a --rev=99", ""),
        ("txn", "value(\"a\") = \"hunter2\"\n\nput b hunter2\nget a --prefix\n\ndel c\n\n"),
        ("txn", "mod(\"a\") = \"0\"\n\n\ndel c\n\n"),
        ("txn", "\nget a --prefix\nget c\n\n\n"),
        ("del a --prefix --prev-kv", ""),
        ("user add root:hunter2", ""),
        ("auth enable", ""),
        ("del b --user=root:hunter2", ""),
    ] {
        let arguments: Vec<_> = command.split(' ').chain([endpoint.as_str()]).collect();
        programs.run_with_input("etcdctl-3.7", &arguments, input);
    }
    send(&slot.endpoint(), "POST /v3/kv/put", &["Authorization: hunter2"], r#"{"key":"YQ=="}"#);
    send(&slot.endpoint(), "POST /v3/lock/lock", &[], r#"{"name":"YQ=="}"#);
    let (_, log) = server.end_with(Signal::TERM);
    let mut fields = Vec::new();
    for line in lines(&log, "request stats") {
        assert!(line["remote"].as_str().is_some_and(|it| it.starts_with("127.")), "{line}");
        assert_eq!(line["start time"].as_str().map(str::len), line["ts"].as_str().map(str::len));
        fields.push(shown(
            &line,
            &["level", "response type", "request count", "request size", "request content"],
        ));
        fields.push(shown(&line, &["response count", "response size"]));
    }
    for line in lines(&log, "apply request took too long") {
        if line["prefix"] != "" {
            fields.push(shown(&line, &["prefix", "request", "response", "error"]));
        } else if shown(&line, &["request"]).contains(r#"put:<key:\"ab\""#)
            || line["error"] == "etcdserver: key not found"
        {
            fields.push(shown(&line, &["response", "error"]));
        }
    }
    fields.push(shown(&lines(&log, "invalid auth token")[0], &["token-fingerprint"]));
    (log, fields)
}

#[test]
fn requests_are_logged_with_gos_fields() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("request-log");
    for (flag, is_debug) in [("--log-level=debug", true), ("--warning-unary-request-duration=1ns", false)] {
        let (_, expected) = story(&programs, &slot, &programs.path("etcd-3.7"), flag);
        let (log, fields) = story(&programs, &slot, &ours("etcd"), flag);
        fields.iter().zip(&expected).for_each(|(own, go)| assert_eq!(own, go));
        assert_eq!(fields.len(), expected.len());
        assert!(fields.iter().any(|it| it.contains("keynotfound")), "no write has failed at apply");
        // The latter two begin a bcrypt hash, plain and in base64.
        for secret in [SECRET, "simple_token", "$04$", "JDJh"] {
            assert_eq!(log.lines().find(|line| line.contains(secret)), None);
        }
        assert!(lines(&log, "request stats").iter().any(|line| line["client"] == "user:root"));
        let deletion = r#"username:\"root\"auth_revision:4>delete_range:<key:\"b\">"#;
        assert_eq!(
            lines(&log, "Apply").iter().any(|line| shown(line, &["raftReq"]).contains(deletion)),
            is_debug
        );
        assert_eq!(lines(&log, "authenticated a user").len(), usize::from(is_debug));
    }
}

#[test]
fn no_password_of_a_flag_is_logged_or_served() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("flag-secrets");
    let url = format!("--advertise-client-urls=http://u:{SECRET}@{}", slot.endpoint());
    let flags = ["--log-level=debug", "--discovery-user=u:hunter2", "--discovery-password", SECRET, &url];
    let server = slot.start(&ours("etcd"), &flags);
    let [vars, command_line] =
        ["/debug/vars", "/debug/pprof/cmdline"].map(|path| get(&slot.endpoint(), path).body);
    for text in [vars, command_line, server.end_with(Signal::TERM).1] {
        assert!(text.contains("--discovery-user=u:***") && !text.contains(SECRET), "{text}");
    }
}
