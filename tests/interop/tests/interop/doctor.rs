//! `etcdctl doctor` names the cause of staged incidents, its commands fix them, and it finds nothing on healthy clusters.
//!
//! The scenarios mostly wait, so those of one test run concurrently, on oxetcd and on Go etcd.

mod latent;
mod reports;

use crate::clusters::id_of;
use interop::{
    Action, Authority, Chunk, Cluster, MemberSlot, Programs, Relay, Scratch, Server, free_ports, ours,
    wait_until_within,
};
use rustix::process::Signal;
use serde_json::Value;
use std::io::Write;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Condvar, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const SERVERS: [&str; 2] = ["etcd", "etcd-3.7"];
const SECRET: &str = "s3cr3t";
/// For a state that takes a while to come about.
const LIMIT: Duration = Duration::from_secs(120);
/// Findings about the machine, which other tests can make true.
const OF_A_BUSY_MACHINE: [&str; 4] = ["slow-disk", "slow-link", "slow-reads", "slow-requests"];

#[test]
fn failed_members_and_links_are_named() {
    concurrently(&[
        (&SERVERS, lose_members_one_by_one),
        (&SERVERS, add_members_and_mix_up_endpoints),
        (&SERVERS, cut_and_delay_links),
        (&SERVERS, delay_raft_messages),
        (&["etcd", "etcd-3.5", "etcd-3.7"], lose_the_quorum_with_auth),
    ]);
}

#[test]
fn faults_of_storage_certificates_and_backup_are_named() {
    concurrently(&[
        (&["etcd", "etcd-3.5", "etcd-3.7"], fill_the_quota),
        (&SERVERS, let_certificates_expire),
        (&["etcd-3.7"], change_a_value_on_disk),
        (&["etcd"], mix_versions),
        (&["etcd"], lose_a_wal),
        (&["etcd"], break_backup_and_standby),
        (&SERVERS, slow_down_the_disk),
    ]);
}

#[test]
fn healthy_clusters_have_no_finding() {
    concurrently(&[
        (&["etcd", "etcd-3.5", "etcd-3.6", "etcd-3.7"], keep_three_members_busy),
        (&SERVERS, start_five_members),
    ]);
}

fn keep_three_members_busy(stage: &Stage) {
    let mut cluster = stage.cluster("busy", 3, &[]);
    let all = cluster.endpoints();
    stage.doctor(&cluster.endpoint(0), &[]).expect_healthy().expect_passed("hashes");

    // It writes nothing to the Raft log.
    let indexes = || stage.status(&cluster.endpoint(0))["raftIndex"].clone();
    let etcdctl = stage.programs.etcdctl(&all);
    etcdctl.ok(&["put", "k", SECRET]);
    stage.programs.etcdctl(&cluster.endpoint(0)).ok(&["get", "k"]);
    let before = indexes();
    let text = etcdctl.run(&["doctor"]).stdout;
    assert!(text.contains("Passed: quorum, members, alarms, space") && !text.contains(SECRET), "{text}");
    assert_eq!(indexes(), before);

    std::thread::scope(|scope| {
        let examining = scope.spawn(|| stage.doctor(&all, &[]));
        while !examining.is_finished() {
            let put: Value =
                serde_json::from_str(&etcdctl.ok(&["put", "k", "v", "-w=json"])).expect("the output is JSON");
            etcdctl.ok(&["compaction", &put["header"]["revision"].to_string()]);
        }
        examining.join().expect("the examination does not panic").expect_healthy();
    });

    // A restart of the leader: an election, and a member that has forgotten the hash of the last compaction.
    let leader = cluster.leader(stage.programs);
    cluster.kill(leader);
    cluster.run(leader, &stage.etcd, &[]);
    stage.doctor(&all, &[]).expect_healthy().expect_passed("hashes");
}

fn start_five_members(stage: &Stage) {
    let cluster = stage.cluster("five", 5, &[]);
    let endpoints: Vec<_> = (0..5).map(|index| cluster.endpoint(index)).collect();
    let balancer = Relay::balancing(endpoints.into_iter().cycle());
    let report = stage.doctor(&balancer.address(), &[]);
    report.expect_healthy().expect_passed("hashes");
    assert_eq!(report.presences(), ["examined"; 5]);
}

