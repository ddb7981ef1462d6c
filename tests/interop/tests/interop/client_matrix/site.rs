//! The cluster of one fault, with the relays and load balancers in front of it.

use super::verdict::Stored;
use interop::{Cluster, Programs, Relay, Scratch, Server, Traffic, free_ports, holds_within, metric, ours};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

/// Ends a wait that would otherwise hang.
pub(super) const LIMIT: Duration = Duration::from_secs(120);

/// On a loaded machine, a slow disk or a spurious election would fail requests.
const FLAGS: &[&str] = &["--election-timeout=2000", "--heartbeat-interval=200", "--unsafe-no-fsync"];

pub(super) fn haproxy() -> Option<&'static str> {
    ["haproxy", "/usr/sbin/haproxy"].into_iter().find(|path| Command::new(path).arg("-v").output().is_ok())
}

pub(super) struct Site<'a> {
    pub programs: &'a Programs,
    pub cluster: Cluster,
    pub logs: Scratch,
    /// The members that the test itself uses, directly.
    pub healthy: Vec<usize>,
    /// A relay in front of each member's peer port, if there are any.
    peer_links: Vec<Relay>,
}

impl<'a> Site<'a> {
    pub fn start(programs: &'a Programs, members: usize) -> Self {
        let cluster = Cluster::start("matrix", &vec![&*ours("etcd"); members], FLAGS);
        Self::of(programs, cluster, Vec::new())
    }

    /// Three members for [`Site::cut_off`].
    pub fn with_peer_links(programs: &'a Programs) -> Self {
        let mut cluster = Cluster::with_slots("matrix", 3, FLAGS);
        let ports: [u16; 3] = free_ports();
        let links =
            (0..3).map(|member| Relay::listen(port(&cluster.peer_url(member)), ports[member])).collect();
        let flags = ports.map(|port| format!("--listen-peer-urls=http://127.0.0.1:{port}"));
        let flags = flags.each_ref().map(|flag| [flag.as_str()]);
        cluster.begin(&flags.each_ref().map(|flags| (ours("etcd"), &flags[..])));
        Self::of(programs, cluster, links)
    }

    fn of(programs: &'a Programs, cluster: Cluster, peer_links: Vec<Relay>) -> Self {
        let healthy = (0..cluster.len()).collect();
        Self { programs, cluster, logs: Scratch::new("matrix-logs"), healthy, peer_links }
    }

    pub fn add_learner(&mut self) {
        let learner = self.cluster.add_slot("matrix");
        let url = self.cluster.peer_url(learner);
        self.etcdctl(&["member", "add", self.cluster.name(learner), "--learner", "--peer-urls", &url]);
        self.cluster.run(learner, &ours("etcd"), &[]);
    }

    /// Picks the leader for a fault. The test itself no longer uses it.
    pub fn pick_leader(&mut self) -> usize {
        self.pick(self.cluster.leader(self.programs))
    }

    /// Picks a follower likewise.
    pub fn pick_follower(&mut self) -> usize {
        self.pick((self.cluster.leader(self.programs) + 1) % self.cluster.len())
    }

    fn pick(&mut self, victim: usize) -> usize {
        self.healthy.retain(|member| *member != victim);
        victim
    }

    /// A new relay in front of each member's client port.
    pub fn client_links(&self) -> Vec<Relay> {
        (0..self.cluster.len()).map(|member| Relay::start(port(&self.cluster.endpoint(member)))).collect()
    }

    /// Holds back all traffic between `victim` and its peers. A member sends its peer URL in each Raft request.
    pub fn cut_off(&self, victim: usize) {
        for (member, link) in self.peer_links.iter().enumerate() {
            let from_victim = Traffic::Mentioning(self.cluster.peer_url(victim));
            link.stall(if member == victim { Traffic::All } else { from_victim });
        }
    }

    pub fn rejoin(&self) {
        self.peer_links.iter().for_each(|link| link.stall(Traffic::None));
    }

    pub fn has_leader(&self, member: usize) -> bool {
        metric(&self.cluster.endpoint(member), "etcd_server_has_leader") == 1.0
    }

