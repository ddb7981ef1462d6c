//! A cluster that teams share: the rules file, writes that never reach Raft, and the way out of NOSPACE.

use base64::prelude::{BASE64_STANDARD, Engine};
use interop::{
    Cluster, Etcdctl, MemberSlot, Programs, Scratch, Server, http, metric, ours, wait_for, wait_until,
};
use serde_json::{Value, json};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

const OVER_QUOTA: &str = "etcdserver: prefix quota exceeded";

fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64_STANDARD.encode(bytes)
}

fn status(etcdctl: &Etcdctl) -> Value {
    serde_json::from_str::<Value>(&etcdctl.ok_line("endpoint status -w json")).unwrap()[0]["Status"].take()
}

fn findings(etcdctl: &Etcdctl, code: &str) -> Vec<String> {
    let report: Value = serde_json::from_str(&etcdctl.run_line("doctor -w json").stdout).unwrap();
    let all = report["findings"].as_array().unwrap().iter();
    all.filter(|finding| finding["code"] == code).map(Value::to_string).collect()
}

fn has_metric(endpoint: &str, line: &str) -> bool {
    http::get(endpoint, "/metrics").body.lines().any(|it| it == line)
}

#[test]
fn quotas_are_reloaded_and_recounted_beside_a_go_member() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (etcd, scratch) = (ours("etcd"), Scratch::new("sharing-rules"));
    let file = scratch.path().join("rules.yaml");
    std::fs::write(&file, "").unwrap();
    let flag = format!("--rules-file={}", file.display());
    let mut cluster = Cluster::with_slots("sharing-quotas", 3, &[]);
    let with_rules = &[flag.as_str()][..];
    cluster.begin(&[
        (etcd.clone(), with_rules),
        (etcd.clone(), with_rules),
        (programs.path("etcd-3.7"), &[][..]),
    ]);
    let [own, go] = [0, 2].map(|index| programs.go_etcdctl(&cluster.endpoint(index)));
    let (endpoint, value) = (cluster.endpoint(0), "v".repeat(1000));
    for key in ["/a/1", "/a/2", "/b/1", "/b/1", "/b/1", "/b/1"] {
        go.ok(&["put", key, &value]);
    }

    std::fs::write(&file, "prefixes:\n  /*/: {keys: 2, history: 2kB}\n").unwrap();
    let history = "oxetcd_prefix_usage{prefix=\"/b/\",resource=\"history\"} 3045";
    wait_until("the count", || has_metric(&endpoint, history));
    let rejection = |key: &str| own.run(&["put", key, "v"]).stderr;
    assert!(rejection("/a/3").contains(&format!("{OVER_QUOTA}: \"/a/\" has 2 of its 2 keys")));
    assert!(rejection("/b/1").contains("\"/b/\" has 3.0 kB of history"));
    own.ok_line("put /a/2 smaller");
    own.ok_line("put /c/1 v");
    assert_eq!(own.ok_line("alarm list"), "");
    let doctor = programs.etcdctl(&endpoint);
    assert!(findings(&doctor, "settings-differ")[0].contains("Go etcd enforces no rules"));
    let full = &findings(&doctor, "prefix-quota-nearly-full")[0];
    assert!(full.contains("has reached its limit `history`") && full.contains("`keys`"), "{full}");

    std::fs::write(&file, "prefixes:\n  /*/:\n    key: 5\n").unwrap();
    cluster.server(0).wait_for("line 3");
    wait_until("the metric", || has_metric(&endpoint, "oxetcd_rules_file_usable 0"));
    assert!(rejection("/a/3").contains(OVER_QUOTA));
    std::fs::write(&file, "").unwrap();
    cluster.server(0).wait_for("to remove all rules");
    assert!(rejection("/a/3").contains(OVER_QUOTA));

    std::fs::write(&file, "prefixes:\n  /*/: {keys: 2, history: 2kB}\n").unwrap();
    cluster.stop(0);
    cluster.run(0, &etcd, with_rules);
    wait_until("the count after a restart", || has_metric(&endpoint, history));
    // The member sees what another one has just done.
    go.ok(&["compaction", &status(&go)["header"]["revision"].to_string()]);
    own.ok_line("put /b/1 v");
    go.ok_line("del /a/1");
    own.ok_line("put /a/3 v");
}