fn lose_members_one_by_one(stage: &Stage) {
    let mut cluster = stage.cluster("loss", 3, &[]);
    let first = cluster.endpoint(0);

    cluster.server(2).signal(Signal::STOP);
    let report = stage.doctor(&first, &[]);
    report.expect(2, &["member-not-responding", "no-failure-tolerance"]).says("m3 accepts connections");

    cluster.kill(2);
    let report = stage.doctor(&first, &[]);
    report
        .expect(2, &["member-down", "no-failure-tolerance"])
        .says("connection refused")
        .says("member replace");
    assert_eq!(report.finding("member-down")["members"], serde_json::json!(["m3"]));

    cluster.kill(1);
    let report = stage.doctor(&first, &[]);
    report
        .expect(3, &["member-down", "member-down", "no-quorum"])
        .says("1 of 3 voters")
        .says("--force-new-cluster");
    assert!(!report.text.contains("member remove"), "that needs a quorum: {}", report.text);

    // Without a quorum, a member that restarts does not serve at all.
    cluster.kill(0);
    cluster.spawn(0, &stage.etcd, &[]);
    let report = stage.doctor(&first, &[]);
    report
        .expect(1, &["endpoint-unreachable"])
        .says("until it has reached a quorum")
        .says("--force-new-cluster");
    assert_eq!(report.json["passed"], serde_json::json!([]));

    cluster.kill(0);
    cluster.run(0, &stage.etcd, &["--force-new-cluster"]);
    stage.doctor(&first, &[]).expect(2, &["force-new-cluster"]);
    cluster.stop(0);
    cluster.run(0, &stage.etcd, &[]);
    stage.doctor(&first, &[]).expect_healthy();
}

fn add_members_and_mix_up_endpoints(stage: &Stage) {
    let mut cluster = stage.cluster("grow", 1, &[]);
    let first = cluster.endpoint(0);
    let other = stage.cluster("other", 1, &[]);
    stage.doctor(&format!("{first},{}", other.endpoint(0)), &[]).expect(3, &["several-clusters"]);

    let [closed] = free_ports();
    cluster.add_slot(&stage.name("grow"));
    let add = ["member", "add", "m2", "--learner", &format!("--peer-urls={}", cluster.peer_url(1))];
    stage.programs.etcdctl(&first).ok(&add);
    let report = stage.doctor(&format!("{first},http://user:{SECRET}@127.0.0.1:{closed}"), &[]);
    report.expect(2, &["endpoint-unreachable", "member-never-started"]).says("as a learner");

    // The learner advertises a URL that cannot be reached: it is not down, and not known to be fine.
    cluster.run(1, &stage.etcd, &[&format!("--advertise-client-urls=http://127.0.0.1:{closed}")]);
    let report = stage.doctor(&first, &[]);
    report.expect(1, &[]).says("not reachable from here");
    assert_eq!(report.presences(), ["examined", "seen_by_peers"]);
    stage.doctor(&cluster.endpoints(), &[]).expect(1, &[]).says("a learner gives no hash");
    stage.doctor(&cluster.endpoints(), &["--allow-unchecked=hashes,links"]).expect_healthy();

    wait_until_within(LIMIT, "the learner is promoted", || {
        stage
            .programs
            .etcdctl(&first)
            .run(&["member", "promote", &id_of(stage.programs, &first, "m2")])
            .code()
            == 0
    });
    stage.doctor(&cluster.endpoints(), &[]).expect(2, &["even-voters"]);

    // Both sides of a partition are forced to go on alone.
    (0..2).for_each(|index| cluster.kill(index));
    for (index, port) in free_ports::<2>().into_iter().enumerate() {
        cluster.run(
            index,
            &stage.etcd,
            &["--force-new-cluster", &format!("--listen-peer-urls=http://127.0.0.1:{port}")],
        );
    }
    stage.doctor(&cluster.endpoints(), &[]).expect(3, &["force-new-cluster", "split-brain"]);
}

/// Three members, each with a relay in front of its peer URL.
fn relayed_cluster(stage: &Stage, name: &str, probe_delay: Duration) -> (Cluster, Vec<Relay>) {
    let mut relays = Vec::new();
    let mut cluster = Cluster::with_slots(&stage.name(name), 3, &[]).map_slots(|slot| {
        let relay = Relay::balancing(std::iter::repeat(slot.peer()));
        PeerFaults { probe_delay, ..PeerFaults::default() }.inject(&relay);
        let url = format!("http://{}", relay.address());
        relays.push(relay);
        slot.advertising_peer_url(&url)
    });
    cluster.begin(&[(&stage.etcd, &[][..]); 3]);
    (cluster, relays)
}

