//! Random requests of several users to three members. The lines must match the watch history, revision by revision.

use super::{SECRET, parse, read};
use base64::prelude::{BASE64_STANDARD, Engine};
use interop::http::send;
use interop::{Cluster, Programs, ours, wait_until};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;
use stdx::prng::Prng;

const USERS: [&str; 3] = ["root", "alice", "bob"];
const STEPS: usize = 200;

/// The keys that each revision has put, and those that it has deleted.
type ChangesByRevision = BTreeMap<i64, [Vec<String>; 2]>;

/// It uses only the keys below its user's name and its own leases, so the history shows who has made each revision.
#[derive(Clone)]
struct Client {
    user: usize,
    token: String,
    endpoints: Vec<String>,
}

impl Client {
    fn begin(&self, member: usize, path: &str, body: &Value) -> TcpStream {
        let (mut stream, body) =
            (TcpStream::connect(&self.endpoints[member]).expect("it listens"), body.to_string());
        let head = format!(
            "POST /v3/{path} HTTP/1.0\r\nAuthorization: {}\r\nContent-Length: {}",
            self.token,
            body.len()
        );
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("it reads");
        stream
    }

    /// `None` if the client gives up.
    fn call(&self, member: usize, path: &str, body: &Value, timeout_us: u64) -> Option<Value> {
        responses(self.begin(member, path, body), Duration::from_micros(timeout_us)).next()
    }

    fn key(&self, name: impl std::fmt::Display) -> String {
        BASE64_STANDARD.encode(format!("{}/{name}", USERS[self.user]))
    }

    fn lease(&self, rng: &mut Prng) -> u64 {
        100 * self.user as u64 + 1 + rng.below(3)
    }

    /// The field of a `RequestOp`, the path of its RPC, and the request.
    fn operation(&self, rng: &mut Prng, depth: u64) -> (&'static str, &'static str, Value) {
        let (key, value) = (self.key(rng.below(10)), BASE64_STANDARD.encode(SECRET));
        match rng.below(8 - depth) {
            0..3 => ("request_put", "kv/put", json!({"key": key, "value": value})),
            3 => ("request_put", "kv/put", json!({"key": key, "lease": self.lease(rng)})),
            4 => ("request_delete_range", "kv/deleterange", json!({"key": key})),
            5 => (
                "request_delete_range",
                "kv/deleterange",
                json!({"key": key, "range_end": self.key(9), "prev_kv": true}),
            ),
            _ => {
                let mut operation = || {
                    let (name, _, request) = self.operation(rng, depth + 1);
                    json!({name: request})
                };
                let compare = json!([{"key": key, "target": "VALUE", "value": value}]);
                (
                    "request_txn",
                    "kv/txn",
                    json!({"compare": compare, "success": [operation()], "failure": [operation(), operation()]}),
                )
            }
        }
    }

    fn step(&self, rng: &mut Prng) {
        let (member, lease) = (rng.below(3) as usize, self.lease(rng));
        let timeout_us = if rng.chance(1, 5) { 1 + rng.below(2000) } else { 60_000_000 };
        let call = |path, body| drop(self.call(member, path, &body, timeout_us));
        let queue = |path| self.call(member, path, &json!({"name": self.key(path), "lease": lease}), 50_000);
        match rng.below(14) {
            0 | 1 => call("lease/grant", json!({"ID": lease, "TTL": 2})),
            2 => call("lease/revoke", json!({"ID": lease})),
            3 => {
                if let Some(held) = queue("lock/lock").filter(|_| rng.chance(1, 2)) {
                    call("lock/unlock", json!({"key": held["key"]}));
                }
            }
            4 => {
                let leader = json!({"leader": queue("election/campaign").unwrap_or_default()["leader"]});
                call(if rng.chance(1, 2) { "election/proclaim" } else { "election/resign" }, leader);
            }
            _ => {
                let (_, path, request) = self.operation(rng, 0);
                call(path, request);
            }
        }
    }

    fn ask(&self, path: &str, body: &Value) -> Value {
        self.call(0, path, body, 60_000_000).expect("the member responds")
    }

    fn history(&self) -> ChangesByRevision {
        let last = number(&self.ask("kv/put", &json!({"key": self.key("last")}))["header"]["revision"]);
        let watch = self.begin(
            0,
            "watch",
            &json!({"create_request": {"key": "AA==", "range_end": "AA==", "start_revision": 1}}),
        );
        let (mut history, mut responses) =
            (ChangesByRevision::new(), responses(watch, Duration::from_secs(60)));
        while !history.contains_key(&last) {
            for event in list(&responses.next().expect("the watch continues")["result"]["events"]) {
                let key = BASE64_STANDARD.decode(text(&event["kv"]["key"])).expect("it is Base64");
                let keys = history.entry(number(&event["kv"]["mod_revision"])).or_default();
                keys[usize::from(event["type"] == "DELETE")].push(String::from_utf8_lossy(&key).into());
            }
        }
        history
    }
}

