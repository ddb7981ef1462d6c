//! What operators' tools ask over HTTP: metrics, health, and the listeners that serve them.

use interop::http::{connect, get, get_over, send};
use interop::{MemberSlot, Programs, ours};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;

/// What a page says of one name.
#[derive(Debug, Default)]
struct Family {
    kind: String,
    /// The labels of each series, with their values.
    series: BTreeSet<String>,
    values: BTreeMap<String, f64>,
}

/// Reads the text that Prometheus reads. Of a histogram the buckets are listed.
fn parse(page: &str) -> BTreeMap<String, Family> {
    let mut families = BTreeMap::<String, Family>::new();
    for line in page.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            let (name, kind) = declared.split_once(' ').expect("a type has a name");
            families.entry(name.to_owned()).or_default().kind = kind.to_owned();
            continue;
        }
        if line.starts_with('#') {
            continue;
        }
        let (series, value) = line.rsplit_once(' ').expect("a series has a value");
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let family = ["_bucket", "_sum", "_count"]
            .iter()
            .find_map(|suffix| name.strip_suffix(suffix).filter(|name| families.contains_key(*name)))
            .unwrap_or(name);
        let family = families.get_mut(family).unwrap_or_else(|| panic!("{name} has no type"));
        let labels = labels.trim_end_matches('}').to_owned();
        family.series.insert(labels.clone());
        family.values.insert(labels, value.parse().expect("values are numbers"));
    }
    families
}

/// The labels of a series, without values that two members cannot have in common.
fn scrub(labels: &str) -> String {
    let own = ["Local", "Remote", "server_id", "server_go_version", "version"];
    let pairs = labels.split("\",").map(|pair| match pair.split_once('=') {
        Some((name, _)) if own.contains(&name) => name,
        _ => pair.trim_end_matches('"'),
    });
    pairs.collect::<Vec<_>>().join(",")
}

/// What only Go's member has, by the beginning of the name and a piece of the labels; docs/internals/differences.md says why.
const MISSING: &[(&str, &str)] = &[
    // A learner that nobody has started.
    ("etcd_network_disconnected_peers_total", ""),
    ("etcd_network_peer_", ""),
    // The one delete that fails is rejected before its proposal.
    ("etcd_server_apply_duration_seconds", "op=\"DeleteRange,success=\"false"),
    ("etcd_server_request_duration_seconds", "type=\"ClusterMemberAttrSet"),
    ("etcd_server_request_duration_seconds", "type=\"ClusterVersionSet"),
];

/// Families of etcd 3.4 and 3.5 that Datadog's check or Zabbix's template reads, and that 3.7 lacks or shows only later.
const OLDER: &[&str] = &[
    "etcd_debugging_mvcc_db_total_size_in_bytes",
    "etcd_debugging_mvcc_delete_total",
    "etcd_debugging_mvcc_put_total",
    "etcd_debugging_mvcc_range_total",
    "etcd_debugging_mvcc_txn_total",
    "etcd_debugging_store_reads_total",
    "etcd_debugging_store_writes_total",
    "etcd_http_failed_total",
    "etcd_http_received_total",
    "go_memstats_gc_cpu_fraction",
    "go_memstats_lookups_total",
];

/// Numbers that follow from what clients did.
const EQUAL: &[&str] = &[
    "etcd_debugging_lease_granted_total",
    "etcd_debugging_lease_revoked_total",
    "etcd_debugging_mvcc_compact_revision",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_total_put_size_in_bytes",
    "etcd_mvcc_delete_total",
    "etcd_mvcc_put_total",
    "etcd_mvcc_range_total",
    "etcd_mvcc_txn_total",
    "etcd_server_client_requests_total",
    "etcd_server_has_leader",
    "etcd_server_is_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_learner_promote_failures",
    "etcd_server_quota_backend_bytes",
    "grpc_server_handled_total",
    "grpc_server_msg_received_total",
    "grpc_server_msg_sent_total",
    "grpc_server_started_total",
];

/// The page of a member that was asked the same as any other one.
fn page_after_work(programs: &Programs, server: &Path) -> String {
    let slot = MemberSlot::new("metrics");
    let server = slot.start(server, &["--metrics=extensive"]);
    let endpoint = slot.endpoint();
    for question in ["calls", "admin"] {
        programs.probe(&[question, "--endpoint", &endpoint]);
    }
    for path in ["/health", "/livez", "/readyz", "/metrics"] {
        assert_eq!(get(&endpoint, path).status, "200", "{path}");
    }
    let page = get(&endpoint, "/metrics");
    assert!(page.headers["Content-Type"].starts_with("text/plain; version=0.0.4"), "{:?}", page.headers);
    server.stop();
    page.body
}