#[test]
fn a_transaction_is_credited_once_with_what_it_frees() {
    let Some(_programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("sharing-txn");
    let file = slot.path().join("rules.yaml");
    std::fs::write(&file, "prefixes: {/q/: {bytes: 1500}}").unwrap();
    let _server = slot.start(&ours("etcd"), &[&format!("--rules-file={}", file.display())]);
    let endpoint = slot.endpoint();
    let put = |key: &str, len| json!({"request_put": {"key": base64(key), "value": base64("v".repeat(len))}});
    let delete = |key: &str, end: &str| json!({"request_delete_range": {"key": base64(key), "range_end": base64(end)}});
    let passes = |success: Value, failure: Value| {
        let txn = json!({"success": success, "failure": failure}).to_string();
        let response = http::send(&endpoint, "POST /v3/kv/txn", &[], &txn);
        let is_applied = response.status.contains("200");
        assert!(is_applied || response.body.contains(OVER_QUOTA), "{}", response.body);
        is_applied
    };
    assert!(passes(json!([put("/q/k", 1000)]), json!([])));
    wait_until("the count", || {
        has_metric(&endpoint, "oxetcd_prefix_usage{prefix=\"/q/\",resource=\"keys\"} 1")
    });
    assert!(!passes(json!([delete("/q/k", "\0"), put("/q/k", 1000), put("/q/a", 1000)]), json!([])));
    let move_to = |key| json!([delete("/q/k", ""), put(key, 1000)]);
    assert!(passes(move_to("/q/l"), move_to("/q/m")));

    // Each would fit alone.
    let passed = std::thread::scope(|scope| {
        let shrink = |number| json!([put("/q/l", 0), put(&format!("/q/{number}"), 1000)]);
        let threads = Vec::from_iter((0..16).map(shrink).map(|txn| scope.spawn(|| passes(txn, json!([])))));
        threads.into_iter().map(|thread| usize::from(thread.join().unwrap())).sum::<usize>()
    });
    assert_eq!(passed, 1);
}

#[test]
fn an_import_replaces_a_prefix_that_has_no_room_for_the_old_keys_or_their_history() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("sharing-import");
    let file = slot.path().join("rules.yaml");
    std::fs::write(&file, "prefixes: {/q/: {bytes: 80kB, history: 40kB}, /big/: {bytes: 1000GB}}").unwrap();
    let _server = slot.start(&ours("etcd"), &[&format!("--rules-file={}", file.display())]);
    let etcdctl = programs.etcdctl(&slot.endpoint());
    let export = |name: &str| {
        let lines = (10..60).map(|number| format!("/q/{name}{number} = {}\n", "v".repeat(1000)));
        format!("@etcd-export 1\n@prefix /q/\n{}@end\n", String::from_iter(lines))
    };
    let import = |name| etcdctl.run_with_input(&["import", "-", "--prefix=/q/", "--prune"], &export(name));
    for name in ["old", "new"] {
        import(name).expect_success();
        assert_eq!(etcdctl.ok_line("export --prefix=/q/").trim_end(), export(name).trim_end());
    }
    // Now the history is over its limit, so no put can pass.
    assert!(import("newer").stderr.contains("of history"));
    assert_eq!(etcdctl.ok_line("export --prefix=/q/").trim_end(), export("new").trim_end());

    etcdctl.ok_line("put /big/k v");
    assert!(findings(&etcdctl, "prefix-quota-too-large")[0].contains("/big/"));
}

