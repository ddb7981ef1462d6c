//! The v2 store in clusters: migration from and to Go etcd 3.5, members without a v2 store, backups.

use interop::{Cluster, MemberSlot, Programs, eventually, ours};
use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// `X-Etcd-Index` and the body of a successful response, or else all that was received.
fn send(endpoint: &str, method: &str, key: &str) -> Result<(u64, Value), String> {
    let mut text = String::new();
    let sent = TcpStream::connect(endpoint).and_then(|mut stream| {
        stream.set_read_timeout(Some(Duration::from_secs(10)))?;
        let request =
            format!("{method} /v2/keys/{key} HTTP/1.0\r\nHost: {endpoint}\r\nContent-Length: 0\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        stream.read_to_string(&mut text)
    });
    let parsed = sent.ok().and_then(|_| {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let index =
            head.to_lowercase().lines().find_map(|line| line.strip_prefix("x-etcd-index: ")?.parse().ok())?;
        Some((index, serde_json::from_str::<Value>(body).ok()?.get("node")?.clone()))
    });
    parsed.ok_or(text)
}

/// The keys, once all members have the same ones and the same index.
#[track_caller]
fn agreed(cluster: &Cluster) -> String {
    eventually(|| {
        let read = |index| send(&cluster.endpoint(index), "GET", "?recursive=true&sorted=true&quorum=true");
        let stores = (0..cluster.len()).map(read).collect::<Result<Vec<_>, _>>()?;
        let are_equal = stores.iter().all(|store| *store == stores[0]);
        are_equal.then(|| stores[0].1.to_string()).ok_or_else(|| format!("{stores:?}"))
    })
}

/// Moves the Raft log beyond the 5,000 entries that Go etcd 3.5 keeps for a slow follower.
fn outrun(endpoint: &str) {
    std::thread::scope(|scope| {
        for _ in 0..20 {
            scope.spawn(|| {
                (0..280).for_each(|_| drop(eventually(|| send(endpoint, "PUT", "filler?value=x"))))
            });
        }
    });
}

/// Appends in-order keys through all members until `is_done`; returns those acknowledged.
fn client(endpoints: &str, is_done: &AtomicBool) -> Vec<String> {
    let turns = endpoints.split(',').cycle().take_while(|_| !is_done.load(Ordering::Relaxed));
    let appended = turns.filter_map(|endpoint| {
        std::thread::sleep(Duration::from_millis(20));
        let (index, node) = send(endpoint, "POST", "queue?value=new").ok()?;
        let key = node["key"].as_str()?.to_owned();
        let _ = send(endpoint, "PUT", &format!("{}?value=swapped&prevIndex={index}", &key[1..]));
        Some(key)
    });
    appended.collect()
}

#[test]
fn a_live_cluster_migrates_from_go_and_back() {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5", "etcdctl-3.7"]) else { return };
    let (go, own) = (programs.path("etcd-3.5"), ours("etcd"));
    let held = ["--hold-cluster-version=3.5", "--snapshot-catchup-entries=1", "--snapshot-count=20"];
    let flags = ["--enable-v2", "--snapshot-count=500", "--unsafe-no-fsync", "--strict-reconfig-check=false"];
    let mut cluster = Cluster::start("v2-migration", &[&go, &go, &go], &flags);
    let first = cluster.endpoint(0);
    let (hidden_index, _) = eventually(|| send(&first, "PUT", "dir/_hidden?value=h&ttl=1000"));
    let start_writer = |endpoints: String| {
        IS_DONE.store(false, Ordering::Relaxed);
        std::thread::spawn(move || client(&endpoints, &IS_DONE))
    };
    let writer = start_writer(cluster.endpoints());

    cluster.stop(2);
    outrun(&first);
    cluster.run(2, &own, &held);
    cluster.server(2).wait_for("applied snapshot");
    let member = |words: &[&str]| {
        let etcdctl = programs.go_etcdctl(&first);
        etcdctl.ok(&[&["member"], words].concat())
    };
    let urls = || format!("--peer-urls={}", MemberSlot::new("v2-learner").peer_url());
    let added = member(&["add", "learner", "--learner", &urls()]);
    let id = added.split_whitespace().nth(1).unwrap();
    member(&["update", id, &urls()]);
    send(&cluster.endpoint(2), "PUT", "added?value=1").expect("an unstarted member is no obstacle");
    member(&["remove", id]);
    // The stores are read one after the other, so they can be equal only between writes.
    IS_DONE.store(true, Ordering::Relaxed);
    let mut acknowledged = writer.join().unwrap();
    agreed(&cluster);
    let writer = start_writer(cluster.endpoints());
    for index in [1, 0] {
        cluster.stop(index);
        cluster.run(index, &own, &held);
    }
    let (index, _) = eventually(|| send(&first, "PUT", "brief?value=b&ttl=1"));
    let expiry = format!("brief?wait=true&waitIndex={}", index + 1);
    let expired = send(&first, "GET", &expiry).unwrap().1;

    cluster.stop(2);
    (0..100).for_each(|_| drop(eventually(|| send(&first, "PUT", "filler?value=y"))));
    cluster.run(2, &go, &[]);
    cluster.server(2).wait_for("restored v2 store");
    assert_eq!(send(&cluster.endpoint(2), "GET", &expiry).unwrap().1, expired, "the history travels too");
    for index in [1, 0] {
        cluster.stop(index);
        cluster.run(index, &go, &[]);
    }
    IS_DONE.store(true, Ordering::Relaxed);
    acknowledged.extend(writer.join().unwrap());
    let keys = agreed(&cluster);
    assert!(!acknowledged.is_empty() && acknowledged.iter().all(|key| keys.contains(key)), "{keys}");
    let hidden = send(&cluster.endpoint(2), "GET", "dir/_hidden").unwrap().1;
    assert!(hidden["modifiedIndex"] == hidden_index && hidden["ttl"].as_u64() > Some(0), "{hidden}");
}

#[test]
fn v2_waits_for_capable_members_and_then_starts_with_equal_indexes() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (go, own) = (programs.path("etcd-3.7"), ours("etcd"));
    let mut cluster = Cluster::with_slots("v2-later", 3, &[]);
    cluster.begin(&[(&own, &[][..]), (&own, &[]), (&go, &["--snapshot-count=1"])]);
    // Each restart moves the index, which Go's snapshots forget.
    for index in [0, 1] {
        cluster.stop(index);
        cluster.run(index, &own, &["--enable-v2"]);
    }
    let first = cluster.endpoint(0);
    let ctl = |endpoint: &str, words: &[&str]| programs.go_etcdctl(endpoint).run(words);
    for (method, key) in [("PUT", "k?value=v"), ("GET", "?quorum=true")] {
        let rejection = send(&first, method, key).unwrap_err();
        assert!(rejection.contains("(m3) cannot apply v2 requests"), "{rejection}");
        ctl(&cluster.endpoint(2), &["put", "k", "v"]).expect_success();
    }
    cluster.stop(2);
    cluster.run(2, &own, &["--enable-v2"]);
    let known = cluster.data(0).join("member/v2-peers");
    eventually(|| {
        std::fs::read_to_string(&known).ok().filter(|text| text.matches("oxetcd").count() == 2).ok_or(())
    });
    cluster.stop(2);
    cluster.kill(0);
    cluster.run(0, &own, &["--enable-v2"]);
    eventually(|| send(&first, "POST", "queue?value=first"));
    cluster.run(2, &own, &["--enable-v2"]);
    assert!(agreed(&cluster).contains("first"));
    let downgrade = ctl(&first, &["downgrade", "enable", "3.6"]);
    assert!(downgrade.stderr.contains("does not start with v2 data"), "{downgrade:?}");

    (0..3).for_each(|index| cluster.kill(index));
    cluster.run(1, &own, &["--enable-v2", "--force-new-cluster"]);
    send(&cluster.endpoint(1), "GET", "queue?quorum=true").unwrap();
}

