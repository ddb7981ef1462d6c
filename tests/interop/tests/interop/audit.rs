//! The audit log of real members: every way in, random scripts, and outputs that fail.

mod changes;
mod outputs;
mod restarts;
mod script;

use interop::http::send;
use interop::{Authority, MemberSlot, Programs, ours, wait_until};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;

/// Every value and password. Its Base64 is `aHVudGVy` at the start of a text.
const SECRET: &str = "hunter2";

fn parse(text: &str) -> Vec<Value> {
    assert!(!text.contains(SECRET) && !text.contains("aHVudGVy"), "{text}");
    text.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

/// The whole lines of a log that is still being written.
fn lines_of(path: &Path) -> Vec<Value> {
    parse(read(path).rsplit_once('\n').unwrap_or_default().0)
}

/// The number of lines with all of these fields.
fn count(lines: &[Value], fields: &Value) -> usize {
    let fields = fields.as_object().expect("it is an object");
    lines.iter().filter(|line| fields.iter().all(|(name, value)| line[name] == *value)).count()
}

/// Sends one request of each kind, and returns the lines.
fn every_way_in(programs: &Programs, level: &str) -> Vec<Value> {
    let slot = MemberSlot::new("audit-ways");
    let (log, at) = (slot.path().join("audit.log"), slot.endpoint());
    let flag = format!("--audit-log={}", log.display());
    let server =
        slot.start(&ours("etcd"), &[&flag, level, "--enable-v2", "--enable-dashboard", "--bcrypt-cost=4"]);
    let form = "Content-Type: application/x-www-form-urlencoded";
    send(&at, "PUT /v2/keys/dir/a?value=hunter2", &[], "");
    send(&at, "PUT /v2/auth/users/root", &[], r#"{"user":"root","password":"hunter2"}"#);
    send(&at, "PUT /v2/auth/enable", &[], "");
    send(&at, "DELETE /v2/keys/dir/?recursive=true", &["Authorization: Basic cm9vdDpodW50ZXIy"], "");
    send(&at, "GET /v2/keys/dir", &["Authorization: Basic cm9vdDp3cm9uZw=="], "");
    send(&at, "POST /v2/keys/queue", &[form], "value=hunter2");
    send(&at, "POST /v3/election/campaign", &[], r#"{"name":"ZQ==","value":"aHVudGVyMg=="}"#);
    let snapshot = format!("snapshot save {}", slot.path().join("snapshot").display());
    for command in [
        "put k hunter2",
        "get k",
        "del missing",
        "compact 3",
        "watch k --rev=1",
        &snapshot,
        "member add new --learner --peer-urls=http://u:hunter2@127.0.0.1:1",
        "standby status",
        "user add root:hunter2",
        "user add bob:hunter2",
        "auth enable",
        "get secret --user=bob:hunter2",
        "watch secret --user=bob:hunter2",
        "user list",
        "put secret hunter2",
        "put secret hunter2 --user=bob:hunter2",
        "user delete nobody --user=root:hunter2",
        "get k --user=eve:hunter2",
        "get k --user=eve:hunter2 --password=hunter2",
    ] {
        programs.etcdctl(&at).run_line(command);
    }
    send(&at, "POST /v3/kv/range", &["Authorization: hunter2.1"], r#"{"key":"aw=="}"#);
    send(&at, "POST /v3/lease/keepalive", &[], r#"{"ID":7}"#);
    send(&at, "GET /dashboard/report", &[], "");
    send(&slot.peer(), "POST /members/promote/7", &[], "");
    assert!(!server.end_with(rustix::process::Signal::TERM).1.contains(SECRET));
    parse(&read(&log))
}

#[test]
fn every_way_in_has_its_line_and_no_secret() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let always = json!([
        {"via": "v2", "method": "PUT", "v2_key": "/dir/a", "status": 201},
        {"via": "v2", "path": "/v2/auth/users/root", "result": "ok"},
        {"via": "v2", "method": "DELETE", "user": "root", "v2_key": "/dir", "recursive": true, "result": "ok"},
        {"via": "v2", "method": "GET", "user": null, "name": "root", "result": "denied"},
        {"via": "v2", "method": "POST", "result": "ok"},
        {"via": "json", "method": "Campaign", "name": "e", "revision": 2},
        {"via": "grpc", "method": "Put", "ranges": [{"op": "put", "key": "k"}], "revision": 3, "put": ["k"]},
        {"method": "DeleteRange", "revision": null, "at_revision": 3},
        {"method": "Compact", "compact_revision": 3},
        {"method": "Snapshot", "result": "ok", "at_revision": 3},
        {"method": "MemberAdd", "learner": true},
        {"method": "UserAdd", "name": "bob"},
        {"method": "Authenticate", "user": "root", "result": "ok"},
        {"method": "Authenticate", "user": null, "name": "eve", "result": "denied"},
        {"method": "Range", "user": "bob", "result": "denied"},
        {"method": "Watch", "user": "bob", "ranges": [{"op": "watch", "key": "secret"}], "result": "denied"},
        {"method": "Put", "user": null, "result": "denied"},
        {"method": "Put", "user": "bob", "ranges": [{"op": "put", "key": "secret"}], "result": "denied"},
        {"method": "UserList", "result": "denied"},
        {"method": "UserDelete", "user": "root", "name": "nobody", "result": "failed"},
        {"via": "json", "method": "Range", "user": null, "result": "denied"},
        {"method": "LeaseKeepAlive", "lease": "0000000000000007", "result": "denied"},
        {"via": "http", "path": "/dashboard/report", "result": "denied"},
        {"via": "peer", "path": "/members/promote/7", "result": "denied"},
        {"method": "AuditStop"},
    ]);
    let reads = [
        json!({"method": "Range", "result": "ok", "at_revision": 3}),
        json!({"method": "Watch", "result": "ok"}),
        json!({"method": "oxetcd.Standby/Status"}),
    ];
    for (level, read_lines) in [("--audit-level=writes", 0), ("--audit-level=all", 1)] {
        let lines = every_way_in(&programs, level);
        let expected = always
            .as_array()
            .unwrap()
            .iter()
            .map(|it| (it, 1))
            .chain(reads.iter().map(|it| (it, read_lines)));
        for (fields, number) in expected {
            assert_eq!(count(&lines, fields), number, "{level}: {fields} in {}", json!(lines));
        }
        for line in lines.iter().filter(|line| line["via"].is_string()) {
            assert!(line["address"].as_str().unwrap().starts_with("127."), "{line}");
        }
    }
}

#[test]
fn a_certificate_is_named_without_auth_and_through_the_gateway() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("audit-mtls");
    let (ca, log) = (Authority::new(slot.path(), "ca"), slot.path().join("audit.log"));
    let (own, url) = (ca.sign("apiserver", &["127.0.0.1"], 1), format!("https://{}", slot.endpoint()));
    let flags = [
        ["--audit-log", log.to_str().unwrap(), "--listen-client-urls", &url],
        ["--cert-file", &own.certificate, "--key-file", &own.key],
        ["--trusted-ca-file", &ca.file(), "--enable-v2", "--experimental-enable-v2v3=/v2"],
    ];
    let server = slot.start(&ours("etcd"), flags.as_flattened());
    let tls = ["--cacert", &ca.file(), "--cert", &own.certificate, "--key", &own.key];
    programs.etcdctl(&url).ok(&[&tls[..], &["put", "k", SECRET]].concat());
    for (path, body) in [("v3/kv/put", r#"{"key":"aw=="}"#), ("v2/keys/k", "value=hunter2")] {
        programs
            .run_command(Command::new("curl").args(tls).args(["-f", &format!("{url}/{path}"), "-d", body]))
            .expect_success();
    }
    server.stop();
    let lines = parse(&read(&log));
    for (revision, via) in [(2, "grpc"), (3, "json"), (4, "v2")] {
        assert_eq!(
            count(&lines, &json!({"revision": revision, "via": via, "cn": "apiserver", "user": null})),
            1,
            "{lines:?}"
        );
    }
}

#[test]
fn backup_log_tells_an_expiry_from_a_revocation_which_go_members_apply_alike() {
    use crate::clusters::{check_hashes_with, id_of};
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcd-3.5", "etcd-3.6", "etcdctl-3.7"]) else {
        return;
    };
    let mut cluster =
        interop::Cluster::with_slots("expiry", 3, &["--bcrypt-cost=4", "--election-timeout=3000"]);
    let archive = format!("file://{}", cluster.data(0).with_file_name("archive").display());
    let own = ["--backup-url", &archive, "--backup-max-lag=1s", "--hold-cluster-version=3.5"];
    cluster.begin(&[
        (ours("etcd"), &own[..]),
        (programs.path("etcd-3.5"), &[]),
        (programs.path("etcd-3.6"), &[]),
    ]);
    cluster.server(0).wait_for("archived a base snapshot");
    programs
        .go_etcdctl(&cluster.endpoints())
        .ok(&["move-leader", &id_of(&programs, &cluster.endpoints(), cluster.name(0))]);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["user", "add", "root:hunter2"]);
    programs.go_etcdctl(&cluster.endpoint(0)).ok(&["auth", "enable"]);
    let root = |member, command: &[&str]| {
        programs.go_etcdctl(&cluster.endpoint(member)).ok(&[command, &["--user=root:hunter2"]].concat())
    };
    for (key, ttl, revoker) in [("expires", "5", None), ("own", "600", Some(0)), ("go", "600", Some(1))] {
        let granted = root(0, &["lease", "grant", ttl]);
        let lease = granted.split(' ').nth(1).unwrap();
        root(0, &["put", key, "", "--lease", lease]);
        if let Some(member) = revoker {
            root(member, &["lease", "revoke", lease]);
        }
    }
    let log = || programs.run("etcdutl", &["backup", "log", &archive, "--deletes"]).stdout;
    wait_until("three deletions are archived", || log().matches("lease-revoke").count() == 3);
    for (key, cause) in [("expires", "(expired)"), ("own", "by \"root\""), ("go", "(may have expired)")] {
        assert!(log().contains(&format!("lease-revoke {cause}: 0 put, 1 deleted: \"{key}\"")), "{}", log());
    }
    check_hashes_with(&programs, &cluster, &["--user=root:hunter2"]);
}

#[test]
fn a_lock_that_is_given_up_has_all_its_lines_while_other_clients_wait() {
    use std::io::Write;
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-lock");
    let log = slot.path().join("audit.log");
    let _server = slot.start(&ours("etcd"), &["--audit-log", log.to_str().unwrap(), "--network-threads=1"]);
    let expect = |fields: Value| {
        wait_until(&fields.to_string(), || count(&lines_of(&log), &fields) == 1);
    };
    let [_holder, first, _second] = [(2, "ok"), (3, "pending"), (4, "pending")].map(|(revision, result)| {
        let mut stream = std::net::TcpStream::connect(slot.endpoint()).unwrap();
        stream
            .write_all(b"POST /v3/lock/lock HTTP/1.0\r\nContent-Length: 15\r\n\r\n{\"name\":\"bA==\"}")
            .unwrap();
        expect(json!({"method": "Lock", "revision": revision, "result": result}));
        stream
    });
    let address = first.local_addr().unwrap().to_string();
    drop(first);
    expect(json!({"address": address, "result": "cancelled"}));
    expect(json!({"address": address, "cleanup": true, "revision": 5}));
}