#[test]
fn a_block_ends_streams_and_a_limit_on_bytes_rejects_requests() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("sharing-clients");
    let file = slot.path().join("rules.yaml");
    std::fs::write(&file, "clients: {127.0.0.1: {}}").unwrap();
    let mut server = slot.start(&ours("etcd"), &[&format!("--rules-file={}", file.display())]);
    let (endpoint, etcdctl) = (slot.endpoint(), programs.go_etcdctl(&slot.endpoint()));
    let output = Scratch::new("sharing-watch");
    let mut watch = Server::spawn(etcdctl.command(&["watch", "k"]), output.path());
    wait_until("the watcher", || metric(&endpoint, "etcd_debugging_mvcc_watcher_total") == 1.0);
    for path in ["POST /v3/election/campaign", "POST /v3/lock/lock"] {
        let bytes =
            || metric(&endpoint, "oxetcd_client_usage_total{client=\"127.0.0.1\",resource=\"bytes\"}");
        let (before, request) = (bytes(), json!({"name": base64(path.repeat(500))}));
        assert_eq!(http::send(&endpoint, path, &[], &request.to_string()).status, "200");
        assert!(bytes() >= before + 500.0 * path.len() as f64, "{path} is not counted");
    }

    std::fs::write(&file, "clients: {127.0.0.1: {bytes-per-second: 10}}").unwrap();
    wait_until("the limit", || {
        has_metric(&endpoint, "oxetcd_client_limit{client=\"127.0.0.1\",resource=\"bytes\"} 10")
    });
    etcdctl.ok(&["put", "k", &"v".repeat(50_000)]);
    assert!(etcdctl.run_line("get k").stderr.contains("too many requests"));

    std::fs::write(&file, "clients: {127.0.0.1: {blocked: true}}").unwrap();
    wait_for("the end of the watch", || watch.status());
    assert!(watch.log().contains("this client is blocked"), "{}", watch.log());
    assert!(etcdctl.run_line("get k").stderr.contains("this client is blocked"));
    let own = programs.etcdctl(&endpoint);
    assert!(own.run_line("lease keep-alive 1 --dial-timeout=1s").stderr.contains("this client is blocked"));
    assert!(own.run_line("doctor").stdout.contains("block"));
    assert!(has_metric(&endpoint, "oxetcd_client_limit{client=\"127.0.0.1\",resource=\"requests\"} 0"));
    assert!(metric(&endpoint, "oxetcd_client_rejected_total{client=\"127.0.0.1\"}") >= 2.0);

    std::fs::write(&file, "{}").unwrap();
    server.wait_for("\"clients\":0");
    etcdctl.ok_line("get k");
}

#[test]
fn writes_that_must_fail_add_nothing_to_the_raft_log() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("sharing-denied");
    let _server = slot.start(&ours("etcd"), &["--bcrypt-cost=4"]);
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let lease = etcdctl.ok_line("lease grant 600").split(' ').nth(1).unwrap().to_owned();
    for line in [&format!("put /b/k v --lease {lease}"), "user add root:r", "auth enable"] {
        etcdctl.ok_line(line);
    }
    let log_in = |user: &str| {
        let login = format!("{{\"name\":\"{user}\",\"password\":\"{}\"}}", &user[..1]);
        let response = http::send(&slot.endpoint(), "POST /v3/auth/authenticate", &[], &login);
        let token = serde_json::from_str::<Value>(&response.body).unwrap()["token"].take();
        format!("--auth-jwt-token={}", token.as_str().unwrap())
    };
    for line in [
        "user add a:a",
        "role add a",
        "role grant-permission a readwrite /a/ --prefix",
        "user grant-role a a",
    ] {
        etcdctl.ok_line(&format!("--user=root:r {line}"));
    }
    let (user, committed) =
        (log_in("a"), || metric(&slot.endpoint(), "etcd_server_proposals_committed_total"));
    let before = committed();
    let denied = [
        "put /b/k v",
        "del /b/k",
        "role add x",
        &format!("put /a/k v --lease {lease}"),
        &format!("lease revoke {lease}"),
    ];
    for line in denied {
        assert!(etcdctl.run_line(&format!("{user} {line}")).stderr.contains("permission denied"), "{line}");
    }
    assert!(
        etcdctl
            .run_with_input(&[&user, "txn"], "\nput /a/k v\nput /b/k v\n\n\n")
            .stderr
            .contains("permission denied")
    );
    assert!(etcdctl.run_line(&format!("{user} put /a/k v --lease 1")).stderr.contains("lease not found"));
    assert!(etcdctl.run_line("put /a/k v").stderr.contains("user name is empty"));
    etcdctl.ok_line(&format!("{user} put /a/k v"));
    assert_eq!(committed(), before + 1.0);
}