fn delay_raft_messages(stage: &Stage) {
    let (cluster, relays) = relayed_cluster(stage, "delay", Duration::ZERO);
    for relay in &relays {
        PeerFaults { stream_delay: Duration::from_millis(110), ..PeerFaults::default() }.inject(relay);
    }
    let report = stage.doctor(&cluster.endpoint(0), &[]);
    // On a busy machine, a slow disk or link may be named as the cause instead.
    assert!(
        report.code == 2 && report.codes().iter().any(|code| code.starts_with("slow-")),
        "{}",
        report.text
    );

    // Entries no longer pass, while heartbeats and reads do.
    for relay in &relays {
        PeerFaults { blocked: Some(SECRET.to_owned()), ..PeerFaults::default() }.inject(relay);
    }
    wait_until_within(LIMIT, "writes-stuck", || {
        let leader = cluster.endpoint(cluster.leader(stage.programs));
        let put = stage.programs.etcdctl(&leader).run(&["--command-timeout=1s", "put", "k", SECRET]);
        assert_ne!(put.code(), 0);
        stage.doctor(&leader, &[]).codes().contains(&"writes-stuck")
    });
}

fn cut_and_delay_links(stage: &Stage) {
    // Go etcd records a moving average, which begins at an eighth of the delay.
    let probe_delay = Duration::from_millis(850);
    let (cluster, relays) = relayed_cluster(stage, "links", probe_delay);
    let all = cluster.endpoints();
    wait_until_within(LIMIT, "slow-link", || stage.doctor(&all, &[]).codes().contains(&"slow-link"));

    let follower = (cluster.leader(stage.programs) + 1) % 3;
    let sender = format!("x-server-from: {}", id_of(stage.programs, &all, cluster.name(follower)));
    for (index, relay) in relays.iter().enumerate() {
        let text = if index == follower { "" } else { &sender };
        PeerFaults { probe_delay, blocked: Some(text.to_owned()), ..PeerFaults::default() }.inject(relay);
        relay.close_connections(|head| head.to_lowercase().contains(text));
    }
    let report = stage.doctor(&all, &[]);
    report.expect(3, &["link-down", "member-cut-off", "no-failure-tolerance"]);
    assert_eq!(report.finding("member-cut-off")["members"][0], cluster.name(follower));
}

fn lose_the_quorum_with_auth(stage: &Stage) {
    let mut cluster = stage.cluster("auth", 3, &["--bcrypt-cost=4"]);
    let (first, root, user) = (cluster.endpoint(0), format!("root:{SECRET}"), format!("user:{SECRET}"));
    for command in
        [&["user", "add", &root][..], &["user", "add", &user], &["user", "grant-role", "root", "root"]]
    {
        stage.programs.etcdctl(&first).ok(command);
    }
    stage.programs.etcdctl(&first).ok(&["auth", "enable"]);
    stage.doctor(&first, &["--user", &root]).expect_healthy().expect_passed("hashes");
    stage.doctor(&first, &["--user", &user]).expect(1, &[]).says("a hash needs the root role");
    let report = stage.doctor(&cluster.endpoints(), &[]);
    report.expect(1, &[]).says("--user").says("a hash needs a login");
    assert_eq!(report.json["passed"], serde_json::json!(["alarms"]));

    cluster.kill(1);
    cluster.kill(2);
    let report = stage.doctor(&first, &["--user", &root]);
    assert!(report.code == 3 && report.codes().contains(&"no-quorum"), "{}", report.text);
    report.says("a login needs a quorum");
}

