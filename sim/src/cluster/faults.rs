//! What goes wrong in a cluster, and what its operators do meanwhile.

use crate::cluster::features::Drawn;
use crate::cluster::sim_node::SimNode;
use crate::cluster::{Cluster, SECOND_NS, Text};
use crate::machine::{Delay, Pace};
use crate::request::Request;
use membership::{Change, Member};
use node::{Input, Joining, Reply};
use proto::etcdserverpb::CompactionRequest;
use stdx::prng::Prng;
use types::{MemberId, RequestId};
use vfs::ErrorKind;
use vfs::mem::Damage;

/// How bad it gets.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Founders.
    pub members: u64,
    pub clients: usize,
    /// How long the faults last, in virtual time.
    pub lasts_ns: u64,
    /// Messages lost, of a thousand.
    pub lost: u64,
    /// Messages that come twice, of a thousand.
    pub duplicated: u64,
    /// How long messages travel; a wide range reorders them.
    pub delay: Delay,
    pub pace: Pace,
    /// Entries between two snapshots, and kept before one.
    pub snapshots: (u64, u64),
    /// Between two disturbances.
    pub disturbance: Delay,
    /// Whether members hear now and then that a process has ended which has not.
    pub has_false_alarms: bool,
    /// Whether changes of the membership that could cost the quorum are refused; few pass then.
    pub checks_reconfiguration: bool,
    pub features: Drawn,
}

impl Plan {
    pub fn draw(rng: &mut Prng) -> Self {
        let millis = |min: u64, max: u64| Delay { min_ns: min * 1_000_000, max_ns: max * 1_000_000 };
        let slow =
            Pace { log_sync: millis(1, 60), backend_sync: millis(5, 80), stall_one_in: 30, ..Pace::steady() };
        Self {
            members: pick(rng, &[1, 3, 3, 3, 5]),
            clients: pick(rng, &[1, 3, 6]),
            lasts_ns: (6 + rng.below(20)) * SECOND_NS,
            lost: pick(rng, &[0, 0, 5, 50, 200]),
            duplicated: pick(rng, &[0, 10, 100]),
            delay: pick(rng, &[Self::good_network(), millis(0, 30), millis(1, 300)]),
            pace: pick(rng, &[Pace::steady(), slow]),
            snapshots: pick(rng, &[(10, 0), (40, 10), (200, 50), (1_000_000, 0)]),
            disturbance: pick(rng, &[millis(100, 1000), millis(500, 4000)]),
            has_false_alarms: true,
            checks_reconfiguration: rng.chance(1, 4),
            features: Drawn::default(),
        }
    }

    pub fn good_network() -> Delay {
        Delay { min_ns: 100_000, max_ns: 600_000 }
    }
}

/// A change of the membership that was asked for.
pub struct ChangeUnderWay {
    /// Who was asked.
    pub place: usize,
    id: RequestId,
    until: u64,
}

impl ChangeUnderWay {
    /// Keeps further changes from being asked for.
    pub fn endless() -> Self {
        Self { place: usize::MAX, id: RequestId(0), until: u64::MAX }
    }
}

/// Entries that a learner may lack when it becomes a voter.
const PROMOTION_LAG: u64 = 20;
/// Nodes at most, the empty ones included.
const NODES_MAX: usize = 9;

/// A fault, or an operator's action.
pub struct Fault {
    /// The name under which it is counted.
    pub name: &'static str,
    kind: Kind,
    victim: Victim,
    /// How often it is drawn, relative to the others.
    weight: usize,
}

enum Kind {
    Crash,
    Partition,
    Reconnect,
    Pause { least_ns: u64 },
    DiskError,
    SlowWal,
    Stop,
    Transfer,
    Membership,
    Compaction,
    Maintenance,
}

/// The member that a fault needs. Without one, nothing happens and nothing is counted.
enum Victim {
    Any,
    Running,
    Leader,
}

const fn fault(name: &'static str, kind: Kind, victim: Victim, weight: usize) -> Fault {
    Fault { name, kind, victim, weight }
}

pub const FAULTS: [Fault; 15] = [
    fault("crashes", Kind::Crash, Victim::Running, 3),
    fault("partitions", Kind::Partition, Victim::Any, 1),
    fault("reconnections", Kind::Reconnect, Victim::Any, 2),
    fault("pauses", Kind::Pause { least_ns: 0 }, Victim::Running, 1),
    fault("pauses of the leader", Kind::Pause { least_ns: 0 }, Victim::Leader, 1),
    // Its successor renews leases meanwhile, which expire by its own clock.
    fault("pauses of the leader beyond a TTL", Kind::Pause { least_ns: 3 * SECOND_NS }, Victim::Leader, 1),
    fault("disk errors", Kind::DiskError, Victim::Running, 1),
    fault("slow WALs", Kind::SlowWal, Victim::Running, 1),
    fault("slow WALs of the leader", Kind::SlowWal, Victim::Leader, 1),
    fault("shutdowns", Kind::Stop, Victim::Running, 1),
    fault("shutdowns of the leader", Kind::Stop, Victim::Leader, 1),
    fault("leadership transfers", Kind::Transfer, Victim::Leader, 2),
    fault("membership requests", Kind::Membership, Victim::Leader, 3),
    fault("compactions", Kind::Compaction, Victim::Leader, 1),
    fault("defragmentations and flushes", Kind::Maintenance, Victim::Running, 2),
];

