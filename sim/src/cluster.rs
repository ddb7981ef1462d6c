//! A cluster of members with disks, a network and clients, everything drawn from a seed.
//!
//! The network loses, delays, reorders and duplicates messages and is cut, in one direction or both; members pause,
//! crash at any step and lose what was not synced; disks are slow, stall and fail; leaders are told to hand over;
//! members are added as learners, promoted and removed. `checker.rs` looks at every member after each of its steps;
//! `clients.rs` judges every answer, `leases.rs` the lives of leases. Then the faults end: a leader must come, every
//! request be answered, all leases end, and all members agree. At last all are lost but one, which goes on alone.

pub mod api;
mod backup;
mod bugs;
mod checker;
mod clients;
mod disaster;
pub mod emptied;
mod faults;
mod features;
pub mod history;
mod leases;
pub mod liveness;
mod lost_wal;
mod maintenance;
mod network;
mod recovery;
pub mod rejoin;
pub mod rot;
mod runtime;
mod sim_node;
mod space;
mod users;
mod watchers;

use crate::crash::{Panicked, guarded, is_one_line};
use crate::machine::{Driving, End, Pace, Seen};
use crate::shape::Shape;
pub use bugs::Bug;
use bytes::Bytes;
use checker::Checker;
use clients::Clients;
use faults::Plan;
use leases::Holders;
use network::Parcel;
use node::{Failure, Reply};
use raft::Role;
use sim_node::SimNode;
use std::collections::BTreeMap;
use std::rc::Rc;
use stdx::prng::Prng;
use types::MemberId;
use vfs::mem::MemDisk;

const SECOND_NS: u64 = 1_000_000_000;
/// An election timeout of the members.
const ELECTION_NS: u64 = SECOND_NS;

/// What happened in a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Requests answered.
    pub answers: u64,
    /// Requests whose outcome nobody knows.
    pub given_up: u64,
    /// Terms that had a leader.
    pub leaders: u64,
    /// Entries committed.
    pub entries: u64,
    /// Messages delivered.
    pub delivered: u64,
    /// Messages lost or cut.
    pub lost: u64,
    /// Messages that came twice.
    pub duplicated: u64,
    /// Proposals that came back because they had not reached the leader.
    pub returned: u64,
    /// Members that were stopped in order.
    pub stops: u64,
    /// Processes killed, and power losses.
    pub crashes: u64,
    /// Members that halted because of their disk.
    pub halts: u64,
    /// Starts on what a member before had left.
    pub recoveries: u64,
    /// Partitions, pauses, and hand-overs of the leadership.
    pub disturbances: u64,
    /// Leases renewed.
    pub renewals: u64,
    /// Leases that ended because they were not renewed.
    pub expiries: u64,
    /// Changes of the membership that were carried out.
    pub changes: u64,
    /// Snapshots sent.
    pub snapshots: u64,
    /// Snapshots put in place.
    pub installs: u64,
    /// Clusters that can elect nobody, by a limit of the protocol.
    pub deadlocks: u64,
    /// Virtual time.
    pub time_ns: u64,
    /// A hash over everything that happened: equal for equal seeds.
    pub digest: crate::session::Digest,
}

impl Summary {
    /// Adds what happened in another one.
    pub fn add(&mut self, other: &Self) {
        self.answers += other.answers;
        self.given_up += other.given_up;
        self.leaders += other.leaders;
        self.entries += other.entries;
        self.delivered += other.delivered;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.returned += other.returned;
        self.stops += other.stops;
        self.time_ns += other.time_ns;
        self.crashes += other.crashes;
        self.halts += other.halts;
        self.recoveries += other.recoveries;
        self.disturbances += other.disturbances;
        self.renewals += other.renewals;
        self.expiries += other.expiries;
        self.changes += other.changes;
        self.snapshots += other.snapshots;
        self.installs += other.installs;
        self.deadlocks += other.deadlocks;
        self.digest.add(&format!("{:?}", other.digest));
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} requests answered, {} of unknown outcome, ", self.answers, self.given_up)?;
        write!(f, "{} entries committed, {} terms with a leader, ", self.entries, self.leaders)?;
        write!(
            f,
            "{} messages delivered, {} lost, {} doubled, {} proposals returned, ",
            self.delivered, self.lost, self.duplicated, self.returned
        )?;
        write!(
            f,
            "{} disturbances, {} stops, {} crashes, {} halts by the disk, ",
            self.disturbances, self.stops, self.crashes, self.halts
        )?;
        write!(f, "{} recoveries, {} changes of the membership, ", self.recoveries, self.changes)?;
        write!(f, "{} leases renewed, {} expired, ", self.renewals, self.expiries)?;
        write!(f, "{} snapshots sent, {} installed, ", self.snapshots, self.installs)?;
        write!(f, "{} deadlocked by a promotion, ", self.deadlocks)?;
        write!(f, "{:.2} virtual hours, ", self.time_ns as f64 / 3.6e12)?;
        write!(f, "digest {:016x}", self.digest.0)
    }
}