fn fill_the_quota(stage: &Stage) {
    let mut cluster = stage.cluster("quota", 1, &["--quota-backend-bytes=10000000"]);
    let endpoint = cluster.endpoint(0);
    let put = || {
        stage.programs.etcdctl(&endpoint).run_with_input(&["put", "big"], &SECRET.repeat(65_000)).code() == 0
    };
    // Go etcd counts a write only at its next commit, up to 100 ms later.
    let fill = |values: u64| {
        (0..values).for_each(|_| assert!(put()));
        wait_until_within(LIMIT, "the values are committed", || {
            stage.status(&endpoint)["dbSizeInUse"].as_u64() > Some(values * 390_000)
        });
    };

    fill(8);
    stage.doctor(&endpoint, &[]).expect(2, &["no-compaction"]).apply_fix("no-compaction");
    // Go etcd counts pages as free only after further commits.
    wait_until_within(LIMIT, "the space is free", || {
        stage.programs.etcdctl(&endpoint).ok(&["put", "small", "v"]);
        stage.status(&endpoint)["dbSizeInUse"].as_u64() < Some(900_000)
    });
    stage.doctor(&endpoint, &[]).expect(2, &["fragmented"]).apply_fix("fragmented");
    stage.doctor(&endpoint, &[]).expect_healthy();

    // Go etcd counts a write only at its next commit, and so overshoots. A restart with a smaller quota is exact.
    fill(10);
    let size = stage.status(&endpoint)["dbSize"].as_u64().expect("the status has a size");
    cluster.stop(0);
    cluster.run(0, &stage.etcd, &[&format!("--quota-backend-bytes={}", size * 10 / 9)]);
    stage.doctor(&endpoint, &[]).expect(2, &["quota-nearly-full"]);
    wait_until_within(LIMIT, "the quota is exceeded", || !put());
    stage.doctor(&endpoint, &[]).expect(3, &["alarm-nospace"]).apply_fix("alarm-nospace");
    assert!(put());
    stage.doctor(&endpoint, &[]).expect_healthy();
}

fn let_certificates_expire(stage: &Stage) {
    let slot = MemberSlot::new(&stage.name("tls")).with_peer_tls();
    let clients = Authority::new(slot.path(), "clients");
    let (user, file) =
        (clients.sign("user", &[], 1), |name: &str| slot.path().join(name).display().to_string());
    let issue = |name: &str, days_left: i64| {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is set");
        let mut params =
            rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).expect("a certificate can be made");
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        let day = Duration::from_secs(24 * 3600);
        params.not_before = rcgen::date_time_ymd(1970, 1, 1) + now - 400 * day;
        params.not_after =
            params.not_before + u32::try_from(400 + days_left).expect("it begins before it ends") * day;
        let key = rcgen::KeyPair::generate().expect("a certificate can be made");
        std::fs::write(
            file(&format!("{name}.pem")),
            params.self_signed(&key).expect("it can be signed").pem(),
        )
        .expect("the file can be written");
        std::fs::write(file(&format!("{name}.key")), key.serialize_pem()).expect("the file can be written");
    };
    issue("client", 300);
    issue("peer", 300);
    let url = format!("https://{}", slot.endpoint());
    let flags = format!(
        "--listen-client-urls={url} --advertise-client-urls={url} --cert-file=client.pem --key-file=client.key \
         --client-cert-auth --trusted-ca-file={ca} --peer-cert-file=peer.pem --peer-key-file=peer.key \
         --peer-client-cert-auth --peer-trusted-ca-file=peer.pem",
        ca = clients.file()
    );
    let _server = slot.start(&stage.etcd, &flags.split(' ').collect::<Vec<_>>());
    let tls = ["--cacert", &file("client.pem"), "--cert", &user.certificate, "--key", &user.key];
    stage.doctor(&slot.endpoint(), &tls).expect_healthy().expect_passed("certificates");
    stage.doctor(&url, &tls[..2]).expect(1, &["endpoint-unreachable"]).says("--cert and --key");

    issue("peer", 10);
    stage
        .doctor(&url, &tls)
        .expect(2, &["certificate-expiring"])
        .says(&format!("peer URL {} expires in 9 days", slot.peer_url()));
    issue("client", -1);
    let report = stage.doctor(&url, &tls);
    assert_eq!(report.code, 3, "{}", report.text);
    report.says(&format!("client URL {url} expired"));
}

