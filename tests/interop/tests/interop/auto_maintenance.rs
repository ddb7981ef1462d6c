//! Clusters that get out of NOSPACE without an operator.

use interop::http::{get, send};
use interop::{Cluster, Programs, metric, ours, wait_until};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const QUOTA: usize = 1 << 20;
const VALUE_BYTES: usize = 48 << 10;

fn post(endpoint: &str, path: &str, body: &impl ToString) -> Value {
    let response = send(endpoint, &format!("POST /v3/{path}"), &[], &body.to_string());
    serde_json::from_str(&response.body).expect("it is JSON")
}

/// Returns false for NOSPACE. `key` is in base64.
fn put(endpoint: &str, key: &str) -> bool {
    let value = "dnZ2".repeat(VALUE_BYTES / 3);
    let response = post(endpoint, "kv/put", &format!(r#"{{"key":"{key}","value":"{value}"}}"#));
    let is_stored = response["header"].is_object();
    assert!(is_stored || response.to_string().contains("database space exceeded"), "{response}");
    is_stored
}

#[test]
fn a_cluster_with_auto_compaction_writes_twenty_times_its_quota_unattended() {
    let Some(_programs) = Programs::find(&["etcd"]) else { return };
    let flags = [
        "--auto-maintenance",
        "--quota-backend-bytes=1048576",
        "--auto-compaction-retention=20ms",
        "--backend-batch-interval=5ms",
        "--unsafe-no-fsync",
    ];
    let mut cluster = Cluster::start("auto-maintenance", &[&*ours("etcd"); 3], &flags);
    let endpoints = [0, 1, 2].map(|index| cluster.endpoint(index));
    let total = |name| endpoints.iter().map(|endpoint| metric(endpoint, name)).sum::<f64>();
    let (began, mut longest) = (Instant::now(), Duration::ZERO);
    assert_eq!(total("oxetcd_maintenance_quota_warning"), 0.0);

    // Live keys fill the quota, so that there is an alarm however slow the machine is.
    let mut keys = 0..;
    wait_until("the quota warning is raised", || {
        assert!(keys.by_ref().take(100).any(|key| !put(&endpoints[0], &format!("a{key:07}"))));
        metric(&endpoints[0], "oxetcd_maintenance_quota_warning") == 1.0
    });
    cluster.server(0).wait_for("database has reached 80% of its quota");
    post(&endpoints[0], "kv/deleterange", &json!({"key": "AA==", "range_end": "AA=="}));

    let puts = (20 * QUOTA).div_ceil(VALUE_BYTES);
    for number in 0..puts {
        let sent = Instant::now();
        wait_until("a put is stored", || put(&endpoints[number % 3], &format!("key{}", number % 4)));
        longest = longest.max(sent.elapsed());
    }
    for endpoint in &endpoints {
        wait_until("the member is healthy", || get(endpoint, "/health").status == "200");
        let all = json!({"key": "AA==", "range_end": "AA==", "count_only": true});
        assert_eq!(post(endpoint, "kv/range", &all)["count"], "4");
    }
    let [defrags, disarms] =
        ["oxetcd_maintenance_defrags_total", "oxetcd_maintenance_disarms_total"].map(total);
    println!(
        "{puts} puts in {:?}, slowest {longest:?}; {defrags} defrags, {disarms} disarms",
        began.elapsed()
    );
    assert!(defrags >= 1.0 && disarms >= 1.0);
}

#[test]
fn a_follower_of_go_etcd_disarms_the_alarm_of_a_removed_member() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5", "etcd-3.6", "etcd-3.7"]) else { return };
    for go in ["etcd-3.5", "etcd-3.6", "etcd-3.7"] {
        let flags = ["--strict-reconfig-check=false", "--heartbeat-interval=30", "--unsafe-no-fsync"];
        let mut cluster = Cluster::with_slots("orphaned-alarm", 2, &flags);
        cluster.begin(&[
            (programs.path(go), &["--election-timeout=500"][..]),
            (ours("etcd"), &["--election-timeout=20000"][..]),
        ]);
        let leader = cluster.endpoint(0);
        let slot = cluster.add_slot("orphaned-alarm");
        let learner = json!({"peerURLs": [cluster.peer_url(slot)], "isLearner": true});
        let id = post(&leader, "cluster/member/add", &learner)["member"]["ID"].clone();
        post(
            &leader,
            "maintenance/alarm",
            &json!({"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": id}),
        );
        assert!(!put(&leader, "key0"));
        post(&leader, "cluster/member/remove", &json!({"ID": id}));
        wait_until("a put is stored", || put(&leader, "key0"));
        assert!(put(&cluster.endpoint(1), "key0"));
    }
}