/// A cluster that was not as it must be.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cluster seed {seed}, at {at_ms} ms: {what}")]
pub struct Failed {
    /// The seed.
    pub seed: u64,
    /// The bug that was planted.
    pub bug: Option<Bug>,
    /// Virtual time.
    pub at_ms: u64,
    /// What was wrong.
    pub what: String,
}

impl Failed {
    /// The command that does it again.
    pub fn replay(&self) -> String {
        let plant = self.bug.map_or_else(String::new, |bug| format!(" --plant {}", bug.name()));
        format!("cargo xtask sim --cluster --seed {}{plant}", self.seed)
    }
}

/// Runs the cluster of `seed`, whose members have a bug if one is given.
///
/// # Errors
/// The first thing that is wrong.
pub fn run(seed: u64, bug: Option<Bug>) -> Result<Summary, Failed> {
    run_counting(seed, bug).map(|(summary, _)| summary)
}

/// As [`run`], with the features and faults that occurred.
fn run_counting(seed: u64, bug: Option<Bug>) -> Result<(Summary, rot::Counts), Failed> {
    let mut cluster = Cluster::new(seed, bug);
    let outcome = guarded(|| cluster.run());
    outcome.map_err(|Text(what)| Failed { seed, bug, at_ms: cluster.now / 1_000_000, what })?;
    Ok((cluster.summary(), cluster.counts))
}

/// What was wrong, in words.
struct Text(String);

impl From<String> for Text {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl From<Panicked> for Text {
    fn from(panicked: Panicked) -> Self {
        Self(panicked.into())
    }
}

/// What the loop does next.
enum Event {
    Deliver,
    Node(usize),
    Start(usize),
    Client(usize),
    Holder(usize),
    Task,
    Fault,
    Connections,
}

/// The loop.
struct Cluster {
    rng: Prng,
    bug: Option<Bug>,
    /// The first image that was sent, for a bug.
    old_image: Option<Vec<u8>>,
    plan: Plan,
    shape: Shape,
    pace: Pace,
    now: u64,
    nodes: Vec<SimNode>,
    /// Messages under way, by the time they arrive.
    wire: BTreeMap<(u64, u64), Parcel>,
    wire_count: u64,
    /// Who does not reach whom.
    cut: Vec<(MemberId, MemberId)>,
    fault_at: Option<u64>,
    /// When members are told again who is connected.
    connections_at: u64,
    clients: Clients,
    holders: Holders,
    checker: Checker,
    /// What watchers were told of each revision.
    told: watchers::Told,
    /// The change of the membership under way: who was asked, what, and until when to wait.
    change: Option<faults::ChangeUnderWay>,
    /// The clients and network threads of [`api`], in its runs.
    world: Option<Rc<api::World>>,
    /// The other site and the checks of [`api::switchover`], in its runs.
    switchover: Option<Rc<api::switchover::Shared>>,
    /// The API server and the checks of [`api::stateful_set`], in its runs.
    stateful_set: Option<Rc<api::stateful_set::Shared>>,
    /// The client and the checks of [`history`], once it has rolled the cluster back.
    rolled_back: Option<history::Oracle>,
    counts: rot::Counts,
    /// The backup target, in the runs that have one.
    archive: Option<std::sync::Arc<backup::Objects>>,
    /// The size of each member's disk, in the runs that limit it.
    disk_bytes: Option<u64>,
    summary: Summary,
}

impl Cluster {
    fn new(seed: u64, bug: Option<Bug>) -> Self {
        let mut rng = Prng::new(seed);
        let plan = Plan { features: features::Drawn::draw_all(seed), ..Plan::draw(&mut rng) };
        let archive = plan.features.archives.then(Default::default);
        // A small disk keeps no interrupted snapshot transfer, so the other seeds have a large one.
        let disk_bytes = seed.is_multiple_of(2).then_some(space::DISK_BYTES);
        let mut cluster = Self { archive, disk_bytes, ..Self::with_plan(seed, rng, plan, bug) };
        cluster.shape.flags.quota_bytes = maintenance::QUOTA_BYTES as i64;
        cluster
    }