/// The learner that the work adds never runs. Here that shows at once, and in etcd with the first message that is given up.
const FAILURES_OF_PEERS: &str = "etcd_network_peer_sent_failures_total";

#[test]
fn every_metric_of_etcd_is_there_with_its_type_labels_and_buckets() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "probe"]) else { return };
    let theirs = parse(&page_after_work(&programs, &programs.path("etcd-3.7")));
    let own = parse(&page_after_work(&programs, &ours("etcd")));
    assert!(theirs.len() > 100, "the page is too short");
    let mut differences = String::new();
    for (name, expected) in &theirs {
        let may_lack = |labels: &str| {
            MISSING.iter().any(|(beginning, part)| name.starts_with(beginning) && labels.contains(part))
        };
        if expected.series.iter().all(|labels| may_lack(labels)) {
            continue;
        }
        let Some(family) = own.get(name) else {
            differences.push_str(&format!("{name} ({}) is missing: {:?}\n", expected.kind, expected.series));
            continue;
        };
        if family.kind != expected.kind {
            differences.push_str(&format!("{name} is a {} and not a {}\n", family.kind, expected.kind));
        }
        let labels =
            |family: &Family| family.series.iter().map(|labels| scrub(labels)).collect::<BTreeSet<_>>();
        let (ours, theirs) = (labels(family), labels(expected));
        for missing in theirs.difference(&ours).filter(|labels| !may_lack(labels)) {
            differences.push_str(&format!("{name} lacks {missing}\n"));
        }
        // Membership changes update and delete v2 records, as in 3.5, with which the next test compares this family.
        for surplus in ours.difference(&theirs).filter(|_| name != "etcd_debugging_store_writes_total") {
            differences.push_str(&format!("{name} has {surplus}\n"));
        }
    }
    for name in EQUAL {
        for (labels, expected) in &theirs[*name].values {
            let value = own[*name].values.get(labels);
            if value != Some(expected) {
                differences.push_str(&format!("{name} {labels}: {value:?} and not {expected}\n"));
            }
        }
    }
    let is_known =
        |name: &str| name == FAILURES_OF_PEERS || OLDER.contains(&name) || name.starts_with("oxetcd_");
    for name in own.keys().filter(|name| !theirs.contains_key(*name) && !is_known(name)) {
        differences.push_str(&format!("{name} is not in etcd\n"));
    }
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn the_metrics_of_older_releases_are_there_and_count() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let [(own, own_growth), (go, go_growth)] = [ours("etcd"), programs.path("etcd-3.5")].map(|program| {
        let slot = MemberSlot::new("older-metrics");
        let (server, endpoint) = (slot.start(&program, &["--enable-v2"]), slot.endpoint());
        let before = parse(&get(&endpoint, "/metrics").body);
        send(&endpoint, "POST /v3/kv/range", &[], r#"{"key":"YQ=="}"#);
        for request in [
            "PUT a",
            "PUT a?prevExist=true",
            "PUT a?prevValue=x",
            "GET a",
            "GET a?quorum=true",
            "GET a?wait=true&waitIndex=1",
            "GET a?sorted=x",
            "DELETE a",
            "GET a",
        ] {
            send(&endpoint, &request.replace(' ', " /v2/keys/"), &[], "");
        }
        let after = parse(&get(&endpoint, "/metrics").body);
        let vars: serde_json::Value =
            serde_json::from_str(&get(&endpoint, "/debug/vars").body).expect("it is JSON");
        assert!(vars["memstats"]["HeapAlloc"].as_u64() > Some(0));
        server.stop();
        let mut growth = Vec::new();
        for name in [
            "etcd_debugging_mvcc_range_total",
            "etcd_debugging_store_watch_requests_total",
            "etcd_debugging_store_writes_total",
            "etcd_http_failed_total",
            "etcd_http_received_total",
        ] {
            // Go sets the cluster version in the v2 store at any moment.
            for (labels, value) in after[name].values.iter().filter(|(labels, _)| *labels != "action=\"set\"")
            {
                let added = value - before.get(name).and_then(|it| it.values.get(labels)).unwrap_or(&0.0);
                growth.extend((added > 0.0).then(|| format!("{name} {labels} {added}")));
            }
        }
        (after, growth)
    });
    let names = go.keys().map(String::as_str).chain(OLDER.iter().copied());
    assert_eq!(names.filter(|name| !own.contains_key(*name)).collect::<Vec<_>>(), [""; 0]);
    assert_eq!(own_growth, go_growth);
    assert!(own["etcd_debugging_store_reads_total"].values["action=\"get\""] >= 3.0);
    let latency = "etcd_http_successful_duration_seconds";
    assert_eq!(own[latency].series, go[latency].series);
}