impl Cluster {
    /// Does something bad, or something that an operator does.
    pub(super) fn disturb(&mut self) -> Result<(), Text> {
        self.fault_at = Some(self.now + self.plan.disturbance.draw(&mut self.rng));
        self.summary.disturbances += 1;
        let place = usize::try_from(self.rng.below(self.nodes.len() as u64)).expect("few nodes");
        // An operator who has added a learner soon tries to promote it.
        if self.has_learner() && self.rng.chance(1, 2) {
            self.change_membership()?;
        }
        let weighted = FAULTS.iter().flat_map(|fault| std::iter::repeat_n(fault, fault.weight));
        let fault = pick(&mut self.rng, &weighted.collect::<Vec<_>>());
        let victim = match fault.victim {
            Victim::Any => Some(place),
            Victim::Running => self.nodes[place].machine.is_some().then_some(place),
            Victim::Leader => self.leader(),
        };
        let Some(place) = victim else { return Ok(()) };
        self.count(fault.name);
        match fault.kind {
            Kind::Crash => self.crash(place),
            Kind::Partition => self.cut_off(place),
            Kind::Reconnect => self.cut.clear(),
            Kind::Pause { least_ns } => {
                self.nodes[place].paused_until = self.now + least_ns + self.rng.below(3 * SECOND_NS)
            }
            Kind::DiskError => self.fail_disk(place),
            Kind::SlowWal => self.slow_wal(place),
            Kind::Stop => self.stop(place)?,
            Kind::Transfer => self.transfer_leadership()?,
            Kind::Membership => self.change_membership()?,
            Kind::Compaction => self.compact()?,
            Kind::Maintenance => self.keep_up(place)?,
        }
        Ok(())
    }

    fn has_learner(&self) -> bool {
        let leader = self.leader().and_then(|place| self.nodes[place].machine.as_ref());
        leader.is_some_and(|machine| {
            machine.member().applier().cluster().members().any(|member| member.is_learner)
        })
    }

    fn fail_disk(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        let op = node.disk.op_count() + 1 + self.rng.below(200);
        let kind = if self.rng.chance(1, 2) { ErrorKind::Other } else { ErrorKind::NoSpace };
        node.disk.fail_at(op, kind);
        node.has_faults = true;
    }

    /// Makes one member's WAL trail the quorum, while its backend stays fast.
    fn slow_wal(&mut self, place: usize) {
        let extra_ns = pick(&mut self.rng, &[SECOND_NS / 10, SECOND_NS / 2, 3 * SECOND_NS]);
        if let Some(machine) = &mut self.nodes[place].machine {
            machine.slow_wal(extra_ns, self.now + 6 * SECOND_NS);
        }
    }

    /// Has a member's file made anew, or written out.
    fn keep_up(&mut self, place: usize) -> Result<(), Text> {
        let is_whole = self.rng.chance(2, 3);
        let Some(machine) = &mut self.nodes[place].machine else { return Ok(()) };
        let id = machine.request_id();
        // Nobody waits for it.
        self.tell(place, if is_whole { Input::Defragment(id) } else { Input::Flush(id) })
    }

    /// Asks a member to stop in order.
    pub(super) fn stop(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        if node.paused_until > self.now {
            return Ok(());
        }
        node.is_stopping = true;
        self.tell(place, Input::Stop)
    }

    /// Cuts a member off, in both directions or in one; or the cluster in two.
    pub(super) fn cut_off(&mut self, place: usize) {
        let alone = self.nodes[place].id;
        let others: Vec<MemberId> = self.nodes.iter().map(|node| node.id).filter(|id| *id != alone).collect();
        let (hears, speaks) = (self.rng.chance(1, 4), self.rng.chance(1, 4));
        let splits = self.rng.chance(1, 3);
        for other in others {
            if splits && self.rng.chance(1, 2) {
                continue;
            }
            if !hears {
                self.cut.push((other, alone));
            }
            if !speaks {
                self.cut.push((alone, other));
            }
        }
    }

    /// Compacts the history up to a little before what clients know of.
    fn compact(&mut self) -> Result<(), Text> {
        let Some(place) = self.leader() else { return Ok(()) };
        let Some(machine) = &mut self.nodes[place].machine else { return Ok(()) };
        let revision = self.clients.floor() - i64::try_from(self.rng.below(30)).expect("a small number");
        let id = machine.request_id();
        let request = Request::Compact(CompactionRequest { revision, physical: false });
        // Nobody waits for it; it may be refused or lost.
        self.tell(place, Input::Propose { id, data: request.encode(id) })
    }

    pub(super) fn transfer_leadership(&mut self) -> Result<(), Text> {
        let Some(place) = self.leader() else { return Ok(()) };
        let to = self.nodes[usize::try_from(self.rng.below(self.nodes.len() as u64)).expect("few nodes")].id;
        self.tell(place, Input::TransferLeader(to))
    }