/// oxetcd finds such a change by its checksums, so only Go etcd serves it.
fn change_a_value_on_disk(stage: &Stage) {
    let mut cluster = stage.cluster("differ", 3, &[]);
    let (all, first) = (cluster.endpoints(), cluster.endpoint(0));
    stage.programs.etcdctl(&all).ok(&["put", "k", SECRET]);
    stage.programs.etcdctl(&cluster.endpoint(2)).ok(&["get", "k"]);
    cluster.stop(2);
    let path = cluster.data(2).join("member/snap/db");
    let mut bytes = std::fs::read(&path).expect("the file can be read");
    while let Some(at) = bytes.windows(SECRET.len()).position(|it| it == SECRET.as_bytes()) {
        bytes[at] = b'S';
    }
    std::fs::write(&path, bytes).expect("the file can be written");
    cluster.run(2, &stage.etcd, &[]);
    let id = id_of(stage.programs, &all, "m3");
    let report = stage.doctor(&first, &[]);
    report.expect(3, &["data-differs"]).says("m1, m2 against m3").says(&format!("member replace {id}"));

    let body = format!(
        r#"{{"action":"ACTIVATE","alarm":"CORRUPT","memberID":"{}"}}"#,
        u64::from_str_radix(&id, 16).expect("the ID is hex")
    );
    let mut connection = TcpStream::connect(&first).expect("loopback works");
    write!(connection, "POST /v3/maintenance/alarm HTTP/1.0\r\nContent-Length: {}\r\n\r\n{body}", body.len())
        .expect("the member reads the request");
    wait_until_within(LIMIT, "the alarm is raised", || stage.status(&first)["errors"].is_array());
    stage.doctor(&first, &[]).expect(3, &["alarm-corrupt", "data-differs"]).says("CORRUPT alarm of m3");
}

/// The member stays in the state `recovering`, because the quorum that it needs includes one that is down.
fn lose_a_wal(stage: &Stage) {
    let mut cluster = stage.cluster("wal", 3, &[]);
    let (leader, [port]) = (cluster.leader(stage.programs), free_ports());
    let (emptied, stopped) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.kill(stopped);
    cluster.kill(emptied);
    std::fs::remove_dir_all(cluster.data(emptied)).expect("the directory can be removed");
    cluster.spawn_with_flags(
        emptied,
        &stage.etcd,
        &[&format!("--listen-metrics-urls=http://127.0.0.1:{port}")],
    );
    cluster.server(emptied).wait_for("waiting to recover the lost Raft log");
    // Its client URL does not respond yet, so the state comes from a peer, or from its metrics URL.
    for endpoints in [cluster.endpoint(leader), format!("{},127.0.0.1:{port}", cluster.endpoint(leader))] {
        let report = stage.doctor(&endpoints, &[]);
        report.expect(3, &["member-down", "member-recovering", "no-quorum"]).says("1 of 3 voters");
    }
}

fn mix_versions(stage: &Stage) {
    let [old, new] = ["etcd-3.6", "etcd-3.7"].map(|name| stage.programs.path(name));
    let mut cluster = Cluster::start(&stage.name("versions"), &[&stage.etcd, &old, &new], &[]);
    let report = stage.doctor(&cluster.endpoint(0), &[]);
    assert_eq!(
        report.expect(2, &["mixed-versions"]).finding("mixed-versions")["members"],
        serde_json::json!(["m2"])
    );
    cluster.stop(1);
    cluster.run(1, &new, &[]);
    stage.doctor(&cluster.endpoint(0), &[]).expect_healthy();
}

fn break_backup_and_standby(stage: &Stage) {
    let scratch = Scratch::new(&stage.name("archive"));
    let (archive, [primary, standby]) =
        (scratch.path().join("a"), ["primary", "standby"].map(|it| MemberSlot::new(&stage.name(it))));
    let url = format!("file://{}", archive.display());
    let _standby = standby.start(&stage.etcd, &["--standby-url", &url]);
    stage
        .doctor(&standby.endpoint(), &[])
        .expect(2, &["standby-bootstrapping"])
        .apply_fix("standby-bootstrapping");

    let _primary = primary.start(&stage.etcd, &["--backup-url", &url, "--backup-max-lag=1s"]);
    wait_until_within(LIMIT, "the standby is ready", || {
        interop::http::get(&standby.endpoint(), "/readyz").status == "200"
    });
    stage.doctor(&standby.endpoint(), &[]).expect_healthy().expect_passed("standby");
    stage.doctor(&primary.endpoint(), &[]).expect_healthy().expect_passed("backup");

    wait_until_within(LIMIT, "the archive is broken", || {
        // The member may make the directory again between the two steps.
        let _ = std::fs::remove_dir_all(&archive);
        std::fs::write(&archive, "").is_ok()
    });
    stage.programs.etcdctl(&primary.endpoint()).ok(&["put", "k", "v"]);
    wait_until_within(LIMIT, "a finding about the backup", || {
        stage.doctor(&primary.endpoint(), &[]).codes().iter().any(|code| code.starts_with("backup-"))
    });
    wait_until_within(LIMIT, "standby-stalled", || {
        stage.doctor(&standby.endpoint(), &[]).codes().contains(&"standby-stalled")
    });
}

