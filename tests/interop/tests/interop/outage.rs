//! One bad day of a three-member cluster, for [`crate::outage_logs`]: each step waits for the log line that it provokes.

use crate::soak::shell;
use interop::http::get;
use interop::{Cluster, Programs, eventually};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Part of every password and value.
pub(crate) const SECRET: &str = "hunter2";
/// A user whose name imitates the end of a log line.
pub(crate) const ODD_USER: &str = "a\"}\n{\\";

const FLAGS: [&str; 7] = [
    "--snapshot-count=10",
    "--snapshot-catchup-entries=5",
    "--quota-backend-bytes=1000000",
    "--bcrypt-cost=4",
    "--watch-progress-notify-interval=1s",
    "--max-learners=2",
    "--feature-gates=SetMemberLocalAddr=true",
];

/// What the members of one run wrote.
pub(crate) struct Record {
    pub(crate) log: String,
    /// All `/metrics` pages.
    pub(crate) metrics: String,
}

/// A process that is killed on drop.
struct Background(Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Story<'a> {
    programs: &'a Programs,
    server: &'a Path,
    cluster: Cluster,
    hosts: [String; 3],
    record: Record,
}

/// Runs the story with `server` on the addresses 10.9.`network`.x of a network namespace.
pub(crate) fn run(programs: &Programs, server: &Path, network: u8) -> Record {
    let hosts = [1, 2, 3].map(|host| format!("10.9.{network}.{host}"));
    hosts.iter().for_each(|host| assert!(shell(&format!("ip addr add {host}/32 dev lo"))));
    let mut cluster =
        Cluster::on_hosts(&format!("outage{network}"), &hosts.each_ref().map(String::as_str), &FLAGS);
    cluster.begin(&[(server, &[][..]); 3]);
    let record = Record { log: String::new(), metrics: String::new() };
    let mut story = Story { programs, server, cluster, hosts, record };
    story.auth();
    story.maintenance();
    story.membership();
    story.slow_disk();
    story.partition();
    story.foreign_cluster();
    story.record
}

