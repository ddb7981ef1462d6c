//! Leases that clientv3 keeps alive outlive the loss of the leader: `cargo xtask leader-losses`, and a short form in CI.

use crate::hanging_disk;
use crate::soak::{Disk, INSIDE, in_own_network, shell};
use interop::http::get;
use interop::{Cluster, Programs, metric, ours, skip, wait_until_within};
use rustix::process::Signal;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Set by `cargo xtask leader-losses`.
const LOSSES: &str = "OXETCD_LEADER_LOSSES";
const ALL_ALIVE: &str = "30 alive\n";
/// A new leader gives each lease its TTL of 5 s and an election timeout. One that is not renewed has expired after this.
const EXPIRY: Duration = Duration::from_secs(7);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Kill,
    Pause,
    HungDisk,
}

/// The Go program `leases`.
struct Clients(Child);

impl Clients {
    fn start(programs: &Programs, endpoints: &str) -> Self {
        let mut command = Command::new(programs.path("leases"));
        command.args(["--count=30", "--ttl=5", "--endpoints", endpoints]);
        Self(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it can be started"))
    }

    /// Moves the clients to `endpoints`; returns the line that counts the live leases.
    fn move_to(&mut self, endpoints: &str) -> String {
        writeln!(self.0.stdin.as_mut().expect("it is piped"), "{endpoints}").expect("the clients run");
        let mut line = String::new();
        BufReader::new(self.0.stdout.as_mut().expect("it is piped"))
            .read_line(&mut line)
            .expect("the clients run");
        line
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        let _gone = self.0.kill().and_then(|()| self.0.wait());
    }
}

#[test]
fn renewed_leases_outlive_leader_losses() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7", "leases"]) else { return };
    if std::env::var_os(INSIDE).is_none() {
        return in_own_network("leader_losses::renewed_leases_outlive_leader_losses");
    }
    shell("ip link set lo up");
    let losses: u32 = std::env::var(LOSSES).map_or(3, |text| text.parse().expect("it is a number"));
    let own = ours("etcd");
    let is_go = !programs.run("etcd", &["--version"]).expect_success().contains("oxetcd");
    let mut cluster = Cluster::with_slots("leader-losses", 3, &[]);
    let disks: Vec<_> = (0..3).filter_map(|index| Disk::mount(&cluster.data(index))).collect();
    if disks.len() < 3 {
        return skip("only root can mount disks that hang");
    }
    cluster.begin(&[(&own, &[][..]), (&own, &[]), (&own, &[])]);
    let mut clients = Clients::start(&programs, &cluster.endpoints());
    for (loss, fault) in (1..=losses).zip([Fault::Kill, Fault::Pause, Fault::HungDisk].into_iter().cycle()) {
        let leader = cluster.leader(&programs);
        let followers = [1, 2].map(|step| cluster.endpoint((leader + step) % 3));
        // clientv3 stays with a member whose socket is open, and gRPC's keepalive takes 10 s at least. So a paused leader
        // has no clients of its own, nor does a Go leader whose disk hangs.
        let has_clients = fault == Fault::Kill || (fault == Fault::HungDisk && !is_go);
        let endpoints = if has_clients { cluster.endpoints() } else { followers.join(",") };
        assert_eq!(clients.move_to(&endpoints), ALL_ALIVE, "before loss {loss}");
        let began = Instant::now();
        match fault {
            Fault::Kill => cluster.kill(leader),
            Fault::Pause => cluster.server(leader).signal(Signal::STOP),
            Fault::HungDisk => disks[leader].hang(),
        }
        let leads = |endpoint: &String| metric(endpoint, "etcd_server_is_leader") == 1.0;
        wait_until_within(hanging_disk::LIMIT, "another leader", || followers.iter().any(leads));
        println!("loss {loss} of {losses}: {fault:?}, new leader after {:.1?}", began.elapsed());
        if is_go && fault == Fault::Pause {
            // Go's followers wait 7 s for a paused leader's response, even after an election, and lose the lease.
            cluster.server(leader).signal(Signal::CONT);
        }
        // The length of the fault, not a wait for something.
        std::thread::sleep(EXPIRY);
        match fault {
            Fault::Kill => cluster.run(leader, &own, &[]),
            Fault::Pause => cluster.server(leader).signal(Signal::CONT),
            Fault::HungDisk => disks[leader].go_on(),
        }
        wait_until_within(hanging_disk::LIMIT, "the old leader is ready", || {
            get(&cluster.endpoint(leader), "/readyz").status == "200"
        });
    }
    assert_eq!(clients.move_to(&cluster.endpoints()), ALL_ALIVE, "after the last loss");
}