#[test]
fn backups_restore_the_v2_store() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl", "etcd-3.5", "etcdctl-3.5"]) else {
        return;
    };
    let (go, own, slot) = (programs.path("etcd-3.5"), ours("etcd"), MemberSlot::new("v2-backup"));
    let endpoint = slot.endpoint();
    let v3 = |words: &[&str]| programs.etcdctl_named("etcdctl-3.5", &endpoint).ok(words);
    let backup = |tool: &str, name: &str, with_v3: bool| {
        let mut command = std::process::Command::new(programs.path(tool));
        command.env("ETCDCTL_API", "2").args(["backup", &format!("--with-v3={with_v3}"), "--data-dir"]);
        programs.run_command(command.arg(slot.data()).arg("--backup-dir").arg(slot.path().join(name)))
    };
    let server = slot.start(&own, &["--enable-v2", "--hold-cluster-version=3.5", "--snapshot-count=7"]);
    (0..8).for_each(|_| drop(send(&endpoint, "POST", "queue?value=v").unwrap()));
    let queue = || send(&endpoint, "GET", "queue?sorted=true&quorum=true").unwrap().1;
    let expected = queue();
    assert!(backup("etcdutl", "locked", true).stderr.contains("--with-v3=false"));
    backup("etcdutl", "live", false).expect_success();
    v3(&["put", "k", "kept"]);
    // As kubespray does, into a directory that exists and also gets a snapshot.
    let shared = slot.path().join("shared");
    std::fs::create_dir(&shared).unwrap();
    v3(&["snapshot", "save", shared.join("snapshot.db").to_str().unwrap()]);
    let mut command = std::process::Command::new(programs.path("etcdctl"));
    command.env("ETCDCTL_API", "2").args(["backup", "--data-dir"]).arg(slot.data());
    programs.run_command(command.arg("--backup-dir").arg(&shared)).expect_success();
    assert_eq!(std::fs::read_dir(&shared).unwrap().count(), 2);
    assert!(backup("etcdctl", "shared", false).stderr.contains("not empty"));
    server.kill();
    let stopped =
        [("etcdutl", "full", true), ("etcdctl-3.5", "go-full", true), ("etcdctl-3.5", "go-v2", false)];
    for (tool, name, with_v3) in stopped {
        backup(tool, name, with_v3).expect_success();
    }
    for (name, program) in [
        ("live", &own),
        ("live", &go),
        ("shared", &go),
        ("full", &own),
        ("full", &go),
        ("go-full", &own),
        ("go-v2", &own),
    ] {
        std::fs::remove_dir_all(slot.data()).unwrap();
        interop::copy(&slot.path().join(name), &slot.data());
        for force in ["--force-new-cluster", "--force-new-cluster=false"] {
            let server = slot
                .start(program, &["--enable-v2", force, "--heartbeat-interval=10", "--election-timeout=100"]);
            assert_eq!(queue()["nodes"].as_array().map(Vec::len), Some(8), "{name} on {program:?}");
            // Go's tool shifts the indexes of the entries after the snapshot.
            assert!(name.starts_with("go") || queue() == expected, "{name} on {program:?}");
            assert_eq!(v3(&["get", "k"]).contains("kept"), name.ends_with("full"), "{name} on {program:?}");
            server.stop();
        }
    }
}
