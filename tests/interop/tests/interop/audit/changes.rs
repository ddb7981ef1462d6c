//! Changes whose outcome is not in a response: their client has left, or they name no keys.

use super::{count, lines_of};
use base64::prelude::{BASE64_STANDARD, Engine};
use interop::http::send;
use interop::{Cluster, MemberSlot, Programs, ours, wait_until};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

#[test]
fn a_mass_deletion_names_every_key_in_lines_that_no_transport_cuts() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-mass");
    let log = slot.path().join("audit.log");
    let server = slot.start(&ours("etcd"), &["--audit-log", log.to_str().unwrap(), "--max-txn-ops=3000"]);
    let keys =
        Vec::from_iter((0..3000).map(|it| format!("/registry/pods/production/checkout-service-{it:05}")));
    let puts =
        Vec::from_iter(keys.iter().map(|key| json!({"request_put": {"key": BASE64_STANDARD.encode(key)}})));
    for (path, body) in
        [("txn", json!({"success": puts})), ("deleterange", json!({"key": "AA==", "range_end": "AA=="}))]
    {
        assert_eq!(
            send(&slot.endpoint(), &format!("POST /v3/kv/{path}"), &[], &body.to_string()).status,
            "200"
        );
    }
    server.stop();
    assert!(super::read(&log).lines().all(|line| line.len() < 16 << 10));
    for (revision, method, list) in [(2, "Txn", "put"), (3, "DeleteRange", "deleted")] {
        let mut lines = lines_of(&log);
        lines.retain(|line| {
            line["revision"] == revision && line["method"] == method && line["address"].is_string()
        });
        let named = lines.iter().filter_map(|line| line[list].as_array()).flatten();
        assert_eq!(json!(Vec::from_iter(named)), json!(keys));
    }
}

#[test]
fn changes_of_auth_and_membership_that_outlive_their_clients_have_their_outcome() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let mut cluster = Cluster::with_slots("audit-late", 2, &[]);
    let logs = [0, 1].map(|member| cluster.data(member).with_file_name("audit.log"));
    let flags = logs.each_ref().map(|log| ["--audit-log", log.to_str().unwrap()]);
    cluster.begin(&flags.each_ref().map(|flags| (ours("etcd"), &flags[..])));
    let listed = send(&cluster.endpoint(0), "POST /v3/cluster/member/list", &[], "{}");
    let member = serde_json::from_str::<Value>(&listed.body).unwrap()["members"][0].clone();
    let mut attempt = 0;
    for (path, method) in [("auth/role/add", "RoleAdd"), ("cluster/member/update", "MemberUpdate")] {
        let applied = json!({"method": "Applied", "request": method, "result": "applied"});
        // On a busy machine the client may leave before its request is proposed.
        wait_until(&applied.to_string(), || {
            attempt += 1;
            let body =
                json!({"name": format!("role{attempt}"), "ID": member["ID"], "peerURLs": member["peerURLs"]})
                    .to_string();
            let leader = cluster.leader(&programs);
            let ended = || count(&lines_of(&logs[leader]), &json!({"method": method}));
            let before = ended();
            cluster.server(1 - leader).signal(Signal::STOP);
            let mut client = TcpStream::connect(cluster.endpoint(leader)).unwrap();
            write!(client, "POST /v3/{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len())
                .unwrap();
            client.set_read_timeout(Some(Duration::from_millis(100 * attempt))).unwrap();
            let _timed_out = client.read(&mut [0]);
            drop(client);
            (0..25)
                .take_while(|_| ended() == before)
                .for_each(|_| std::thread::sleep(Duration::from_millis(10)));
            cluster.server(1 - leader).signal(Signal::CONT);
            // It is applied after the change.
            crate::clusters::put_at_last(&programs, &cluster.endpoint(leader), "v");
            logs.iter().any(|log| count(&lines_of(log), &applied) > 0)
        });
        let lines = logs.each_ref().map(|log| lines_of(log)).concat();
        let outcome = lines.iter().find(|line| line["request"] == method).unwrap();
        let request = json!({
            "method": method, "result": "unknown", "proposals": outcome["proposals"],
            "role": outcome["role"], "member_id": outcome["member_id"],
        });
        assert_eq!(count(&lines, &request), 1, "{request} in {}", json!(lines));
    }
}