    fn with_plan(seed: u64, rng: Prng, plan: Plan, bug: Option<Bug>) -> Self {
        let mut shape = Shape::small();
        shape.flags.snapshot_count = plan.snapshots.0;
        let names: Vec<String> = (1..=plan.members).map(|number| format!("m{number}")).collect();
        let founders: Vec<(String, Vec<String>)> =
            names.iter().map(|name| (name.clone(), vec![format!("http://{name}:2380")])).collect();
        let mut nodes: Vec<_> =
            names.iter().map(|name| SimNode::new(name, &founders, None).with_plan(&plan)).collect();
        nodes[0].is_silent = plan.features.has_silent_member;
        Self {
            clients: Clients::new(plan.clients),
            holders: Holders::new(plan.clients, seed),
            fault_at: Some(2 * SECOND_NS),
            connections_at: 0,
            rng,
            bug,
            old_image: None,
            shape,
            pace: plan.pace,
            counts: plan.features.names().map(|name| (name, 1)).collect(),
            plan,
            now: 0,
            nodes,
            wire: BTreeMap::new(),
            wire_count: 0,
            cut: Vec::new(),
            checker: Checker::default(),
            told: watchers::Told::new(),
            change: None,
            world: None,
            switchover: None,
            stateful_set: None,
            rolled_back: None,
            archive: None,
            disk_bytes: None,
            summary: Summary::default(),
        }
    }

    fn summary(&self) -> Summary {
        Summary {
            answers: self.clients.answered,
            given_up: self.clients.given_up + self.clients.cut_short,
            leaders: self.checker.leaders(),
            entries: self.checker.last_committed(),
            renewals: self.holders.renewals,
            expiries: self.holders.expiries,
            time_ns: self.now,
            ..self.summary
        }
    }

    fn run(&mut self) -> Result<(), Text> {
        self.run_until(self.plan.lasts_ns)?;
        self.try_each_alone()?;
        self.heal();
        let healed_at = self.now;
        let elected = self.run_until_done(healed_at + 10 * ELECTION_NS, |cluster| cluster.leader().is_some());
        if elected.is_err() && self.waits_for_unaware_voter() {
            self.summary.deadlocks += 1;
            return Ok(());
        }
        elected.map_err(|text| self.explain(text, "no leader ten election timeouts after the last fault"))?;
        self.follow_membership();
        // Whatever was asked before has its answer or its time is over; from here on everything is answered.
        // A sync that stalled before may go on for a while.
        self.run_until(self.now + 11 * SECOND_NS)?;
        // A leadership transfer is no fault. A request that it loses times out in the span that is judged below.
        self.transfer_leadership()?;
        self.run_until(self.now + SECOND_NS)?;
        let (answered, given_up) = (self.clients.answered, self.clients.given_up);
        self.run_until(self.now + 3 * SECOND_NS)?;
        if self.clients.given_up > given_up || self.clients.answered == answered {
            let what = format!(
                "without faults {} requests were answered and {} were not, the last one {:?}",
                self.clients.answered - answered,
                self.clients.given_up - given_up,
                self.clients.last_given_up
            );
            return Err(self.explain(String::new().into(), &what));
        }
        if let Some(node) = self.nodes.iter().find(|node| node.is_stopping) {
            let what = format!("{} was asked to stop and does not", node.name);
            return Err(self.explain(String::new().into(), &what));
        }
        self.stop_leader()?;
        self.clients.have_stopped = true;
        self.holders.stop();
        self.run_until_done(self.now + leases::ALL_GONE_NS, |cluster| !cluster.has_leases())
            .map_err(|text| self.explain(text, "leases that nobody renews do not end"))?;
        self.run_until_done(
            self.now + 10 * SECOND_NS + self.plan.features.hash_rounds_ns(),
            Self::is_converged,
        )
        .map_err(|text| self.explain(text, "the members do not converge"))?;
        self.verify()?;
        self.verify_archive()?;
        // Not always: its compaction leaves the last check less history to compare.
        if self.plan.features.auto_maintenance && self.rng.chance(1, 4) {
            self.reclaim_space()?;
        } else if self.rng.chance(1, 4) {
            self.miss_compactions()?;
        }
        self.lose_all_but_one()
    }