    pub(super) fn tell(&mut self, place: usize, input: Input) -> Result<(), Text> {
        if let Some(runtime) = &mut self.nodes[place].recovering {
            runtime.handle(input);
            return self.recover(place);
        }
        let now = self.now;
        let node = &mut self.nodes[place];
        let Some(machine) = node.machine.as_mut().filter(|_| node.paused_until <= now) else { return Ok(()) };
        machine.pass_to(now);
        machine.tell(input);
        self.poll(place)
    }

    /// Asks the leader to add a learner, to promote one, to remove a member, or to note that one has moved.
    fn change_membership(&mut self) -> Result<(), Text> {
        if self.change.as_ref().is_some_and(|change| change.until > self.now) {
            return Ok(());
        }
        self.follow_membership();
        let number = self.nodes.len() + 1;
        let Some(place) = self.leader() else { return Ok(()) };
        let Some(machine) = &mut self.nodes[place].machine else { return Ok(()) };
        let cluster = machine.member().applier().cluster();
        let voters: Vec<MemberId> = cluster.voters().map(|member| member.id).collect();
        let learner = cluster.members().find(|member| member.is_learner).map(|member| member.id);
        // As etcd's server: only who has nearly everything becomes a voter.
        let last = machine.last_index().0;
        let has_most = |progress: &raft::Progress| progress.matched + PROMOTION_LAG >= last;
        let progress = machine
            .member()
            .raft()
            .progress()
            .iter()
            .find(|progress| Some(progress.id) == learner.map(|id| id.0));
        let is_ready = progress.is_some_and(has_most);
        let any = voters[usize::try_from(self.rng.below(voters.len() as u64)).expect("few members")];
        let change = match (self.rng.below(4), learner) {
            (0 | 1, Some(id)) if is_ready => Change::Promote(id),
            (2, Some(id)) => Change::Remove(id),
            (3, _) if voters.len() > 2 && self.rng.chance(2, 3) => Change::Remove(any),
            (3, learner) => {
                let id = learner.unwrap_or(any);
                Change::Update { id, peer_urls: vec![format!("http://moved{}:2380", self.now)] }
            }
            _ if number <= NODES_MAX => {
                let peer_urls = vec![format!("http://m{number}:2380")];
                let id = membership::member_id(&peer_urls, "", Some(self.now / SECOND_NS));
                Change::Add(Member { id, peer_urls, is_learner: true, ..Member::default() })
            }
            _ => return Ok(()),
        };
        let id = machine.request_id();
        let until = self.now + 5 * SECOND_NS;
        self.change = Some(ChangeUnderWay { place, id, until });
        self.tell(place, Input::ProposeChange { id, change: Box::new(change) })
    }

    /// Takes the answer to a change; false if it is one to something else.
    pub(super) fn change_answered(&mut self, place: usize, reply: &Reply) -> bool {
        let is_its = |change: &mut ChangeUnderWay| (change.place, change.id) == (place, reply.id);
        let Some(_) = self.change.take_if(is_its) else { return false };
        self.summary.changes += u64::from(reply.result.is_ok());
        self.follow_membership();
        true
    }

    /// Starts members that the leader knows and that have no place yet, and notes who is not one any more. The answer
    /// to a change may have been lost.
    pub(super) fn follow_membership(&mut self) {
        let leader = self.leader().and_then(|place| self.nodes[place].machine.as_ref());
        let Some(cluster) = leader.map(|machine| machine.member().applier().cluster()) else { return };
        let ids: Vec<MemberId> = cluster.members().map(|member| member.id).collect();
        let removed: Vec<MemberId> = cluster.removed().collect();
        for node in self.nodes.iter_mut().filter(|node| !node.is_gone && removed.contains(&node.id)) {
            node.is_gone = true;
            // Whoever is down stays so: it would only be told that it was removed.
            node.starts_at = None;
        }
        for member in ids {
            if self.nodes.iter().all(|node| node.id != member) {
                let name = format!("m{}", self.nodes.len() + 1);
                let joining = Joining { cluster: self.cluster_id(), member };
                let mut node = SimNode::new(&name, &[], Some(joining)).with_plan(&self.plan);
                node.starts_at = Some(self.now + self.rng.below(SECOND_NS));
                self.nodes.push(node);
            }
        }
    }

    pub(super) fn cluster_id(&self) -> types::ClusterId {
        let mut founders: Vec<MemberId> = self
            .nodes
            .iter()
            .take(usize::try_from(self.plan.members).expect("few members"))
            .map(|node| node.id)
            .collect();
        founders.sort_unstable();
        membership::cluster_id(&founders)
    }
}

/// What a power loss does to what was not synced.
pub fn damage(rng: &mut Prng) -> Damage {
    pick(rng, &Damage::ALL)
}

fn pick<T: Clone>(rng: &mut Prng, choices: &[T]) -> T {
    choices[usize::try_from(rng.below(choices.len() as u64)).expect("few choices")].clone()
}