fn slow_down_the_disk(stage: &Stage) {
    if !Command::new("strace").args(["-o/dev/null", "true"]).status().is_ok_and(|status| status.success()) {
        return interop::skip("strace is needed");
    }
    let slot = MemberSlot::new(&stage.name("disk"));
    let etcd = slot.command(&stage.etcd, &[]);
    // With -D the server, and not the tracer, is the child that the test kills.
    let mut command = Command::new("strace");
    command.args([
        "-D",
        "-f",
        "--seccomp-bpf",
        "-o/dev/null",
        "-etrace=fdatasync",
        "-einject=fdatasync:delay_exit=70000",
    ]);
    command.arg(etcd.get_program()).args(etcd.get_args());
    let _server = Server::start(command, slot.path());
    for _ in 0..20 {
        stage.programs.etcdctl(&slot.endpoint()).ok(&["put", "k", "v"]);
    }
    let report = stage.doctor(&slot.endpoint(), &[]);
    assert_eq!((report.code, report.codes()), (2, vec!["slow-disk"]), "{}", report.text);
}

/// A scenario, with the servers that it runs on.
type Scenario<'a> = (&'a [&'static str], fn(&Stage));

fn concurrently(scenarios: &[Scenario]) {
    let needed = ["etcd", "etcdctl", "etcd-3.5", "etcd-3.6", "etcd-3.7", "etcdctl-3.7"];
    let Some(programs) = Programs::find(&needed) else { return };
    std::thread::scope(|scope| {
        for (servers, scenario) in scenarios {
            for server in *servers {
                let stage = Stage { programs: &programs, server, etcd: programs.path(server) };
                let thread = std::thread::Builder::new().name(format!("doctor on {server}"));
                thread
                    .spawn_scoped(scope, move || {
                        let _permit = ScenarioPermit::take();
                        scenario(&stage);
                    })
                    .expect("a thread can be started");
            }
        }
    });
}

/// The right to run a scenario. With all at once, `doctor` would get 3% of a CPU.
struct ScenarioPermit;

static FREE_PERMITS: Mutex<usize> = Mutex::new(10);
static PERMIT_RETURNED: Condvar = Condvar::new();

impl ScenarioPermit {
    fn take() -> Self {
        let free = FREE_PERMITS.lock().expect("nothing panics under the lock");
        *PERMIT_RETURNED.wait_while(free, |free| *free == 0).expect("nothing panics under the lock") -= 1;
        Self
    }
}

impl Drop for ScenarioPermit {
    fn drop(&mut self) {
        *FREE_PERMITS.lock().expect("nothing panics under the lock") += 1;
        PERMIT_RETURNED.notify_one();
    }
}

struct Stage<'a> {
    programs: &'a Programs,
    server: &'static str,
    etcd: PathBuf,
}

impl Stage<'_> {
    fn name(&self, name: &str) -> String {
        format!("doctor-{name}-{}", self.server)
    }

    fn cluster(&self, name: &str, members: usize, flags: &[&'static str]) -> Cluster {
        Cluster::start(&self.name(name), &vec![&*self.etcd; members], flags)
    }

    fn status(&self, endpoint: &str) -> Value {
        let json = self.programs.etcdctl(endpoint).ok(&["endpoint", "status", "-w=json"]);
        serde_json::from_str::<Value>(&json).expect("the output is JSON")[0]["Status"].take()
    }

    /// Gives it more time if it asks for that, as an operator would.
    fn doctor(&self, endpoints: &str, flags: &[&str]) -> Report {
        let report = self.doctor_once(endpoints, flags);
        let needs_time = |gap: &&str| {
            // Idle links change no finding, and so matter only for the verdict `healthy`.
            ["too short", "in time", "longer --timeout", "or raise --timeout", "round trips yet"]
                .iter()
                .any(|text| gap.contains(text))
                && (report.code == 1 || !gap.contains("idle links"))
        };
        if report.strings("not_checked", "reason").iter().any(needs_time) {
            eprintln!("doctor is repeated with more time: {}", report.json["not_checked"]);
            return self.doctor_once(endpoints, &[flags, &["--timeout=40s"]].concat());
        }
        report
    }

    fn doctor_once(&self, endpoints: &str, flags: &[&str]) -> Report {
        let outcome = self.programs.etcdctl(endpoints).run(&[&["doctor", "-w=json"], flags].concat());
        assert!(!outcome.stdout.contains(SECRET) && outcome.stderr.is_empty(), "{outcome:?}");
        let json = serde_json::from_str(&outcome.stdout).unwrap_or_else(|_| panic!("{outcome:?}"));
        Report { json, code: outcome.code(), text: outcome.stdout }
    }
}