    /// Stops the leader in order: another one must lead before anybody would stand for election.
    fn stop_leader(&mut self) -> Result<(), Text> {
        // Who is just standing for election, because the leader seems to be gone, does not hear that it is to lead. That ends with
        // the next heartbeat.
        self.plan.has_false_alarms = false;
        // Without faults all are connected soon.
        self.connections_at = self.now;
        self.run_until(self.now + SECOND_NS / 5)?;
        let Some(place) = self.leader() else { return Ok(()) };
        let voters = self.nodes[place]
            .machine
            .as_ref()
            .map(|machine| machine.member().raft().conf_state().voters.len());
        // The last two need each other.
        if voters.is_none_or(|voters| voters < 3) {
            return Ok(());
        }
        let until = self.now + ELECTION_NS / 2;
        self.stop(place)?;
        self.run_until_done(until, |cluster| cluster.leader().is_some_and(|leader| leader != place))
            .map_err(|text| self.explain(text, "a leader that stops does not hand over"))?;
        self.run_until_done(until + ELECTION_NS, |cluster| !cluster.nodes[place].is_stopping)
            .map_err(|text| self.explain(text, "a leader that has handed over does not stop"))
    }

    fn explain(&self, Text(text): Text, what: &str) -> Text {
        // Without a text the wait has timed out; with one, something else went wrong meanwhile.
        let mut lines = if text.is_empty() { what.to_owned() } else { text };
        for node in &self.nodes {
            let status = node.machine.as_ref().map(|machine| machine.member().raft().describe().to_string());
            lines += &format!(
                "; {} {} {:?}: {}",
                node.name,
                node.id,
                node.standing,
                status.unwrap_or("down".into())
            );
        }
        Text(lines)
    }

    fn run_until(&mut self, until: u64) -> Result<(), Text> {
        while let Some((at, event)) = self.next_event()
            && at <= until
        {
            self.now = self.now.max(at);
            self.act(event)?;
        }
        self.now = self.now.max(until);
        Ok(())
    }

    fn run_until_done(&mut self, until: u64, is_done: impl Fn(&Self) -> bool) -> Result<(), Text> {
        while !is_done(self) {
            match self.next_event() {
                Some((at, event)) if at <= until => {
                    self.now = self.now.max(at);
                    self.act(event)?;
                }
                _ => return Err(String::new().into()),
            }
        }
        Ok(())
    }

    fn next_event(&self) -> Option<(u64, Event)> {
        let wire = self.wire.first_key_value().map(|((at, _), _)| (*at, Event::Deliver));
        let nodes = self.nodes.iter().enumerate();
        let due = nodes.clone().filter_map(|(place, node)| Some((node.next_due()?, Event::Node(place))));
        let starts = nodes.filter_map(|(place, node)| Some((node.starts_at?, Event::Start(place))));
        let client = self.clients.next_due().map(|(at, client)| (at, Event::Client(client)));
        let holder = self.holders.next_due().map(|(at, holder)| (at, Event::Holder(holder)));
        let fault = self.fault_at.map(|at| (at, Event::Fault));
        let task = self.world.as_ref().and_then(|world| Some((world.executor.next_due()?, Event::Task)));
        wire.into_iter()
            .chain([(self.connections_at, Event::Connections)])
            .chain(due)
            .chain(starts)
            .chain(client)
            .chain(holder)
            .chain(task)
            .chain(fault)
            .min_by_key(|(at, _)| *at)
    }

