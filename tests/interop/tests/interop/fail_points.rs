//! Members that end at every fail point (docs/internals/failpoints.md): nothing that was acknowledged may be missing.

use crate::clusters::{Witness, check_hashes, put_at_last};
use crate::hanging_disk;
use crate::kill::{load_until, verify};
use interop::http::get;
use interop::{Cluster, MemberSlot, Programs, Server, free_ports, wait_until_within};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Our `etcd`, built with the feature `failpoints`.
const PROGRAM: &str = "etcd-failpoints";

/// What a program ends with at a fail point.
const ENDED: Option<i32> = Some(2);

/// Those that puts lead to.
const UNDER_LOAD: [&str; 12] = [
    "raftBeforeLeaderSend",
    "raftBeforeSave",
    "walBeforeSync",
    "walAfterSync",
    "raftAfterSave",
    "raftBeforeAdvance",
    "beforeApplyOneEntryNormal",
    "beforeWritebackBuf",
    "afterWritebackBuf",
    "beforeCommit",
    "afterCommit",
    "raftBeforeWALSaveSnaphot",
];

const IN_COMPACTIONS: [&str; 6] = [
    "compactAfterCommitScheduledCompact",
    "compactAfterAcquiredBatchTxLock",
    "compactBeforeCommitBatch",
    "compactBeforeSetFinishedCompact",
    "compactAfterCommitBatch",
    "compactAfterSetFinishedCompact",
];

const IN_DEFRAGMENTATIONS: [&str; 2] = ["defragBeforeCopy", "defragBeforeRename"];

/// Those that have a defragmentation fail.
const ERRORS: [&str; 2] = ["defragOpenFileError", "defragdbFail"];

/// Those of a follower that gets a snapshot.
const IN_SNAPSHOTS: [&str; 7] = [
    "raftBeforeSaveSnap",
    "raftAfterSaveSnap",
    "raftBeforeApplySnap",
    "applyBeforeOpenSnapshot",
    "applyAfterOpenSnapshot",
    "raftAfterApplySnap",
    "raftAfterWALRelease",
];

const BETWEEN_MEMBERS: [&str; 3] = ["raftBeforeLeaderSend", "raftBeforeFollowerSend", "raftDropHeartbeat"];

/// Those on a leader's request path, each with the `etcdctl` command that reaches it.
const IN_REQUESTS: [(&str, &str); 6] = [
    ("beforeSendWatchResponse", "--endpoints=LEADER watch k --rev=1"),
    ("beforeRangeStreamChunk", "--endpoints=LEADER get k --stream"),
    ("beforeCheckpointInLeaseRenew", "--endpoints=LEADER lease keep-alive --once LEASE"),
    ("beforeLookupWhenLeaseTimeToLive", "--endpoints=LEADER lease timetolive LEASE"),
    ("beforeServeHTTPLeaseRenew", "--endpoints=FOLLOWER lease keep-alive --once LEASE"),
    ("beforeLookupWhenForwardLeaseTimeToLive", "--endpoints=FOLLOWER lease timetolive LEASE"),
];

/// A request about fail points; the answer must have `status`.
fn tell(address: &str, request: &str, body: &str, status: &str) -> String {
    let mut connection = TcpStream::connect(address).expect("fail points are served");
    let length = body.len();
    write!(connection, "{request} HTTP/1.1\r\nHost: h\r\nContent-Length: {length}\r\n\r\n{body}")
        .expect("the server reads the request");
    let mut answer = String::new();
    connection.read_to_string(&mut answer).expect("the server answers");
    assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{request}: {answer}");
    answer.split_once("\r\n\r\n").map(|(_, body)| body.to_owned()).expect("an answer has a head")
}

fn start(programs: &Programs, slot: &MemberSlot, address: &str) -> Server {
    let mut command = slot.command(&programs.path(PROGRAM), &["--snapshot-count=500"]);
    command.env("GOFAIL_HTTP", address);
    Server::start(command, slot.path())
}