struct Report {
    json: Value,
    text: String,
    code: i32,
}

impl Report {
    fn strings(&self, list: &str, field: &str) -> Vec<&str> {
        self.json[list]
            .as_array()
            .expect("the report has this shape")
            .iter()
            .map(|item| item[field].as_str().expect("the report has this shape"))
            .collect()
    }

    fn codes(&self) -> Vec<&str> {
        self.strings("findings", "code")
    }

    fn presences(&self) -> Vec<&str> {
        self.strings("members", "presence")
    }

    fn finding(&self, code: &str) -> &Value {
        &self.json["findings"][self.codes().iter().position(|it| *it == code).expect(&self.text)]
    }

    /// It has exactly these findings, given in alphabetical order, and this exit code.
    #[track_caller]
    fn expect(&self, code: i32, findings: &[&str]) -> &Self {
        let (of_machine, mut found): (Vec<_>, Vec<_>) =
            self.codes().into_iter().partition(|it| OF_A_BUSY_MACHINE.contains(it));
        found.sort_unstable();
        let is_doubtful =
            self.strings("not_checked", "reason").iter().any(|it| it.contains("too few to judge"));
        let code = if is_doubtful { code.max(1) } else { code };
        let code = if of_machine.is_empty() { code } else { code.max(2) };
        assert_eq!((self.code, &*found), (code, findings), "{}", self.text);
        self
    }

    #[track_caller]
    fn expect_healthy(&self) -> &Self {
        self.expect(0, &[])
    }

    #[track_caller]
    fn expect_passed(&self, check: &str) -> &Self {
        assert!(
            self.json["passed"].as_array().expect("the report has this shape").contains(&check.into()),
            "{check}: {}",
            self.text
        );
        self
    }

    #[track_caller]
    fn says(&self, text: &str) -> &Self {
        assert!(self.text.contains(text), "{text}: {}", self.text);
        self
    }

    /// Runs the commands of a finding in a shell, as an operator would.
    fn apply_fix(&self, code: &str) {
        let steps = self.finding(code)["fix"].as_array().expect("the report has this shape");
        let commands: Vec<_> = steps
            .iter()
            .flat_map(|step| step["commands"].as_array().expect("the report has this shape"))
            .collect();
        assert!(!commands.is_empty(), "{}", self.text);
        let directory = Scratch::new("doctor-fix");
        for command in commands {
            let output = Command::new("/bin/sh")
                .current_dir(directory.path())
                .env("PATH", ours(""))
                .args(["-c", command.as_str().expect("the report has this shape")])
                .output()
                .expect("the shell starts");
            assert!(output.status.success(), "{command}: {output:?}");
        }
    }
}

/// What a relay does to the HTTP requests between members.
#[derive(Default)]
struct PeerFaults {
    /// Delays the requests that measure the round trip between members.
    probe_delay: Duration,
    /// Delays what a member streams to its peers.
    stream_delay: Duration,
    /// Connections are closed if a request has this text, in lower case. A response stalls at it.
    blocked: Option<String>,
}

impl PeerFaults {
    fn inject(self, relay: &Relay) {
        relay.set_filter(move |chunk| self.action(chunk));
    }

    fn action(&self, chunk: &Chunk<'_>) -> Action {
        let is_blocked = |text: &str| self.blocked.as_ref().is_some_and(|blocked| text.contains(blocked));
        match chunk.is_request {
            true if is_blocked(&chunk.text.to_lowercase()) => Action::Close,
            true if chunk.text.contains("/raft/probing") => Action::Delay(self.probe_delay),
            false if is_blocked(chunk.text) => Action::Discard,
            false if chunk.head.contains("/raft/stream") => Action::Delay(self.stream_delay),
            _ => Action::Forward,
        }
    }
}
