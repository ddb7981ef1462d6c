//! The index file, the Raft log for absent members, and snapshots between oxetcd members, with real processes and Go etcd.

use crate::peer_bytes::noise;
use interop::{Cluster, Programs, metric_sum, ours, wait_until_within};
use std::os::unix::fs::FileExt;
use std::time::Duration;

const PROGRAMS: [&str; 3] = ["etcd", "etcdctl", "etcd-3.7"];
const MB: usize = 1_000_000;
const LIMIT: Duration = Duration::from_secs(90);

fn fill(programs: &Programs, endpoint: &str, megabytes: u64) {
    for number in 0..megabytes {
        programs
            .etcdctl(endpoint)
            .run_with_input(&["put", &format!("large-{number:03}")], &noise(number, MB))
            .expect_success();
    }
}

/// Without the endpoint.
fn hash(programs: &Programs, endpoint: &str) -> String {
    programs.etcdctl(endpoint).ok(&["--command-timeout=5m", "get", "none"]);
    programs.etcdctl(endpoint).ok(&["--command-timeout=5m", "endpoint", "hashkv"]).replace(endpoint, "")
}

/// The number in the last field `name` of a server log.
fn logged(log: &str, name: &str) -> usize {
    let (_, rest) = log.rsplit_once(&format!("\"{name}\":")).unwrap_or_else(|| panic!("no {name} in {log}"));
    rest.split([',', '}']).next().and_then(|number| number.parse().ok()).expect("a number")
}

fn wait_for_index(cluster: &Cluster, member: usize) {
    let index = cluster.data(member).join("member/db.index");
    wait_until_within(LIMIT, "the index file has the last key", || {
        std::fs::read(&index).is_ok_and(|bytes| bytes.windows(9).any(|key| key == b"large-060"))
    });
}

#[test]
fn a_restart_uses_the_index_file_unless_go_etcd_has_written_the_database() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let mut cluster = Cluster::start("index-file", &[&ours("etcd")], &[]);
    let endpoint = cluster.endpoint(0);
    fill(&programs, &endpoint, 70);
    wait_for_index(&cluster, 0);
    let before = hash(&programs, &endpoint);
    cluster.kill(0);
    cluster.run(0, &ours("etcd"), &[]);
    assert!(logged(&cluster.server(0).log(), "skipped-bytes") > 60 * MB);
    assert_eq!(hash(&programs, &endpoint), before);

    cluster.stop(0);
    cluster.run(0, &programs.path("etcd-3.7"), &[]);
    assert_eq!(hash(&programs, &endpoint), before);
    let etcdctl = programs.etcdctl(&endpoint);
    etcdctl.ok(&["del", "large-007"]);
    etcdctl.ok(&["compact", "--physical", "72"]);
    etcdctl.ok(&["put", "by", "go"]);
    let after = hash(&programs, &endpoint);
    cluster.stop(0);
    cluster.run(0, &ours("etcd"), &[]);
    cluster.server(0).wait_for("the index file does not fit");
    assert_eq!(hash(&programs, &endpoint), after);

    cluster.stop(0);
    cluster.run(0, &ours("etcd"), &["--index-file=false"]);
    assert!(!cluster.data(0).join("member/db.index").exists());
}

#[test]
fn corruption_that_the_restart_has_skipped_is_repaired_when_it_is_read() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let mut cluster = Cluster::start("index-rot", &[&*ours("etcd"); 3], &[]);
    fill(&programs, &cluster.endpoint(0), 70);
    wait_for_index(&cluster, 2);
    cluster.stop(2);
    let (path, value) = (cluster.data(2).join("member/snap/db"), noise(30, MB));
    let (bytes, file) =
        (std::fs::read(&path).unwrap(), std::fs::File::options().write(true).open(&path).unwrap());
    // Free pages may have copies of the value.
    for (at, _) in bytes
        .windows(32)
        .enumerate()
        .filter(|(_, it)| it[0] == value.as_bytes()[0] && *it == &value.as_bytes()[..32])
    {
        file.write_all_at(b"rot", at as u64).unwrap();
    }
    cluster.run(2, &ours("etcd"), &[]);
    cluster.server(2).wait_for("opened the backend from its index file");
    wait_until_within(LIMIT, "the member has the value", || {
        let read = programs.etcdctl(&cluster.endpoint(2)).run(&["get", "large-030", "--print-value-only"]);
        assert!(!read.status.success() || read.stdout.trim_end() == value, "a wrong value");
        read.status.success()
    });
    assert!(cluster.data(2).join("member/replaced-1/snap/db").exists());
}