impl Story<'_> {
    fn etcdctl(&self, member: usize, words: &str) -> Command {
        self.programs.go_etcdctl(&self.cluster.endpoint(member)).command(&Vec::from_iter(words.split(' ')))
    }

    /// Repeats a command until it succeeds: there may be no leader yet.
    fn ok(&self, member: usize, words: &str) -> String {
        eventually(|| {
            let outcome = self
                .programs
                .run_command_with_input(&mut self.etcdctl(member, words), &format!("{SECRET}\n"));
            if outcome.status.success() { Ok(outcome.stdout) } else { Err(outcome) }
        })
    }

    fn fails(&self, member: usize, words: &str) {
        assert_ne!(self.programs.run_command(&mut self.etcdctl(member, words)).code(), 0, "{words}");
    }

    fn background(&self, member: usize, words: &str) -> Background {
        let child = self.etcdctl(member, words).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Background(child.expect("etcdctl starts"))
    }

    fn id(&self, member: usize) -> String {
        self.ok(member, "endpoint status").split(", ").nth(1).expect("the second column").to_owned()
    }

    /// The leader, then the followers.
    fn roles(&self) -> [usize; 3] {
        (0..3).for_each(|member| drop(self.ok(member, "get k")));
        let leader = self.cluster.leader(self.programs);
        [0, 1, 2].map(|offset| (leader + offset) % 3)
    }

    fn stop(&mut self, member: usize) {
        self.record.metrics += &get(&self.cluster.endpoint(member), "/metrics").body;
        let server = self.cluster.server(member);
        server.signal(Signal::TERM);
        server.wait();
        self.record.log += &server.log();
    }

    fn auth(&self) {
        for words in [
            &format!("user add root:{SECRET}"),
            &format!("user add u:{SECRET}"),
            &format!("user add {ODD_USER} --no-password"),
            "user passwd u --interactive=false",
            "user grant-role root root",
            "user grant-role root root",
            "role add root",
            "role add r",
            "role grant-permission r read a b",
            "user grant-role u r",
            "auth enable",
            &format!("--user=root:{SECRET} auth enable"),
        ] {
            self.ok(0, words);
        }
        self.fails(0, &format!("--user=u:not-{SECRET} get a"));
        self.fails(0, &format!("--user=u:{SECRET} put a {SECRET}"));
        self.fails(0, &format!("--user=root:{SECRET} user add u:{SECRET}"));
        self.ok(0, &format!("--user=root:{SECRET} auth disable"));
        for words in
            ["role revoke-permission r a b", "user revoke-role u r", "role delete r", "user delete u"]
        {
            self.ok(0, words);
        }
    }

    fn maintenance(&mut self) {
        let backup = self.cluster.data(0).with_extension("backup");
        for words in [
            "lease grant 2",
            &format!("put k {SECRET}"),
            "del k",
            "put k v",
            "compaction 4 --physical",
            "defrag",
            "endpoint hashkv",
            &format!("snapshot save {}", backup.display()),
        ] {
            self.ok(0, words);
        }
        self.programs.run_command_with_input(&mut self.etcdctl(0, "put large"), &"v".repeat(1_000_000));
        assert!(self.ok(0, "alarm list").contains("NOSPACE"));
        assert_eq!(get(&self.cluster.endpoint(0), "/health").status, "503");
        self.ok(0, "alarm disarm");
        let [leader, follower, _] = self.roles();
        self.ok(leader, &format!("move-leader {}", self.id(follower)));
    }

    fn membership(&mut self) {
        let [leader, ..] = self.roles();
        let _watcher = self.background(leader, "watch k --rev=4 --progress-notify");
        let url = peer_with_wrong_clock(&self.hosts[0]);
        let added = self.ok(leader, &format!("member add m4 --learner --peer-urls={url}"));
        let id = added.split_whitespace().nth(1).expect("the second word");
        self.fails(leader, &format!("member promote {id}"));
        self.fails(leader, "member remove 1234");
        self.cluster.server(leader).wait_for("prober found high clock drift");
        self.ok(leader, &format!("member update {id} --peer-urls=http://{}:1", self.hosts[0]));
        self.cluster.server(leader).wait_for("prober detected unhealthy status");
        self.ok(leader, &format!("member remove {id}"));
    }

    fn slow_disk(&mut self) {
        let [leader, ..] = self.roles();
        let mut strace = Command::new("strace");
        strace.args(["-f", "-o/dev/null", "-etrace=fdatasync", "-einject=fdatasync:delay_enter=1100000"]);
        strace.arg(format!("-p{}", self.cluster.server(leader).id())).stderr(Stdio::piped());
        let mut strace = Background(strace.spawn().expect("strace starts"));
        let mut said = String::new();
        BufReader::new(strace.0.stderr.as_mut().expect("it is piped"))
            .read_line(&mut said)
            .expect("it is text");
        assert!(said.contains("attached"), "{said}");
        let _put = self.background(leader, "put k v");
        self.cluster.server(leader).wait_for("slow fdatasync");
    }

    /// Cuts the leader off until it needs a snapshot.
    fn partition(&mut self) {
        let [leader, follower, other] = self.roles();
        let hosts = self.hosts.clone();
        let rules = |verb: &str| {
            for (from, to) in [(leader, follower), (follower, leader), (leader, other), (other, leader)] {
                assert!(shell(&format!(
                    "ip rule {verb} pref 10 from {} to {} blackhole",
                    hosts[from], hosts[to]
                )));
            }
        };
        // A snapshot install resets some counters of oxetcd.
        self.record.metrics += &get(&self.cluster.endpoint(leader), "/metrics").body;
        rules("add");
        let _put = self.background(leader, &format!("--command-timeout=2s put k {SECRET}"));
        let _get = self.background(leader, "--command-timeout=10s get k");
        self.cluster.server(leader).wait_for("timed out waiting for read index response");
        assert_eq!(get(&self.cluster.endpoint(leader), "/health").status, "503");
        (0..25).for_each(|_| drop(self.ok(follower, "put k v")));
        rules("del");
        self.cluster.server(leader).wait_for("applied snapshot");
    }

    /// Restarts the leader, then brings it back as a member of another cluster, and stops all.
    fn foreign_cluster(&mut self) {
        let [leader, follower, other] = self.roles();
        self.stop(leader);
        self.cluster.run(leader, self.server, &[]);
        self.stop(leader);
        std::fs::remove_dir_all(self.cluster.data(leader)).expect("the directory is the test's");
        self.cluster.spawn_with_flags(
            leader,
            self.server,
            &["--initial-cluster-state=new", "--initial-cluster-token=other"],
        );
        self.cluster.server(leader).wait_for("\"error\":\"cluster ID mismatch\"");
        self.cluster.server(leader).wait_for("request cluster ID mismatch");
        self.record.log += &self.cluster.server(leader).log();
        self.cluster.kill(leader);
        self.fails(follower, &format!("member remove {}", self.id(follower)));
        self.stop(follower);
        self.stop(other);
    }
}

/// Starts a peer that responds to probes with a time long past, and to nothing else. Returns its URL.
fn peer_with_wrong_clock(host: &str) -> String {
    let listener = TcpListener::bind((host, 0)).expect("the address is local");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    let serve = |mut connection: std::net::TcpStream| {
        let lines = BufReader::new(&connection).lines().map_while(Result::ok);
        if lines.take_while(|line| !line.is_empty()).collect::<String>().contains("/raft/probing") {
            let _ = connection
                .write_all(b"HTTP/1.0 200 OK\r\n\r\n{\"OK\":true,\"Now\":\"2020-01-01T01:00:00.5+01:00\"}");
        }
    };
    std::thread::spawn(move || {
        listener
            .incoming()
            .flatten()
            .for_each(|connection| drop(std::thread::spawn(move || serve(connection))))
    });
    url
}