    /// Starts nginx in front of the first member. It logs each request as `request=N status=S`, with N counted per connection.
    pub fn nginx(&self, directives: &str) -> (Server, String) {
        let (address, member) = (free_address(), self.cluster.endpoint(0));
        let temporary =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|it| format!("{it}_temp_path .;"));
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}}
             http {{ {} log_format short 'request=$connection_requests status=$status'; access_log {ACCESS_LOG} short;
               server {{ listen {address} http2; {directives}
                 location / {{ grpc_pass {member}; grpc_read_timeout 1h; client_body_timeout 1h; }} }} }}",
            temporary.concat()
        );
        let mut command = Command::new(self.programs.path("nginx"));
        command.args(["-p", ".", "-e", "stderr", "-c"]);
        self.start_balancer(command, &config, address)
    }

    pub fn nginx_log(&self) -> String {
        std::fs::read_to_string(self.logs.path().join(ACCESS_LOG)).expect("nginx has opened its log")
    }

    /// Starts HAProxy in front of the first member, with HTTP/2 on both sides. It logs each request as `status=S`.
    pub fn haproxy(&self, global: &str) -> (Server, String) {
        let (address, member) = (free_address(), self.cluster.endpoint(0));
        let config = format!(
            "global\n maxconn 100\n nbthread 1\n {global}\n\
             listen etcd\n mode http\n log stdout format raw daemon\n log-format status=%ST\n retries 0\n \
             timeout connect 60s\n timeout client 1h\n timeout server 1h\n \
             bind {address} proto h2\n server member {member} proto h2\n"
        );
        let mut command = Command::new(haproxy().expect("HAProxy is installed"));
        command.args(["-db", "-f"]);
        self.start_balancer(command, &config, address)
    }

    fn start_balancer(&self, mut command: Command, config: &str, address: String) -> (Server, String) {
        std::fs::write(self.logs.path().join("balancer.conf"), config).expect("the directory is writable");
        command.arg("balancer.conf").current_dir(self.logs.path());
        let mut balancer = Server::spawn(command, self.logs.path());
        holds_within(LIMIT, || balancer.status().is_some() || TcpStream::connect(&address).is_ok());
        assert!(TcpStream::connect(&address).is_ok(), "the load balancer did not start: {}", balancer.log());
        (balancer, address)
    }

    /// Runs Go's etcdctl on the healthy members, so that no finding depends on the client under test.
    fn etcdctl(&self, words: &[&str]) -> String {
        let endpoints: Vec<_> = self.healthy.iter().map(|member| self.cluster.endpoint(*member)).collect();
        let flags = ["--dial-timeout=60s", "--command-timeout=60s"];
        self.programs.go_etcdctl(&endpoints.join(",")).ok(&[&flags, words].concat())
    }

    /// Creates `keys` in one transaction, and returns its revision.
    pub fn create(&self, keys: &[String]) -> i64 {
        // A write during an election may be lost. This read is retried until there is a leader.
        self.etcdctl(&["get", &keys[0]]);
        let puts: Vec<_> = keys.iter().map(|key| format!("put {key} x\n")).collect();
        let done = self.programs.go_etcdctl(&self.cluster.endpoint(self.healthy[0])).run_with_input(
            &["--command-timeout=60s", "txn", "-w=json"],
            &format!("\n{}\n\n", puts.concat()),
        );
        json(&done.expect_success())["header"]["revision"].as_i64().expect("a response has a revision")
    }

    pub fn grant(&self, ttl: Duration) -> i64 {
        let granted = self.etcdctl(&["lease", "grant", &ttl.as_secs().to_string(), "-w=json"]);
        json(&granted)["ID"].as_i64().expect("a lease has an ID")
    }

    pub fn leases(&self) -> Vec<i64> {
        let list = self.etcdctl(&["lease", "list"]);
        list.lines().skip(1).map(|id| i64::from_str_radix(id, 16).expect("a line is a lease ID")).collect()
    }

    pub fn stored(&self, prefix: &str) -> BTreeMap<String, Stored> {
        let fields = self.etcdctl(&["get", prefix, "--prefix", "-w=fields"]);
        let values = |name: &'static str| fields.lines().filter_map(move |line| line.strip_prefix(name));
        let numbers = |name| values(name).map(|number| number.parse::<i64>().expect("the field is a number"));
        let keys = values("\"Key\" : ").map(|key| key.trim_matches('"').to_owned());
        let stored = numbers("\"Version\" : ").zip(numbers("\"ModRevision\" : "));
        keys.zip(stored.map(|(version, mod_revision)| Stored { version, mod_revision })).collect()
    }
}

/// An address at which nothing listens.
pub(super) fn free_address() -> String {
    let [port] = free_ports();
    format!("127.0.0.1:{port}")
}

fn port(address: &str) -> u16 {
    address.rsplit(':').next().and_then(|port| port.parse().ok()).expect("the address ends with a port")
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("etcdctl prints JSON")
}

const ACCESS_LOG: &str = "access.log";
