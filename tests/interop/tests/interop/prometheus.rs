//! The queries of the Grafana dashboard and of the alert rules, on a real Prometheus that scrapes three members.

use interop::{Cluster, MemberSlot, Programs, Server, initial_cluster_flag, ours};
use serde_json::{Value, json};
use std::process::Command;
use std::time::{Duration, Instant};

const DASHBOARD: &str = include_str!("../../../../packaging/helm/oxetcd/files/dashboard.json");
const ALERTS: &str = include_str!("../../../../packaging/helm/oxetcd/files/alerts.yaml");

/// The only pod of a StatefulSet, and a file server in place of the API server.
fn start_pod(slot: &MemberSlot) -> [Server; 2] {
    // With data, it looks up no sibling.
    slot.start(&ours("etcd"), &[]).stop();
    let (api, [port]) = (slot.path().join("api"), interop::free_ports());
    let sets = api.join("apis/apps/v1/namespaces/test/statefulsets");
    std::fs::create_dir_all(&sets).expect("the scratch directory is writable");
    let set = json!({"kind": "StatefulSet", "metadata": {}, "spec": {"replicas": 1}});
    std::fs::write(sets.join("etcd"), set.to_string()).expect("the scratch directory is writable");
    let authority = interop::Authority::new(&api, "ca");
    let certificate = authority.sign("api", &["127.0.0.1"], 1);
    std::fs::copy(authority.file(), api.join("ca.crt")).expect("the scratch directory is writable");
    for name in ["token", "namespace"] {
        std::fs::write(api.join(name), "test").expect("the scratch directory is writable");
    }
    let mut openssl = Command::new("openssl");
    openssl.current_dir(&api).args(["s_server", "-quiet", "-WWW", "-accept", &format!("127.0.0.1:{port}")]);
    openssl.args(["-cert", &certificate.certificate, "-key", &certificate.key]);
    let flags = [
        "--name=etcd-0",
        "--auto-rejoin",
        "--audit-log=stdout",
        "--stateful-set=etcd",
        "--initial-advertise-peer-urls=http://etcd-0.headless.test:2380",
        &format!("--stateful-set-token-dir={}", api.display()),
    ];
    let mut pod = slot.command(&ours("etcd"), &flags);
    pod.env("KUBERNETES_SERVICE_HOST", "127.0.0.1").env("KUBERNETES_SERVICE_PORT", port.to_string());
    [Server::spawn(openssl, &api), Server::start(pod, slot.path())]
}

/// A member that also listens with mTLS, and a client that stays connected there.
fn start_secure(slot: &MemberSlot) -> [Server; 2] {
    let (authority, [port]) = (interop::Authority::new(slot.path(), "ca"), interop::free_ports());
    let (own, url) = (authority.sign("both", &["127.0.0.1"], 1), format!("https://127.0.0.1:{port}"));
    let flags = [
        &format!("--listen-client-urls=http://{},{url}", slot.endpoint()),
        &format!("--cert-file={}", own.certificate),
        &format!("--key-file={}", own.key),
        &format!("--trusted-ca-file={}", authority.file()),
        "--client-cert-auth",
    ];
    let member = slot.start(&ours("etcd"), &flags);
    let mut watch = Command::new(ours("etcdctl"));
    watch.args(["watch", "k", "--endpoints", &url, "--cacert", &authority.file()]);
    watch.args(["--cert", &own.certificate, "--key", &own.key]);
    let directory = slot.path().join("client");
    std::fs::create_dir(&directory).expect("the scratch directory is writable");
    [Server::spawn(watch, &directory), member]
}

#[test]
fn every_query_of_the_dashboard_and_every_metric_of_the_alerts_has_data() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdctl-3.7", "prometheus"]) else { return };
    let etcd = ours("etcd");
    let slot = MemberSlot::new("prometheus").named("etcd-0");
    let waiting = MemberSlot::new("prometheus-waiting");
    let backup = format!("--backup-url=file://{}", slot.path().join("archive").display());
    let mut cluster = Cluster::with_slots("prometheus", 3, &["--auto-maintenance"]);
    let rules = slot.path().join("rules.yaml");
    std::fs::write(&rules, "{prefixes: {k: {keys: 9}}, clients: {'*': {}}}").unwrap();
    let rules = format!("--rules-file={}", rules.display());
    cluster.begin(&[(&etcd, &[backup.as_str(), &rules][..]); 3]);
    let flags = [
        "--auto-rejoin",
        &initial_cluster_flag(&[&waiting, &slot]),
        &format!("--listen-metrics-urls=http://{}", waiting.endpoint()),
    ];
    let _without_data = Server::spawn(waiting.command(&etcd, &flags), waiting.path());
    let second = MemberSlot::new("prometheus-standby");
    let _standby = second.start(&etcd, &[&backup.replace("--backup-url", "--standby-url")]);

    let pod = MemberSlot::new("prometheus-pod");
    let _pod_and_api = start_pod(&pod);
    let secure = MemberSlot::new("prometheus-tls");
    let _secure_and_client = start_secure(&secure);

    let others = [waiting.endpoint(), second.endpoint(), pod.endpoint(), secure.endpoint()];
    let targets = Vec::from_iter((0..3).map(|index| cluster.endpoint(index)).chain(others));
    let job = json!({"job_name": "etcd", "scrape_interval": "1s", "static_configs": [{"targets": targets}]});
    std::fs::write(slot.path().join("prometheus.yml"), json!({"scrape_configs": [job]}).to_string()).unwrap();
    let mut command = Command::new(programs.path("prometheus"));
    command.current_dir(slot.path()).args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"]);
    command.arg(format!("--web.listen-address={}", slot.endpoint()));
    let mut prometheus = Server::spawn(command, slot.path());
    prometheus.wait_for("Server is ready to receive web requests");

    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let list = |value: &Value| value.as_array().unwrap().clone();
    let targets = list(&dashboard["panels"]).into_iter().flat_map(|panel| list(&panel["targets"]));
    let mut pending: Vec<String> =
        targets.map(|target| target["expr"].as_str().unwrap().to_owned()).collect();
    let variables = list(&dashboard["templating"]["list"]);
    let of_labels = variables.iter().filter_map(|it| it["query"].as_str()?.strip_prefix("label_values("));
    pending.extend(of_labels.map(|query| query.rsplit_once(',').unwrap().0.to_owned()));
    let selectors = ALERTS.split([' ', '(']).filter_map(|word| word.split_once("{job=~"));
    pending.extend(selectors.map(|(metric, _)| format!("{metric}{{job=~\".*etcd.*\"}}")));
    assert!(pending.len() > 35, "{pending:?}");

    let deadline = Instant::now() + Duration::from_secs(90);
    while !pending.is_empty() {
        assert!(Instant::now() < deadline, "no data for {pending:#?}");
        programs.go_etcdctl(&cluster.endpoint(0)).ok(&["put", "k", "v"]);
        pending.retain(|query| {
            let query =
                query.replace("$job", "etcd").replace("$namespace", ".*").replace("$__rate_interval", "1m");
            let mut curl = Command::new("curl");
            curl.args([
                "-s",
                "--data-urlencode",
                &format!("query={query}"),
                &format!("{}/api/v1/query", slot.endpoint()),
            ]);
            let response: Value =
                serde_json::from_str(&programs.run_command(&mut curl).expect_success()).unwrap();
            assert_eq!(response["status"], "success", "{query}: {response}");
            list(&response["data"]["result"]).iter().all(|series| series["value"][1] == "NaN")
        });
    }
}