#[test]
fn deleting_the_live_keys_that_doctor_names_ends_nospace_at_the_clients_next_compaction() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7"]) else { return };
    let etcd = ours("etcd");
    let mut cluster = Cluster::with_slots("sharing-nospace", 3, &["--quota-backend-bytes=4000000"]);
    let own = &["--auto-maintenance"][..];
    // The Go member has room, and only has to apply the same entries.
    cluster.begin(&[
        (etcd.clone(), own),
        (etcd.clone(), own),
        (programs.path("etcd-3.7"), &["--quota-backend-bytes=0"][..]),
    ]);
    let (etcdctl, value) = (programs.etcdctl(&cluster.endpoint(0)), "v".repeat(200_000));
    etcdctl.ok_line("put /other/k first");
    let mut number = 0;
    wait_until("the alarm", || {
        number += 1;
        etcdctl
            .run_with_input(&["put", &format!("/registry/junk/{number}")], &value)
            .stderr
            .contains("space exceeded")
    });
    let finding = &findings(&etcdctl, "alarm-nospace")[0];
    assert!(finding.contains("/registry/junk/") && !finding.contains("--physical"), "{finding}");

    etcdctl.ok_line("del --prefix /registry/junk/");
    let revision = status(&etcdctl)["header"]["revision"].to_string();
    let announcement = format!(
        "version(\"compact_rev_key\") = \"0\"\n\nput compact_rev_key {revision}\n\nget compact_rev_key\n\n"
    );
    // Then no write fits, and each raises its member's alarm again if that is off.
    for index in 0..2 {
        cluster.stop(index);
        cluster.run(index, &etcd, &[own[0], "--quota-backend-bytes=3000000"]);
    }
    let (is_done, endpoints) = (AtomicBool::new(false), [0, 0, 1, 1].map(|index| cluster.endpoint(index)));
    let flood = json!({"key": base64("/registry/junk/more"), "value": ""}).to_string();
    let announced = std::thread::scope(|scope| {
        for endpoint in &endpoints {
            scope.spawn(|| {
                while !is_done.load(Relaxed) {
                    http::send(endpoint, "POST /v3/kv/put", &[], &flood);
                }
            });
        }
        wait_until("both alarms", || etcdctl.ok_line("alarm list").lines().count() == 2);
        let announced = etcdctl.run_with_input(&["txn"], &announcement);
        is_done.store(true, Relaxed);
        announced
    });
    assert!(announced.expect_success().starts_with("SUCCESS"));
    wait_until("the alarm is back", || etcdctl.ok_line("alarm list").contains("NOSPACE"));
    assert!(etcdctl.ok_line("get /other/k --rev 2").contains("first"), "only the client compacts");

    etcdctl.ok(&["compaction", &revision]);
    wait_until("writes resume", || etcdctl.run_with_input(&["put", "/other/k"], &value).status.success());
    assert!(programs.etcdctl(&cluster.endpoint(2)).ok_line("get compact_rev_key").contains(&revision));
}