    fn act(&mut self, event: Event) -> Result<(), Text> {
        match event {
            Event::Deliver => self.deliver(),
            Event::Node(place) if self.nodes[place].recovering.is_some() => self.recover(place),
            Event::Node(place) => {
                self.note_late_leader(place);
                if let Some(machine) = &mut self.nodes[place].machine {
                    machine.pass_to(self.now);
                    machine.step();
                }
                self.poll(place)
            }
            Event::Start(place) => self.start(place),
            Event::Client(client) => self.let_client_act(client),
            Event::Holder(holder) => self.let_holder_act(holder),
            Event::Fault => self.disturb(),
            Event::Connections => self.look_at_connections().and_then(|()| self.step_archivers()),
            Event::Task => self.run_task(),
        }?;
        self.serve_hosts()
    }

    /// Lets a member do what it can, and looks at it.
    fn poll(&mut self, place: usize) -> Result<(), Text> {
        loop {
            let Some(machine) = &mut self.nodes[place].machine else { return Ok(()) };
            let seen = machine.poll();
            self.observe(place)?;
            let Some(seen) = seen else { break };
            let taken = self.take(place, seen);
            taken.or_else(|failure| self.excuse_detected_rot(place, failure))?;
        }
        if self.rolled_back.is_none() {
            self.checker.look(&mut self.nodes[place])?;
            if self.world.is_none() {
                self.look_at_leases(place)?;
            }
        }
        self.revoke_late(place);
        let end = self.nodes[place].machine.as_ref().and_then(|machine| machine.end().cloned());
        end.map_or(Ok(()), |end| self.ended(place, &end))
    }

    fn take(&mut self, place: usize, seen: Seen) -> Result<(), Text> {
        self.show_host(place, &seen)?;
        match seen {
            Seen::View(_) | Seen::Replies(_) | Seen::ReadsReady(_) | Seen::Ready
                if self.rolled_back.is_some() =>
            {
                self.judge_after_rollback(place, seen)?;
            }
            Seen::View(view) => {
                self.checker.compare(self.nodes[place].id, &view)?;
                self.feed_archiver(place);
                self.nodes[place].view = Some(view);
                self.watch(place)?;
            }
            Seen::Replies(replies) => {
                for reply in replies {
                    self.take_reply(place, reply)?;
                }
            }
            Seen::ReadsReady(ids) => {
                for id in self.reads_let_go(place, ids) {
                    let view = self.nodes[place].view.as_deref();
                    self.clients.read(place, id, view, self.now)?;
                }
            }
            Seen::SentSnapshot(snapshot) => self.send_snapshot(place, &snapshot)?,
            Seen::Sent(messages) => messages.into_iter().for_each(|message| self.send(place, message)),
            Seen::Ready => self.check_ready(place)?,
            Seen::OwnEntries { .. } => {}
        }
        Ok(())
    }

    fn take_reply(&mut self, place: usize, reply: Reply) -> Result<(), Text> {
        if self.change_answered(place, &reply) || self.holder_answered(place, &reply) {
            return Ok(());
        }
        if reply.result == Err(Failure::LeaderChanged) {
            self.clients.lost(place, reply.id, self.now);
            return Ok(());
        }
        // Every other failure of a put is certain word that it is not carried out.
        let revision = reply.result.ok().map(|answer| answer.revision);
        Ok(self.clients.answer(place, reply.id, revision, self.now)?)
    }

    fn ended(&mut self, place: usize, end: &End) -> Result<(), Text> {
        let was_removed = self.is_removed(self.nodes[place].id);
        let node = &mut self.nodes[place];
        match end {
            End::Restarts => self.begin_recovery(place),
            End::Halted(reason) if node.has_faults && is_one_line(reason) => {
                self.summary.halts += 1;
                self.crash(place);
                Ok(())
            }
            End::Stopped if node.is_stopping => {
                self.summary.stops += 1;
                self.stopped(place)
            }
            End::Removed if was_removed => {
                node.is_gone = true;
                let disk = node.disk.kill();
                node.end(disk, None);
                self.clients.node_ended(place, self.now);
                Ok(())
            }
            end => Err(format!("{} has ended: {end:?}", node.name).into()),
        }
    }

