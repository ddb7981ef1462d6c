//! A cluster of members with disks, a network and clients, everything drawn from a seed.
//!
//! `plan.rs` draws the size, settings, workload and faults of a run, and `story.rs` plays it. This file has the event loop.
//! `promises.rs` checks every message and `checker.rs` every member after each step; `clients.rs` judges every response, and
//! `leases.rs` the lives of leases.

pub mod api;
mod backup;
mod checker;
mod clients;
mod conduct;
mod disaster;
pub(crate) mod durable;
mod elections;
pub mod emptied;
mod faults;
mod features;
pub mod history;
mod leases;
pub mod liveness;
mod lost_wal;
mod maintenance;
mod members;
mod network;
mod plan;
mod promises;
mod reconfiguration;
mod recovery;
pub mod rejoin;
mod retention;
pub mod rot;
mod runtime;
mod sim_node;
mod space;
mod story;
mod summary;
mod users;
mod watchers;

use crate::crash::{Panicked, is_one_line};
use crate::machine::{Driving, End, Machine, Pace, Seen};
use crate::shape::Shape;
use checker::Checker;
use clients::Clients;
use faults::Moment;
use leases::Holders;
use network::Parcel;
use node::{Failure, Input, Reply, View};
use plan::{Plan, Preset};
use raft::Role;
use sim_node::SimNode;
use std::collections::BTreeMap;
use std::rc::Rc;
use stdx::prng::Prng;
pub use summary::{Failed, Summary};
use types::{LogIndex, MemberId, RequestId};

const SECOND_NS: u64 = 1_000_000_000;
/// An election timeout of the members.
const ELECTION_NS: u64 = SECOND_NS;

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first thing that is wrong.
pub fn run(seed: u64) -> Result<Summary, Failed> {
    Ok(Cluster::play(Preset::Any, seed)?.summary())
}

pub(crate) fn run_any(seed: u64) -> Result<rot::Counts, String> {
    run_preset(Preset::Any, seed)
}

fn run_preset(preset: Preset, seed: u64) -> Result<rot::Counts, String> {
    let mut cluster = Cluster::play(preset, seed).map_err(|failed| failed.to_string())?;
    cluster.counts.extend(cluster.summary().counts());
    Ok(cluster.counts)
}

/// What was wrong, in words.
#[derive(Debug)]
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
    /// The same for pods that each have a stale DNS record of the other.
    unresolved: Vec<(MemberId, MemberId)>,
    /// After this time, the next fault ends the partitions.
    cut_until: u64,
    fault_at: Option<u64>,
    /// A bit for each [`Moment`] that a fault waits for.
    awaited: u16,
    /// When members are told again who is connected.
    connections_at: u64,
    clients: Clients,
    holders: Holders,
    checker: Checker,
    conduct: conduct::Conduct,
    /// What watchers were told of each revision.
    told: watchers::Told,
    /// The members at the highest entry that any member has applied.
    newest: Option<(LogIndex, std::sync::Arc<membership::Cluster>)>,
    /// The requested membership changes whose outcome is unknown, by place and request.
    changes: BTreeMap<(usize, RequestId), membership::Change>,
    /// The places of the members that are replacing themselves, and whether they have a WAL again.
    rejoining: Vec<(usize, bool)>,
    /// Whether [`Cluster::tend`] runs.
    is_tended: bool,
    /// Set together with a failure that it excuses.
    excuse: Option<crate::excuses::Excuse>,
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
    archive: Option<backup::Archive>,
    summary: Summary,
}