fn responses(stream: TcpStream, timeout: Duration) -> impl Iterator<Item = Value> {
    stream.set_read_timeout(Some(timeout)).expect("it is not zero");
    BufReader::new(stream).lines().map_while(Result::ok).filter_map(|line| serde_json::from_str(&line).ok())
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn number(value: &Value) -> i64 {
    text(value).parse().expect("it is a number")
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn clients(cluster: &Cluster) -> [Client; 3] {
    let call = |path: &str, body: Value| {
        let response = send(&cluster.endpoint(0), &format!("POST /v3/auth/{path}"), &[], &body.to_string());
        assert_eq!(response.status, "200", "{}", response.body);
        serde_json::from_str::<Value>(&response.body).expect("it is JSON")
    };
    for name in USERS {
        call("user/add", json!({"name": name, "password": SECRET}));
        call("user/grant", json!({"user": name, "role": "root"}));
    }
    call("enable", json!({}));
    [0, 1, 2].map(|user| Client {
        user,
        token: text(&call("authenticate", json!({"name": USERS[user], "password": SECRET}))["token"]),
        endpoints: (0..3).map(|member| cluster.endpoint(member)).collect(),
    })
}

/// Checks who is blamed for a revision, and for what.
fn check(line: &Value, [put, deleted]: &[Vec<String>; 2], lines: &[Value]) {
    let owner = put.iter().chain(deleted).next().and_then(|key| key.split('/').next());
    assert_eq!(line["user"].as_str(), owner.filter(|_| line["method"] != "LeaseExpired"), "{line}");
    if line["method"] == "Applied" {
        let is_its_request =
            |it: &&Value| it["via"] == "json" && list(&it["proposals"]).contains(&line["proposals"][0]);
        let request = lines.iter().find(is_its_request).unwrap_or_else(|| panic!("no request for {line}"));
        assert_eq!((&request["result"], &request["user"]), (&json!("unknown"), &line["user"]), "{request}");
    } else if line["method"] == "Txn" && line["result"] == "ok" {
        let asked = list(&line["ranges"]).iter().filter(|range| range["op"] == "put");
        assert_eq!(Vec::from_iter(asked.map(|range| text(&range["key"]))), *put, "{line}");
    }
}

#[test]
fn the_members_lines_explain_every_revision_of_a_random_script() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut cluster = Cluster::with_slots("audit-script", 3, &["--bcrypt-cost=4"]);
    let logs = [0, 1, 2].map(|member| cluster.data(member).with_file_name("audit.log"));
    let flags = logs.each_ref().map(|log| ["--audit-log", log.to_str().unwrap()]);
    cluster.begin(&flags.each_ref().map(|flags| (ours("etcd"), &flags[..])));
    let (leader, clients) = (cluster.leader(&programs), clients(&cluster));
    std::thread::scope(|scope| {
        for (number, client) in (0..).zip(clients.iter().chain(&clients)) {
            let mut rng = Prng::new(10 * seed + number);
            scope.spawn(move || (0..STEPS).for_each(|_| client.step(&mut rng)));
        }
        // A pause of the leader leaves writes behind whose clients have given up.
        wait_until("the script is running", || read(&logs[leader]).lines().count() > 100);
        cluster.server(leader).signal(Signal::STOP);
        clients[0].call((leader + 1) % 3, "kv/put", &json!({"key": clients[0].key("late")}), 300_000);
        cluster.server(leader).signal(Signal::CONT);
    });
    let root = &clients[0];
    wait_until("a key has a lease", || {
        let lease = root.ask("lease/grant", &json!({"TTL": 2}))["ID"].clone();
        root.ask("kv/put", &json!({"key": root.key("expires"), "lease": lease}))["header"].is_object()
    });
    wait_until("all leases have expired", || root.ask("lease/leases", &json!({}))["leases"].is_null());
    let history = root.history();
    (0..3).for_each(|member| cluster.stop(member));

    let all = logs.map(|log| read(&log)).concat();
    assert!(clients.iter().all(|client| !all.contains(&client.token[..16])));
    let (lines, mut explained, mut methods) = (parse(&all), ChangesByRevision::new(), BTreeSet::new());
    for line in &lines {
        let Some(revision) = line["revision"].as_i64() else { continue };
        let keys = ["put", "deleted"].map(|name| list(&line[name]).iter().map(text).collect());
        assert_eq!(history.get(&revision), Some(&keys), "SEED={seed}: {line}");
        check(line, &keys, &lines);
        assert_eq!(explained.insert(revision, keys), None, "SEED={seed}: a second line, {line}");
        methods.insert(text(&line["method"]));
    }
    assert_eq!(history.iter().find(|(revision, _)| !explained.contains_key(revision)), None, "SEED={seed}");
    for method in ["Put", "DeleteRange", "Txn", "LeaseRevoke", "LeaseExpired", "Lock", "Campaign", "Applied"]
    {
        assert!(methods.contains(method), "SEED={seed}: no revision by {method}");
    }
    println!("{} revisions by {methods:?}", history.len());
}
