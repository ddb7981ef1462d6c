//! Members that find their backend corrupt, stop serving it, and repair it.

mod by_hand;

use crate::clusters::check_hashes;
use interop::http::get;
use interop::{Cluster, MemberSlot, Programs, contents, metric, ours};
use rustix::process::Signal;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

const VALUE: &str = "a-value-that-rots";
const QUICK: [&str; 2] = ["--election-timeout=500", "--heartbeat-interval=50"];

/// Flips a bit in every copy of the value, which leaves the tree valid.
fn rot(data: &Path) {
    let path = data.join("member/snap/db");
    let (bytes, file) =
        (std::fs::read(&path).expect("it exists"), std::fs::File::options().write(true).open(&path));
    let (file, used) = (file.expect("it is writable"), &bytes[..bytes.len().min(2 << 20)]);
    let copies = used.windows(VALUE.len()).enumerate().filter(|(_, window)| *window == VALUE.as_bytes());
    let offsets: Vec<u64> = copies.map(|(offset, _)| offset as u64).collect();
    assert!(!offsets.is_empty(), "the value is in the file");
    offsets.into_iter().for_each(|offset| file.write_all_at(b"c", offset).expect("it is writable"));
}

fn value_at(programs: &Programs, endpoint: &str) -> String {
    programs
        .go_etcdctl(endpoint)
        .ok(&["get", "rots", "--print-value-only", "--command-timeout=20s"])
        .trim()
        .to_owned()
}

/// Whether `etcdctl snapshot save` succeeds; it also flushes the backend.
fn save(programs: &Programs, endpoint: &str, file: &Path) -> bool {
    programs.go_etcdctl(endpoint).run(&["snapshot", "save", &file.to_string_lossy()]).code() == 0
}

#[test]
fn a_corrupt_leader_gives_no_backup_hands_over_and_heals() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let own = ours("etcd");
    let mut cluster = Cluster::start("rotten-leader", &[&own, &own, &own], &[]);
    let leader = cluster.leader(&programs);
    let (endpoint, data) = (cluster.endpoint(leader), cluster.data(leader));
    programs.go_etcdctl(&endpoint).ok(&["put", "rots", VALUE]);
    assert!(save(&programs, &endpoint, &data.with_extension("good")));
    rot(&data);
    assert!(!save(&programs, &endpoint, &data.with_extension("bad")));
    cluster.server(leader).wait_for("repaired the backend");
    assert_eq!(value_at(&programs, &endpoint), VALUE);
    assert_ne!(cluster.leader(&programs), leader);
    let log = cluster.server(leader).log();
    assert!(log.contains("member/snap/db: page ") && log.contains("\"source\":\"member "), "{log}");
    assert_eq!(metric(&endpoint, "oxetcd_corruption_detected_total"), 1.0);
    assert!(data.join("member/replaced-1/snap/db").exists());
    assert_eq!(programs.go_etcdctl(&endpoint).ok(&["alarm", "list"]), "");
    check_hashes(&programs, &cluster);
}

#[test]
fn a_member_with_an_incomplete_wal_heals_from_go_peers() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcd-3.5", "etcdctl-3.7", "probe"]) else {
        return;
    };
    for (go, catch_up) in [
        ("etcd-3.7", "--snapshot-catchup-entries=5"),
        ("etcd-3.5", "--experimental-snapshot-catchup-entries=5"),
    ] {
        let (own, theirs) = (ours("etcd"), programs.path(go));
        let flags = ["--snapshot-count=20", catch_up, QUICK[0], QUICK[1]];
        let mut cluster = Cluster::start(&format!("rot-beside-{go}"), &[&theirs, &theirs, &own], &flags);
        // The snapshot that it then needs leaves a gap in its WAL.
        cluster.stop(2);
        programs.probe(&["fill", "--endpoint", &cluster.endpoint(0), "--ops=250"]);
        cluster.run(2, &own, &[]);
        let endpoint = cluster.endpoint(2);
        assert_eq!(value_at(&programs, &endpoint), "");
        programs.go_etcdctl(&endpoint).ok(&["put", "rots", VALUE]);
        assert!(save(&programs, &endpoint, &cluster.data(2).with_extension("good")));

        (0..2).for_each(|peer| cluster.server(peer).signal(Signal::STOP));
        rot(&cluster.data(2));
        assert!(!save(&programs, &endpoint, &cluster.data(2).with_extension("bad")));
        cluster.server(2).wait_for("detected backend corruption");
        assert_eq!(
            ["/readyz", "/health", "/livez"].map(|path| get(&endpoint, path).status),
            ["503", "503", "200"]
        );
        assert_ne!(
            programs
                .go_etcdctl(&endpoint)
                .run(&["get", "rots", "--consistency=s", "--command-timeout=200ms"])
                .code(),
            0
        );
        // The repair also has to work from a cold start.
        cluster.stop(2);
        (0..2).for_each(|peer| cluster.server(peer).signal(Signal::CONT));
        cluster.run(2, &own, &[]);
        assert!(cluster.server(2).log().contains("\"source\":\"member "));
        assert_eq!(value_at(&programs, &endpoint), VALUE);

        cluster.stop(2);
        cluster.run(2, &theirs, &[]);
        check_hashes(&programs, &cluster);
    }
}

#[test]
fn a_sole_member_heals_from_its_wal_unless_it_was_restored() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", "etcdutl-3.7", "probe"]) else { return };
    let (own, slot) = (ours("etcd"), MemberSlot::new("rotten-alone"));
    let (endpoint, data, backup) = (slot.endpoint(), slot.data(), slot.data().with_extension("good"));
    let mut server = slot.start(&own, &["--snapshot-count=50", "--network-threads=1"]);
    programs.probe(&["fill", "--endpoint", &endpoint, "--ops=300", "--compact"]);
    let put = programs.go_etcdctl(&endpoint).ok(&["put", "rots", VALUE, "-w=fields"]);
    let revision =
        put.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).expect("it has a header");
    let before = programs.probe(&["dump", "--endpoint", &endpoint]);
    assert!(save(&programs, &endpoint, &backup));
    rot(&data);
    // A watcher that reads the history finds it, and its thread serves watches again after the repair.
    let mut watch = std::process::Command::new("timeout");
    watch.arg("60").arg(programs.path("etcdctl-3.7")).args([
        "--endpoints",
        &endpoint,
        "watch",
        "rots",
        "--rev",
        revision,
    ]);
    watch.args(["--", "false"]);
    let mut seen = || String::from_utf8_lossy(&watch.output().expect("it runs").stdout).into_owned();
    let event = format!("PUT\nrots\n{VALUE}\n");
    assert!([String::new(), event.clone()].contains(&seen()));
    server.wait_for("repaired the backend");
    assert_eq!(value_at(&programs, &endpoint), VALUE);
    assert_eq!(seen(), event);
    assert_eq!(programs.probe(&["dump", "--endpoint", &endpoint]), before);
    server.stop();

    // The WAL of a restored member begins at entry 1 too, but lacks the data.
    std::fs::remove_dir_all(&data).expect("it exists");
    let restore = ["snapshot", "restore", &backup.to_string_lossy(), "--data-dir", &data.to_string_lossy()];
    programs.run("etcdutl-3.7", &restore).expect_success();
    slot.start(&own, &[]).stop();
    rot(&data);
    let files = contents(&data);
    let output = slot.command(&own, &[]).output().expect("it runs");
    assert!(!output.status.success());
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("restore a backup with etcdutl snapshot restore")
    );
    assert!(contents(&data) == files, "the directory is unchanged");
}