#[test]
fn a_go_follower_that_was_away_catches_up_from_the_log() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let (own, go) = (ours("etcd"), programs.path("etcd-3.7"));
    let mut cluster =
        Cluster::with_slots("kept-log", 3, &["--snapshot-count=10", "--snapshot-catchup-entries=5"]);
    let keeps = ["--catch-up-max-bytes=100000000"];
    cluster.begin(&[(&own, &keeps[..]), (&own, &keeps), (&go, &[])]);
    fill(&programs, &cluster.endpoint(0), 45);
    hash(&programs, &cluster.endpoint(2));
    cluster.stop(2);
    for number in 0..60 {
        wait_until_within(LIMIT, "a put succeeds", || {
            programs.etcdctl(&cluster.endpoint(0)).run(&["put", &number.to_string(), "v"]).status.success()
        });
    }
    let leader = cluster.leader(&programs);
    cluster.server(leader).wait_for("keeping the Raft log for a lagging member");
    cluster.run(2, &go, &[]);
    assert_eq!(hash(&programs, &cluster.endpoint(2)), hash(&programs, &cluster.endpoint(leader)));
    assert!(metric_sum(&cluster.endpoint(2), "etcd_network_peer_received_bytes_total") < MB as f64);
    cluster.server(leader).wait_for("it has caught up");
}

#[test]
fn a_snapshot_resumes_after_its_receiver_was_killed_and_go_etcd_opens_it() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let mut cluster =
        Cluster::with_slots("resume", 1, &["--snapshot-count=5", "--snapshot-catchup-entries=1"]);
    cluster.begin(&[(ours("etcd"), &["--snapshot-bytes-per-second=8000000"][..])]);
    let (leader, learner) = (cluster.endpoint(0), cluster.add_slot("resume"));
    fill(&programs, &leader, 40);
    let urls = format!("--peer-urls={}", cluster.peer_url(learner));
    programs.etcdctl(&leader).ok(&["member", "add", "m2", "--learner", &urls]);
    cluster.spawn_with_flags(learner, &ours("etcd"), &[]);
    let digests = cluster.data(learner).join("member/snap/db.tmp.partial.chunks");
    let chunks = || std::fs::read(&digests).unwrap_or_default().chunks(8).filter(|it| *it != [0; 8]).count();
    wait_until_within(LIMIT, "the transfer is in progress", || chunks() > 15);
    cluster.kill(learner);
    programs.etcdctl(&leader).ok(&["put", "meanwhile", "v"]);

    cluster.run(learner, &ours("etcd"), &[]);
    cluster.server(0).wait_for("resumed-bytes");
    let log = cluster.server(0).log();
    assert!(logged(&log, "resumed-bytes") > 10 * MB && logged(&log, "sent-bytes") < 27 * MB, "{log}");
    assert!(!digests.exists());
    cluster.stop(learner);
    cluster.run(learner, &programs.path("etcd-3.7"), &[]);
    let get = ["get", "--prefix", "", "--consistency=s"];
    let [copy, original] = [cluster.endpoint(learner), leader].map(|it| programs.etcdctl(&it).ok(&get));
    assert!(copy == original && copy.len() > 40 * MB);
}

#[test]
fn a_repair_whose_transfer_is_slow_causes_no_election() {
    let Some(programs) = Programs::find(&PROGRAMS) else { return };
    let flags = ["--snapshot-bytes-per-second=1500000"];
    let mut cluster = Cluster::start("slow-repair", &[&*ours("etcd"); 3], &flags);
    fill(&programs, &cluster.endpoint(0), 12);
    let leader = cluster.leader(&programs);
    let (endpoint, follower) = (cluster.endpoint(leader), (leader + 1) % 3);
    let term = || logged(&programs.etcdctl(&endpoint).ok(&["get", "none", "-w", "json"]), "raft_term");
    let before = term();
    cluster.stop(follower);
    std::fs::remove_file(cluster.data(follower).join("member/snap/db")).unwrap();
    cluster.run(follower, &ours("etcd"), &[]);
    assert!(cluster.server(follower).log().contains("received and saved database snapshot"));
    assert_eq!(term(), before);
}