#[test]
fn a_stream_with_an_oversized_request_counts_as_failed() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("stream-failure");
    let server = slot.start(&ours("etcd"), &["--max-request-bytes=1000"]);
    let request = format!(r#"{{"create_request":{{"key":"{}"}}}}"#, "AAAA".repeat(180_000));
    send(&slot.endpoint(), "POST /v3/watch", &[], &request);
    let page = get(&slot.endpoint(), "/metrics").body;
    assert!(page.contains("etcd_network_server_stream_failures_total{API=\"watch\",Type=\"receive\"} 1\n"));
    server.stop();
}

/// What the panels of Grafana's dashboards for etcd and the alerts of etcd's own mixin ask Prometheus for: the name of a
/// series and what its labels have to hold. `up` comes from Prometheus itself; bytes, failures and round trips of peers
/// need a second member.
const QUERIED: &[(&str, &[&str])] = &[
    ("etcd_server_has_leader", &[]),
    ("etcd_server_leader_changes_seen_total", &[]),
    ("etcd_server_proposals_applied_total", &[]),
    ("etcd_server_proposals_committed_total", &[]),
    ("etcd_server_proposals_failed_total", &[]),
    ("etcd_server_proposals_pending", &[]),
    ("etcd_server_quota_backend_bytes", &[]),
    ("etcd_mvcc_db_total_size_in_bytes", &[]),
    ("etcd_mvcc_db_total_size_in_use_in_bytes", &[]),
    ("etcd_disk_wal_fsync_duration_seconds_bucket", &["le=\"0.001\""]),
    ("etcd_disk_backend_commit_duration_seconds_bucket", &["le=\"+Inf\""]),
    ("etcd_network_client_grpc_received_bytes_total", &[]),
    ("etcd_network_client_grpc_sent_bytes_total", &[]),
    ("grpc_server_started_total", &["grpc_type=\"unary\""]),
    ("grpc_server_started_total", &["grpc_service=\"etcdserverpb.Watch\"", "grpc_type=\"bidi_stream\""]),
    ("grpc_server_handled_total", &["grpc_service=\"etcdserverpb.Watch\"", "grpc_type=\"bidi_stream\""]),
    ("grpc_server_started_total", &["grpc_service=\"etcdserverpb.Lease\"", "grpc_type=\"bidi_stream\""]),
    ("grpc_server_handled_total", &["grpc_service=\"etcdserverpb.Lease\"", "grpc_type=\"bidi_stream\""]),
    ("grpc_server_handled_total", &["grpc_code=\"Unavailable\"", "grpc_type=\"unary\""]),
    ("grpc_server_handling_seconds_bucket", &["grpc_type=\"unary\"", "le=\"0.1\""]),
    ("process_resident_memory_bytes", &[]),
    ("process_cpu_seconds_total", &[]),
    ("process_open_fds", &[]),
    ("process_max_fds", &[]),
];

#[test]
fn the_queries_of_dashboards_and_alerts_find_their_series() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("dashboard");
    // As Prometheus is often given it: a port for metrics alone, and histograms of calls for the alerts.
    let [metrics, monitoring] = [MemberSlot::new("port").endpoint(), MemberSlot::new("port").endpoint()];
    let urls = format!("--listen-metrics-urls=http://{metrics},http://{monitoring}");
    let server = slot.start(&ours("etcd"), &["--metrics=extensive", &urls]);
    let etcdctl = programs.etcdctl(&slot.endpoint());
    for number in 0..100 {
        etcdctl.ok(&["put", "key", &number.to_string()]);
    }
    let page = get(&metrics, "/metrics").body;
    let value = |name: &str, labels: &[&str]| {
        let mut lines = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
        let line = lines.find(|line| labels.iter().all(|label| line.contains(label)))?;
        line.rsplit_once(' ')?.1.parse::<f64>().ok()
    };
    for (name, labels) in QUERIED {
        assert!(value(name, labels).is_some(), "{name} {labels:?} finds nothing in\n{page}");
    }
    let counted = |name: &str, labels: &[&str]| value(name, labels).expect("it was found");
    assert!(counted("grpc_server_handled_total", &["grpc_method=\"Put\"", "grpc_code=\"OK\""]) == 100.0);
    assert!(counted("etcd_disk_wal_fsync_duration_seconds_count", &[]) >= 100.0);
    assert!(counted("etcd_disk_backend_commit_duration_seconds_count", &[]) >= 1.0);
    assert!(counted("etcd_network_client_grpc_received_bytes_total", &[]) >= 700.0);
    assert!(counted("etcd_server_proposals_applied_total", &[]) >= 104.0);
    assert_eq!(get(&monitoring, "/readyz").body, "ok\n");
    assert_eq!(get(&monitoring, "/version").status, "404");
    server.stop();
}