impl Cluster {
    fn with_plan(seed: u64, rng: Prng, plan: Plan) -> Self {
        let mut shape = Shape { flags: plan.flags, ..Shape::small() };
        shape.flags.snapshot_count = plan.snapshots.0;
        let names: Vec<String> = (1..=plan.members).map(|number| format!("m{number}")).collect();
        let founders: Vec<(String, Vec<String>)> =
            names.iter().map(|name| (name.clone(), vec![format!("http://{name}:2380")])).collect();
        let mut nodes: Vec<_> =
            names.iter().map(|name| SimNode::new(name, &founders, None).with_plan(&plan)).collect();
        nodes[0].is_silent |= plan.features.has_silent_member;
        Self {
            clients: Clients::new(plan.clients, plan.load),
            holders: Holders::new(plan.clients, seed),
            fault_at: Some(2 * SECOND_NS),
            connections_at: 0,
            rng,
            archive: plan.features.archives.then(Default::default),
            shape,
            pace: plan.pace,
            counts: plan.features.names().map(|name| (name, 1)).collect(),
            plan,
            now: 0,
            nodes,
            wire: BTreeMap::new(),
            wire_count: 0,
            cut: Vec::new(),
            unresolved: Vec::new(),
            checker: Checker::default(),
            conduct: conduct::Conduct::default(),
            told: watchers::Told::new(),
            cut_until: 0,
            awaited: 0,
            newest: None,
            changes: BTreeMap::new(),
            rejoining: Vec::new(),
            is_tended: false,
            excuse: None,
            world: None,
            switchover: None,
            stateful_set: None,
            rolled_back: None,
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

    /// A failure, with the state of each member.
    fn explain(&self, what: &str) -> Text {
        let describe = |node: &SimNode| {
            let status = node.member().map_or("down".into(), |it| it.raft().describe().to_string());
            format!("; {} {} {:?}: {status}", node.name, node.id, node.standing)
        };
        Text(what.to_owned() + &self.nodes.iter().map(describe).collect::<String>())
    }

    fn run_until(&mut self, until: u64) -> Result<(), Text> {
        self.run_for(until.saturating_sub(self.now))
    }

    fn run_for(&mut self, span_ns: u64) -> Result<(), Text> {
        self.reaches(span_ns, |_| false).map(drop)
    }

    /// Runs until `is_done`, and returns whether that was within `span_ns`.
    fn reaches(&mut self, span_ns: u64, is_done: impl Fn(&Self) -> bool) -> Result<bool, Text> {
        let until = self.now + span_ns;
        while !is_done(self) {
            let (at, event) = self.next_event().expect("connections are always checked again");
            self.now = self.now.max(at.min(until));
            if at > until {
                return Ok(false);
            }
            self.act(event)?;
        }
        Ok(true)
    }

    /// Fails with `what` unless `is_done` within `span_ns`.
    fn expect(&mut self, span_ns: u64, what: &str, is_done: impl Fn(&Self) -> bool) -> Result<(), Text> {
        if self.reaches(span_ns, is_done)? { Ok(()) } else { Err(self.explain(what)) }
    }

    /// The same, where slow hashes extend the time.
    fn wait_for(&mut self, span_ns: u64, what: &str, is_done: impl Fn(&Self) -> bool) -> Result<(), Text> {
        let began_at = self.now;
        self.reaches(span_ns + self.plan.features.hash_rounds_ns(), &is_done)?;
        self.expect(self.restarted_rounds_ns(began_at), what, is_done)
    }

    /// The time left for slow hashes of starting members that have installed a snapshot after `since`. That replaces the state which they
    /// were comparing, so their rounds begin again. A wait adds this once, at its end.
    fn restarted_rounds_ns(&self, since: u64) -> u64 {
        let starting = self.nodes.iter().filter(|node| node.standing.is_starting());
        let restarted_at = starting.map(|node| node.restarted_at).max().filter(|at| *at > since);
        restarted_at.map_or(0, |at| (at + self.plan.features.hash_rounds_ns()).saturating_sub(self.now))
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
        let network = wire.into_iter().chain([(self.connections_at, Event::Connections)]);
        let actors = [client, holder, task, fault].into_iter().flatten();
        network.chain(due).chain(starts).chain(actors).min_by_key(|(at, _)| *at)
    }

    fn act(&mut self, event: Event) -> Result<(), Text> {
        match event {
            Event::Deliver => self.deliver(),
            Event::Node(place) if self.nodes[place].recovering.is_some() => self.recover(place),
            Event::Node(place) => self.drive(place, Machine::step),
            Event::Start(place) => self.start(place),
            Event::Client(client) => self.let_client_act(client),
            Event::Holder(holder) => self.let_holder_act(holder),
            Event::Fault => self.disturb(),
            Event::Connections => {
                self.look_at_connections()?;
                self.step_archivers()?;
                if self.is_tended { self.tend() } else { Ok(()) }
            }
            Event::Task => self.run_task(),
        }?;
        self.serve_hosts()
    }

    /// Does `act` to the member at `place`, if one runs, and polls it.
    fn drive<T>(&mut self, place: usize, act: impl FnOnce(&mut Machine) -> T) -> Result<(), Text> {
        let Some(machine) = &mut self.nodes[place].machine else { return Ok(()) };
        machine.pass_to(self.now);
        act(machine);
        self.poll(place)
    }

    /// Lets a member do what it can, and looks at it.
    fn poll(&mut self, place: usize) -> Result<(), Text> {
        self.checker.note_voters(&self.nodes[place], self.now);
        loop {
            let Some(machine) = &mut self.nodes[place].machine else { return Ok(()) };
            let seen = machine.poll();
            self.observe(place)?;
            let Some(seen) = seen else { break };
            let taken = self.take(place, seen);
            taken.or_else(|failure| self.take_failed_read(place, failure))?;
        }
        self.look(place)?;
        let end = self.nodes[place].machine.as_ref().and_then(|machine| machine.end().cloned());
        end.map_or(Ok(()), |end| self.ended(place, &end))
    }

    fn look(&mut self, place: usize) -> Result<(), Text> {
        let led = self.nodes[place].seen.led;
        if self.rolled_back.is_none() {
            self.checker.look(&mut self.nodes[place])?;
            self.check_conduct(place)?;
            self.checker.note_voters(&self.nodes[place], self.now);
        }
        if self.nodes[place].seen.led != led {
            self.reach(Moment::Election, place);
        }
        Ok(())
    }

    fn take(&mut self, place: usize, seen: Seen) -> Result<(), Text> {
        self.show_host(place, &seen)?;
        match seen {
            Seen::View(_) | Seen::Replies(_) | Seen::ReadsReady(_) | Seen::Ready
                if self.rolled_back.is_some() =>
            {
                self.judge_after_rollback(place, seen)?;
            }
            Seen::View(view) => self.take_view(place, view)?,
            Seen::Replies(replies) => replies.into_iter().try_for_each(|it| self.take_reply(place, it))?,
            // A member under repair rejects them.
            Seen::ReadsReady(_) if self.nodes[place].is_damaged && self.nodes[place].view.is_none() => {}
            Seen::ReadsReady(ids) => {
                self.look(place)?;
                for id in ids {
                    if let Some(began_at) = self.clients.began_at(place, id) {
                        self.checker.check_confirmed(&self.nodes[place], began_at)?;
                    }
                    let view = self.nodes[place].view.as_deref().map(|it| (it, it.state.store.revision()));
                    self.clients.read_as(place, id, view, self.now)?;
                }
            }
            Seen::SentSnapshot(snapshot) => self.send_snapshot(place, &snapshot)?,
            Seen::Sent(messages) => {
                self.check_messages(place, &messages)?;
                self.send_all(place, messages)?;
            }
            Seen::Ready => self.check_ready(place)?,
            Seen::OwnEntries { .. } => {}
        }
        Ok(())
    }

    fn take_view(&mut self, place: usize, view: Box<View>) -> Result<(), Text> {
        if self.newest.as_ref().is_none_or(|(applied, _)| *applied < view.state.applied) {
            let (applied, cluster) = (view.state.applied.0, &view.state.cluster);
            for node in self.nodes.iter_mut().filter(|node| node.published_at.is_none()) {
                node.published_at =
                    cluster.member(node.id).filter(|it| !it.client_urls.is_empty()).map(|_| applied);
            }
            self.checker.has_had_pair |= applied >= self.plan.members && cluster.voters().count() == 2;
            let before = self.newest.replace((view.state.applied, view.state.cluster.clone()));
            if let Some((_, before)) = before.as_ref().filter(|(_, it)| !std::sync::Arc::ptr_eq(it, cluster))
            {
                reconfiguration::check_members(before, cluster)?;
            }
            if before.is_some_and(|(_, before)| before.voters().count() != cluster.voters().count()) {
                self.reach(Moment::Change, place);
            }
        }
        if self.world.is_none() {
            self.clients.publish(view.state.store.revision());
        }
        let has_rot = self.nodes.iter().any(|node| node.is_damaged);
        self.feed_archiver(place)?;
        let node = &mut self.nodes[place];
        if std::mem::replace(&mut node.shown, view.state.applied) > node.shown {
            return Err(format!("{} shows readers an older state than before", node.name).into());
        }
        let compare =
            if has_rot && self.world.is_none() { Checker::compare_always } else { Checker::compare };
        compare(&mut self.checker, node.id, node.view.insert(view))?;
        self.look_at_leases(place)?;
        self.watch(place)
    }

    fn take_reply(&mut self, place: usize, reply: Reply) -> Result<(), Text> {
        self.check_reply(place, &reply)?;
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
        self.trace(|| format!("{} ends: {end:?}", self.nodes[place].name));
        let (was_removed, is_sole) = (self.is_removed(self.nodes[place].id), self.nodes.len() == 1);
        let node = &mut self.nodes[place];
        match end {
            End::Restarts => {
                node.restarted_at = self.now;
                // A founder that starts over may crash while it has no WAL.
                node.has_lost_wal |=
                    node.joining.is_none() && node.member().is_some_and(|it| it.raft().is_blank());
                self.begin_recovery(place)
            }
            End::Halted(error) if node.has_faults && is_one_line(&error.to_string()) => {
                self.summary.halts += 1;
                self.crash(place);
                Ok(())
            }
            // Its next start shows whether it had a reason.
            End::Halted(node::Fatal::Boot(node::BootError::Unrepairable {
                wal_reaches_back: true, ..
            })) if is_sole && node.is_damaged => {
                self.kill(place, Some(0));
                Ok(())
            }
            End::Stopped if node.is_stopping => {
                self.summary.stops += 1;
                self.stopped(place)
            }
            End::Removed if was_removed => {
                node.is_gone = true;
                self.kill(place, None);
                Ok(())
            }
            End::Halted(error) => Err(format!("{} has halted: {error}", node.name).into()),
            end => Err(format!("{} has ended: {end:?}", node.name).into()),
        }
    }

    fn start(&mut self, place: usize) -> Result<(), Text> {
        self.follow_lost_index(place)?;
        if self.nodes[place].has_lost_wal && !self.decide_start(place)? {
            return Ok(());
        }
        let node = &mut self.nodes[place];
        self.summary.recoveries += u64::from(node.disk.op_count() > 0 || !node.disk.files().is_empty());
        node.must_reach = Some(if node.forces_new_cluster { 0 } else { self.checker.last_committed() });
        self.plan.disk_bytes.inspect(|bytes| node.disk.set_capacity(Some(*bytes)));
        self.lose_history_file(place)?;
        self.limit_clients(place);
        let driving = self.driving();
        self.trace(|| format!("{} {} starts", self.nodes[place].name, self.nodes[place].id));
        self.reach(Moment::Boot, place);
        let node = &mut self.nodes[place];
        node.start(self.now, &self.shape, driving)?;
        let (applied, stopped_at) = (node.member().map(|it| it.applier().applied().0), node.stopped_at);
        if let Some(applied) = applied.filter(|applied| *applied < stopped_at) {
            return Err(format!("{} stopped at entry {stopped_at} and starts at {applied}", node.name).into());
        }
        self.poll(place)
    }

    fn driving(&mut self) -> Driving {
        Driving { pace: self.pace, rng: Prng::new(self.rng.next_u64()) }
    }

    fn count(&mut self, what: &'static str) {
        self.trace(|| what.into());
        *self.counts.entry(what).or_default() += 1;
    }

    fn trace(&self, line: impl FnOnce() -> String) {
        crate::modes::trace(self.now, line);
    }

    fn tell(&mut self, place: usize, input: Input) -> Result<(), Text> {
        self.note_input(place, &input);
        let node = &mut self.nodes[place];
        if let Some(runtime) = &mut node.recovering {
            runtime.handle(input);
            return self.recover(place);
        }
        let Some(machine) = node.awake(self.now) else {
            return Ok(());
        };
        machine.pass_to(self.now);
        machine.tell(input);
        if node.batch_at == Some(self.now) { Ok(()) } else { self.poll(place) }
    }

    /// Sends a request whose response nobody waits for.
    fn request(&mut self, place: usize, input: impl FnOnce(RequestId) -> Input) -> Result<(), Text> {
        let Some(machine) = &mut self.nodes[place].machine else { return Ok(()) };
        let id = machine.request_id();
        self.tell(place, input(id))
    }

    /// A member has stopped as it was asked to: everything that it has applied is durable.
    fn stopped(&mut self, place: usize) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let Some(machine) = &node.machine else { return Ok(()) };
        let applier = machine.member().applier();
        let durable = applier.durable_index();
        // A member commits nothing to a backend that it has found unreadable. Its next start replays the WAL.
        let is_quarantined = (node.has_faults || node.is_damaged) && machine.member().corruption().is_some();
        let applied = if is_quarantined { durable } else { applier.applied().0 };
        // A received snapshot that has replaced the Raft log covers the rest, as the next start must show.
        if applied != durable && machine.member().raft().term_of(applied).is_some() {
            let what = format!("{} stopped at entry {applied} with the file at {durable}", node.name);
            return Err(what.into());
        }
        let disk = node.disk.crash(vfs::mem::Damage::LoseAll, &mut self.rng);
        let starts_at = (!node.is_gone).then(|| self.now + self.rng.below(self.plan.downtime_ns / 2));
        node.end(disk, starts_at);
        node.stopped_at = applied;
        self.clients.node_ended(place, self.now);
        Ok(())
    }

    /// The place of the leader with the highest term.
    fn leader(&self) -> Option<usize> {
        let leaders = self.nodes.iter().enumerate().filter_map(|(place, node)| {
            let status = node.member()?.status();
            (status.role == Role::Leader && status.has_committed_in_term).then_some((status.term, place))
        });
        leaders.max().map(|(_, place)| place)
    }

    fn leading_member(&self) -> Option<&node::Node> {
        self.nodes[self.leader()?].member()
    }

    /// The nodes whose members belong to the cluster, as the leader knows it.
    fn members(&self) -> impl Iterator<Item = &SimNode> {
        let listed = self.leading_member().map(|leader| leader.applier().cluster());
        self.nodes.iter().filter(move |node| listed.is_some_and(|it| it.member(node.id).is_some()))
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
mod script;
#[cfg(test)]
mod slow_disk_test;
#[cfg(test)]
mod sole_voter_test;
#[cfg(test)]
mod tests;