#[test]
fn a_member_that_ends_at_any_point_loses_nothing_acknowledged() {
    let Some(programs) = Programs::find(&[PROGRAM, "etcdctl-3.7", "probe"]) else { return };
    let slot = MemberSlot::new("failpoints");
    let address = format!("127.0.0.1:{}", free_ports::<1>()[0]);
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let mut known = BTreeMap::new();
    let points = UNDER_LOAD.iter().chain(&IN_COMPACTIONS).chain(&IN_DEFRAGMENTATIONS);
    for (round, point) in (1..).zip(points) {
        let mut server = start(&programs, &slot, &address);
        verify(&programs, &slot, &known, round);
        load_until(&programs, &slot, round, &mut known, || {
            tell(&address, &format!("PUT /{point}"), "panic", "204");
            // Each round has put eight keys at least.
            let revision = (8 * round).to_string();
            let trigger = match point {
                point if IN_COMPACTIONS.contains(point) => &["compaction", &revision][..],
                point if IN_DEFRAGMENTATIONS.contains(point) => &["defrag"],
                _ => &[],
            };
            if !trigger.is_empty() {
                // The member may end before it answers.
                etcdctl.run(&[&["--command-timeout=1s"], trigger].concat());
            }
            assert_eq!(server.wait().code(), ENDED, "{point}");
        });
    }
    let server = start(&programs, &slot, &address);
    verify(&programs, &slot, &known, u64::MAX);
    for point in ERRORS {
        tell(&address, &format!("PUT /{point}"), "1*return(\"no space left\")", "204");
        let outcome = etcdctl.run(&["defrag"]);
        assert!(outcome.code() != 0 && outcome.stderr.contains("no space left"), "{point}: {outcome:?}");
        etcdctl.ok(&["defrag"]);
    }
    // None is left out here or below.
    let listed = tell(&address, "GET /", "", "200");
    let listed: BTreeSet<&str> = listed.lines().filter_map(|line| line.split('=').next()).collect();
    let tried =
        [&UNDER_LOAD[..], &IN_COMPACTIONS, &IN_DEFRAGMENTATIONS, &ERRORS, &IN_SNAPSHOTS, &BETWEEN_MEMBERS];
    assert_eq!(listed, tried.concat().into_iter().chain(IN_REQUESTS.map(|(point, _)| point)).collect());
    server.stop();
}

#[test]
fn a_cluster_whose_member_ends_at_any_point_loses_nothing() {
    let Some(programs) = Programs::find(&[PROGRAM, "etcdctl-3.7", "probe", "witness"]) else { return };
    let program = programs.path(PROGRAM);
    let flags = ["--snapshot-count=50", "--snapshot-catchup-entries=5"];
    let mut cluster = Cluster::start("failpoints", &[&program, &program, &program], &flags);
    let witness = Witness::start(&programs, &cluster);
    for point in IN_SNAPSHOTS.iter().chain(&["raftBeforeFollowerSend"]) {
        cluster.kill(2);
        // It may have been the leader, and a put that is forwarded to a leader that has just died times out.
        put_at_last(&programs, &cluster.endpoint(0), point);
        let fill = || drop(programs.probe(&["fill", "--endpoint", &cluster.endpoint(0), "--ops=100"]));
        fill();
        // Whoever has sent a snapshot keeps its log for a while as long as it leads; the other one does not.
        let leader = cluster.leader(&programs);
        let members = programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "list"]);
        let name = format!(", {}, ", cluster.name(1 - leader));
        let other = members.lines().find(|line| line.contains(&name)).and_then(|line| line.split(',').next());
        programs.go_etcdctl(&cluster.endpoint(leader)).ok(&["move-leader", other.expect("it is a member")]);
        fill();
        cluster.spawn(2, &program, &[("GOFAIL_FAILPOINTS", &format!("{point}=panic"))]);
        assert_eq!(cluster.server(2).wait().code(), ENDED, "{point}");
        cluster.run(2, &program, &[]);
    }
    let address = format!("127.0.0.1:{}", free_ports::<1>()[0]);
    cluster.kill(2);
    cluster.run_with_variables(2, &program, &[("GOFAIL_HTTP", &address)]);
    tell(&address, "PUT /failpoints", "raftBeforeLeaderSend=panic;raftDropHeartbeat=return", "204");
    while tell(&address, "GET /raftDropHeartbeat/count", "", "200") == "0" {}
    tell(&address, "DELETE /raftDropHeartbeat", "", "204");
    let members = programs.go_etcdctl(&cluster.endpoint(0)).ok(&["member", "list"]);
    let member = members.lines().find(|line| line.contains(", m3, ")).and_then(|line| line.split(',').next());
    // The leader waits for a member that ends as soon as it leads.
    let leader = cluster.endpoint(cluster.leader(&programs));
    let etcdctl = programs.go_etcdctl(&leader);
    etcdctl.run(&["move-leader", member.expect("it is a member")]);
    assert_eq!(cluster.server(2).wait().code(), ENDED);
    cluster.run(2, &program, &[]);
    println!("fail points: {}", witness.judge());
    check_hashes(&programs, &cluster);
}