    fn start(&mut self, place: usize) -> Result<(), Text> {
        if self.nodes[place].has_lost_wal && !self.decide_start(place)? {
            return Ok(());
        }
        let node = &mut self.nodes[place];
        self.summary.recoveries += u64::from(node.disk.op_count() > 0 || !node.disk.files().is_empty());
        node.must_reach = Some(if node.forces_new_cluster { 0 } else { self.checker.last_committed() });
        self.disk_bytes.inspect(|bytes| node.disk.set_capacity(Some(*bytes)));
        self.lose_history_file(place)?;
        self.limit_clients(place);
        let driving = self.driving();
        let node = &mut self.nodes[place];
        node.start(self.now, &self.shape, driving)?;
        if let Some(machine) = &node.machine {
            let applied = machine.member().applier().applied().0;
            if applied < node.stopped_at {
                let stopped_at = node.stopped_at;
                return Err(
                    format!("{} stopped at entry {stopped_at} and starts at {applied}", node.name).into()
                );
            }
        }
        self.poll(place)
    }

    fn driving(&mut self) -> Driving {
        Driving {
            pace: self.pace,
            planted: self.bug.and_then(Bug::of_member),
            rng: Prng::new(self.rng.next_u64()),
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn let_client_act(&mut self, client: usize) -> Result<(), Text> {
        if self.resend(client)? {
            return Ok(());
        }
        self.clients.give_up(client);
        let what = self.clients.draw(&mut self.rng);
        self.ask(client, what)
    }

    /// Asks some member for something.
    fn ask(&mut self, client: usize, what: (Bytes, Option<Bytes>)) -> Result<(), Text> {
        let running = |node: &SimNode| node.view.is_some() && node.paused_until <= self.now && !node.is_gone;
        let places: Vec<usize> = (0..self.nodes.len()).filter(|place| running(&self.nodes[*place])).collect();
        if places.is_empty() {
            self.clients.next_at[client] = self.now + SECOND_NS / 10;
            return Ok(());
        }
        let place = places[usize::try_from(self.rng.below(places.len() as u64)).expect("few nodes")];
        let Some(machine) = &mut self.nodes[place].machine else { return Ok(()) };
        machine.pass_to(self.now);
        let is_local_read = what.1.is_none() && self.bug == Some(Bug::LocalReads);
        let id = match &what {
            (key, Some(value)) => machine.propose(&Clients::put(key, value)).0,
            (_, None) if is_local_read => machine.request_id(),
            (_, None) => machine.read_index(),
        };
        self.clients.begin(place, id, what, (self.now, client));
        if is_local_read {
            let view = self.nodes[place].view.as_deref();
            self.clients.read(place, id, view, self.now)?;
        }
        self.poll(place)
    }

    /// Whether anybody knows that a member was removed.
    fn is_removed(&self, id: MemberId) -> bool {
        let mut machines = self.nodes.iter().filter_map(|node| node.machine.as_ref());
        machines.any(|machine| machine.member().applier().cluster().is_removed(id))
            || self.stateful_set.as_ref().is_some_and(|set| set.is_removed(id))
    }

    /// A member has stopped as it was asked to: everything that it has applied is durable.
    fn stopped(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let Some(machine) = &node.machine else { return Ok(()) };
        let applier = machine.member().applier();
        let durable = applier.durable_index();
        // A member commits nothing to a backend that it has found unreadable. Its next start replays the WAL.
        let is_quarantined = node.has_faults && machine.member().corruption().is_some();
        let applied = if is_quarantined { durable } else { applier.applied().0 };
        // A received snapshot that has replaced the Raft log covers the rest, as the next start must show.
        if applied != durable && machine.member().raft().term_of(applied).is_some() {
            let what = format!("{} stopped at entry {applied} with the file at {durable}", node.name);
            return Err(what.into());
        }
        let disk = node.disk.crash(vfs::mem::Damage::LoseAll, &mut self.rng);
        let starts_at = (!node.is_gone).then(|| self.now + self.rng.below(2 * SECOND_NS));
        node.end(disk, starts_at);
        node.stopped_at = applied;
        self.clients.node_ended(place, self.now);
        Ok(())
    }

    /// Lets the process in a node end, with or without the machine under it; it starts again later.
    fn crash(&mut self, place: usize) {
        let starts_at = self.now + self.rng.below(4 * SECOND_NS);
        let node = &mut self.nodes[place];
        let disk: MemDisk = if self.rng.chance(1, 3) {
            node.disk.kill()
        } else {
            node.disk.crash(faults::damage(&mut self.rng), &mut self.rng)
        };
        node.end(disk, Some(starts_at));
        self.summary.crashes += 1;
        self.clients.node_ended(place, self.now);
        if self.change.as_ref().is_some_and(|change| change.place == place) {
            self.change = None;
        }
    }

    /// Ends all faults.
    fn heal(&mut self) {
        self.fault_at = None;
        self.cut.clear();
        self.plan.lost = 0;
        self.plan.duplicated = 0;
        self.plan.delay = Plan::good_network();
        self.pace = Pace::steady();
        for place in 0..self.nodes.len() {
            self.nodes[place].paused_until = 0;
            if self.nodes[place].has_faults {
                self.crash(place);
            }
            let node = &mut self.nodes[place];
            if let Some(machine) = &mut node.machine {
                machine.set_pace(self.pace);
                machine.slow_wal(0, 0);
            }
            if node.starts_at.is_some() {
                node.starts_at = Some(self.now);
            }
        }
    }

    /// Whether the member with the longest log is a voter as others know, and does not know it itself: a limit of the
    /// protocol (decision 6).
    fn waits_for_unaware_voter(&self) -> bool {
        let running =
            self.nodes.iter().filter_map(|node| Some((node.id.0, node.machine.as_ref()?.member().raft())));
        let end = |raft: &raft::Raft| {
            let last = raft.status().last;
            (raft.term_of(last), last)
        };
        let Some((longest, own)) = running.clone().max_by_key(|(_, raft)| end(raft)) else { return false };
        let is_voter = |raft: &raft::Raft| raft.conf_state().voters.contains(&longest);
        !is_voter(own) && running.clone().any(|(_, raft)| is_voter(raft))
    }

    /// The place of the leader with the highest term.
    fn leader(&self) -> Option<usize> {
        let places = self.nodes.iter().enumerate();
        let leaders = places.filter_map(|(place, node)| {
            let status = node.machine.as_ref()?.member().status();
            (status.role == Role::Leader && status.has_committed_in_term).then_some((status.term, place))
        });
        leaders.max().map(|(_, place)| place)
    }

    /// Whether every member serves, and has applied everything that is committed.
    fn is_converged(&self) -> bool {
        let Some(leader) = self.leader().and_then(|place| self.nodes[place].machine.as_ref()) else {
            return false;
        };
        let goal = leader.member().status();
        self.members().all(|node| {
            node.machine.as_ref().is_some_and(|machine| {
                let status = machine.member().status();
                status.last == goal.last
                    && status.commit == goal.last
                    && machine.member().applier().applied().0 == goal.last
                    && node.view.as_ref().is_some_and(|view| view.state.applied == goal.last)
                    && node.serves()
            })
        })
    }

    /// The nodes whose members belong to the cluster, as the leader knows it.
    fn members(&self) -> impl Iterator<Item = &SimNode> {
        let leader = self.leader().and_then(|place| self.nodes[place].machine.as_ref());
        self.nodes.iter().filter(move |node| {
            leader.is_some_and(|machine| machine.member().applier().cluster().member(node.id).is_some())
        })
    }

    /// The state that all members must agree on.
    fn agreed_state(&self) -> Result<crate::state::State, Text> {
        let mut first: Option<crate::state::State> = None;
        for node in self.members() {
            node.compare_voters()?;
            let Some(view) = &node.view else { return Err(format!("{} shows nothing", node.name).into()) };
            let state = crate::state::State::read(view, false)?;
            match &first {
                Some(first) if *first != state => {
                    return Err(format!("{} differs: {state:?} and {first:?}", node.name).into());
                }
                Some(_) => {}
                None => first = Some(state),
            }
        }
        Ok(first.ok_or_else(|| "no member is left".to_owned())?)
    }

    /// Whether all members and all clients agree about what has happened.
    fn verify(&mut self) -> Result<(), Text> {
        let first = self.agreed_state()?;
        self.clients.verify(&first.view)?;
        self.holders.verify(&first.view)?;
        let digest = format!("{:?} {} {}", first, self.now, self.wire_count);
        self.summary.digest.add(&digest);
        Ok(())
    }
}

#[cfg(test)]
mod catch_up_test;
#[cfg(test)]
mod priority_test;
#[cfg(test)]
mod release_test;
#[cfg(test)]
mod screen_test;
#[cfg(test)]
mod slow_disk_test;
#[cfg(test)]
mod tests;