#[test]
fn profiles_are_served_if_asked_for_and_only_then() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("profiles");
    let server = slot.start(&ours("etcd"), &[]);
    assert_eq!(get(&slot.endpoint(), "/debug/pprof/").status, "404");
    server.stop();
    let server = slot.start(&ours("etcd"), &["--enable-pprof"]);
    let index = get(&slot.endpoint(), "/debug/pprof/");
    assert!(index.body.contains("goroutine") && index.body.contains("profile"), "{}", index.body);
    let threads = get(&slot.endpoint(), "/debug/pprof/goroutine?debug=1").body;
    assert!(threads.contains("thread wal:\n") && threads.contains("driver::wal_thread::"), "{threads}");
    let profile = get(&slot.endpoint(), "/debug/pprof/profile?seconds=1");
    assert_eq!(profile.status, "200");
    assert_eq!(profile.headers["Content-Disposition"], "attachment; filename=\"profile\"");
    assert!(profile.body.starts_with('\u{1f}'), "it is compressed");
    server.stop();
}

#[test]
fn names_that_are_not_listed_are_refused_as_in_go() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7"]) else { return };
    let answers = [ours("etcd"), programs.path("etcd-3.7")].map(|server| {
        let slot = MemberSlot::new("hosts");
        let server = slot.start(&server, &["--host-whitelist=good,::1", "--cors=*"]);
        let mut answers = Vec::new();
        for host in ["good", "good:1", "bad", "localhost", "127.0.0.1", "[::1]:5", "[::1]", "GOOD", ""] {
            let host_line = format!("Host: {host}");
            let answer = get_over(connect(&slot.endpoint()), "/version", &[&host_line]);
            let headers: Vec<_> = answer.headers.keys().filter(|name| *name != "Date").cloned().collect();
            let sentence = answer.body.lines().nth(1).map(str::to_owned);
            answers.push((host, answer.status, headers, sentence));
        }
        server.stop();
        answers
    });
    let [own, theirs] = answers;
    assert_eq!(own, theirs);
    assert!(own.iter().any(|answer| answer.1 == "421"));
}

#[test]
fn http_has_ports_of_its_own_if_it_is_given_some() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let outcomes = [ours("etcd"), programs.path("etcd-3.7")].map(|server| {
        let (slot, http) = (MemberSlot::new("split"), MemberSlot::new("port").endpoint());
        let server = slot.start(&server, &[&format!("--listen-client-http-urls=http://{http}")]);
        let health = get(&http, "/health").body;
        let mut refused = connect(&slot.endpoint());
        refused.write_all(b"GET /health HTTP/1.0\r\n\r\n").expect("the port is open");
        let mut answer = Vec::new();
        // A reset is a refusal as well.
        let _ = refused.read_to_end(&mut answer);
        let is_http = answer.starts_with(b"HTTP/1");
        let put = |endpoint: &str| {
            let etcdctl = programs.go_etcdctl(endpoint);
            etcdctl.run(&["--dial-timeout=1s", "--command-timeout=2s", "put", "a", "b"]).status.success()
        };
        let outcome = (health, is_http, put(&slot.endpoint()), put(&http));
        server.stop();
        outcome
    });
    let [own, theirs] = outcomes;
    assert_eq!(own, theirs);
    assert_eq!((own.1, own.2, own.3), (false, true, false));
}

#[test]
fn clients_come_over_a_socket_file_too() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for server in [ours("etcd"), programs.path("etcd-3.7")] {
        let slot = MemberSlot::new("socket");
        // As in etcd's own tests: the file is named like a host and lies in the working directory.
        let (name, http) = ("localhost:4001", format!("http://{}", slot.endpoint()));
        let urls = format!("--listen-client-urls=unix://{name},{http}");
        let socket = slot.path().join(name);
        for _ in 0..2 {
            let server = slot.start(&server, &[&urls]);
            let connection = UnixStream::connect(&socket).expect("the socket is there");
            let health = get_over(connection, "/health", &["Host: localhost"]);
            assert_eq!(health.body, "{\"health\":\"true\",\"reason\":\"\"}");
            let endpoint = format!("--endpoints=unix://{}", socket.display());
            assert_eq!(programs.run("etcdctl-3.7", &[&endpoint, "put", "a", "b"]).expect_success(), "OK\n");
            server.stop();
            assert!(!socket.exists(), "the socket goes with the server");
        }
    }
}