#[test]
fn a_local_snapshot_reaches_no_point_of_received_ones() {
    let Some(programs) = Programs::find(&[PROGRAM, "probe"]) else { return };
    let slot = MemberSlot::new("failpoints-local");
    let address = format!("127.0.0.1:{}", free_ports::<1>()[0]);
    let _server = start(&programs, &slot, &address);
    let count = |point: &str| tell(&address, &format!("GET /{point}/count"), "", "200");
    for point in IN_SNAPSHOTS.iter().chain(&["raftBeforeWALSaveSnaphot"]) {
        tell(&address, &format!("PUT /{point}"), "off", "204");
    }
    // The first snapshot is complete when the second one has begun.
    while matches!(&*count("raftBeforeWALSaveSnaphot"), "0" | "1") {
        programs.probe(&["fill", "--endpoint", &slot.endpoint(), "--ops=600"]);
    }
    assert_eq!(IN_SNAPSHOTS.map(count), ["0"; 7]);
}

#[test]
fn a_sleep_on_the_request_path_delays_the_response() {
    let Some(programs) = Programs::find(&[PROGRAM, "etcdctl-3.7"]) else { return };
    let program = programs.path(PROGRAM);
    let mut cluster = Cluster::start("failpoints-requests", &[&program, &program], &[]);
    let addresses = free_ports::<2>().map(|port| format!("127.0.0.1:{port}"));
    for (index, address) in addresses.iter().enumerate() {
        cluster.kill(index);
        cluster.spawn(index, &program, &[("GOFAIL_HTTP", address)]);
    }
    cluster.wait_until_ready(0..2);
    programs.go_etcdctl(&cluster.endpoints()).ok(&["put", "k", "v"]);
    let granted = programs.go_etcdctl(&cluster.endpoints()).ok(&["lease", "grant", "600"]);
    let lease = granted.split(' ').nth(1).expect("the id is the second word");
    let leader = cluster.leader(&programs);
    for (point, line) in IN_REQUESTS {
        tell(&addresses[leader], &format!("PUT /{point}"), "1*sleep(300)", "204");
        let line = line.replace("LEADER", &cluster.endpoint(leader)).replace("LEASE", lease);
        let line = line.replace("FOLLOWER", &cluster.endpoint(1 - leader));
        let began = Instant::now();
        let mut command = Command::new(programs.path("etcdctl-3.7"));
        let mut client =
            command.args(line.split(' ')).stdout(Stdio::piped()).spawn().expect("etcdctl starts");
        let response = client.stdout.take().expect("it is piped").read_exact(&mut [0]);
        client.kill().and_then(|()| client.wait()).expect("etcdctl ends");
        assert!(response.is_ok() && began.elapsed() >= Duration::from_millis(300), "{point}");
        assert_eq!(tell(&addresses[leader], &format!("GET /{point}/count"), "", "200"), "1", "{point}");
    }
}

#[test]
fn a_member_whose_backend_commit_hangs_is_not_live() {
    let Some(programs) = Programs::find(&[PROGRAM, "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("failpoints-livez");
    let address = format!("127.0.0.1:{}", free_ports::<1>()[0]);
    let _server = start(&programs, &slot, &address);
    tell(&address, "PUT /beforeCommit", "sleep(\"1h\")", "204");
    assert_eq!(get(&slot.endpoint(), "/livez").status, "200");
    programs.go_etcdctl(&slot.endpoint()).ok(&["put", "k", "v"]);
    wait_until_within(hanging_disk::LIMIT, "the liveness probe fails", || {
        get(&slot.endpoint(), "/livez").status == "503"
    });
}

#[test]
fn a_sleep_in_the_raft_loop_blocks_only_the_linearizable_reads_of_a_sole_voter() {
    let Some(programs) = Programs::find(&[PROGRAM, "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("failpoints-reads");
    let address = format!("127.0.0.1:{}", free_ports::<1>()[0]);
    let _server = start(&programs, &slot, &address);
    tell(&address, "PUT /raftBeforeSave", "sleep(\"1h\")", "204");
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let run = |words: &[&str]| etcdctl.run(&[&["--command-timeout=500ms"], words].concat());
    while tell(&address, "GET /raftBeforeSave/count", "", "200") == "0" {
        run(&["put", "k", "v"]);
    }
    assert_ne!(run(&["get", "k"]).code(), 0);
    programs.go_etcdctl(&slot.endpoint()).ok(&["get", "k", "--consistency=s"]);
}
