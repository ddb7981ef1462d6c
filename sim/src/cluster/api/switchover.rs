//! Two sites: a primary of three members that archive to a distant target, and one or two standbys. Clients, switchovers
//! and promotions all go through the request path.
//!
//! `story.rs` has the course of a run, `faults.rs` and `operator.rs` its faults, and `checks.rs` the invariants. Archivers and
//! followers block on the target, so each runs on a thread of its own, in virtual time (`threads.rs`).

mod bucket;
mod checks;
mod clients;
mod faults;
mod operator;
mod process;
mod standby;
mod story;
#[cfg(test)]
mod tests;
mod threads;

use super::World;
use super::host::SimHost;
use crate::cluster::features::Drawn;
use crate::cluster::rot::Counts;
use crate::cluster::sim_node::SimNode;
use crate::cluster::{Cluster, Plan, SECOND_NS, Text};
use crate::crash::guarded;
use crate::machine::{Delay, Seen};
use bucket::{Distance, Target};
use checks::Checks;
use faults::Incident;
pub(super) use process::Process;
use standby::StandbyNode;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use stdx::Instant;
use stdx::prng::Prng;

/// Nothing that must end takes longer, with the slow target and after any fault.
const TIMEOUT_NS: u64 = 300 * SECOND_NS;
/// For so long the load is full before each seal.
const FULL_LOAD_NS: u64 = SECOND_NS / 2;

/// What happened in some runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    pub(crate) counts: Counts,
}

impl Summary {
    /// Adds another run.
    pub fn add(&mut self, other: Self) {
        other.counts.into_iter().for_each(|(name, count)| *self.counts.entry(name).or_default() += count);
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.counts.iter().try_for_each(|(name, count)| write!(f, "{count} {name}; "))
    }
}

/// Runs the sites of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Summary, String> {
    let mut sites = TwoSites::new(seed);
    let outcome = guarded(|| sites.run());
    let (shared, at_ms) = (&sites.shared, sites.cluster.now / 1_000_000);
    shared.world.shut_down();
    outcome.map_err(|Text(what)| {
        format!("switchover seed {seed}, at {at_ms} ms: {what}; {:?}", shared.scenario)
    })?;
    let mut counts = shared.world.summary.take().reached;
    counts.extend(&sites.cluster.counts);
    counts.insert("acknowledged puts", shared.checks.borrow().put_times.len() as u64);
    Ok(Summary { counts })
}

#[derive(Clone, Copy, Debug)]
struct Scenario {
    distance: Distance,
    /// `--backup-max-lag`.
    max_lag_ns: u64,
    has_auth: bool,
    has_faults: bool,
    /// Without full load, a run costs a fraction of the CPU time.
    is_busy: bool,
    standbys: usize,
    /// An outage of the target may outlast the WAL, so that the standby needs a new base snapshot.
    has_short_wal: bool,
    /// The run ends with the loss of the primary, and not with a switchover.
    loses_site: bool,
}

impl Scenario {
    fn draw(rng: &mut Prng) -> Self {
        let (loses_site, has_faults) = (rng.chance(1, 6), rng.chance(5, 6));
        let distance =
            [Distance::NEARBY, Distance::NEARBY, Distance::REGIONAL, Distance::SLOW][rng.below(4) as usize];
        Self {
            distance: if loses_site && rng.chance(1, 2) { Distance::SLOW } else { distance },
            max_lag_ns: if rng.chance(2, 3) { SECOND_NS } else { 5 * SECOND_NS },
            has_auth: rng.chance(1, 2),
            has_faults,
            is_busy: !has_faults || rng.chance(1, 3),
            standbys: if has_faults && !loses_site && rng.chance(2, 3) { 2 } else { 1 },
            has_short_wal: has_faults && !loses_site && rng.chance(1, 3),
            loses_site,
        }
    }
}

/// Where a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Destination {
    Primary,
    Standby(usize),
}

/// What tasks know of a standby.
#[derive(Default)]
struct StandbyAccess {
    /// While its process runs.
    host: RefCell<Option<Rc<SimHost>>>,
    /// The highest Raft index that any of its processes has seen in a listing.
    listed: Arc<AtomicU64>,
}

/// What clients, commands and the loop share.
pub(in crate::cluster) struct Shared {
    world: Rc<World>,
    scenario: Scenario,
    target: Arc<Target>,
    standbys: Vec<StandbyAccess>,
    checks: RefCell<Checks>,
    has_faults: Cell<bool>,
    /// By their time.
    incidents: RefCell<BTreeMap<(u64, u64), Incident>>,
    /// The site that has served a client last.
    serving: Cell<Destination>,
    /// Runs with faults are long, so their load is full only around each step of a command.
    full_load_until: Cell<u64>,
    puts_in_flight: Cell<u32>,
    /// The commands that run, and their requests in flight.
    commands: Cell<u32>,
    requests: Cell<u32>,
    /// A request to change the seal waits for another command's.
    awaits_rival: Cell<bool>,
}

impl Shared {
    fn places(&self) -> impl Iterator<Item = Destination> + use<> {
        std::iter::once(Destination::Primary).chain((0..self.standbys.len()).map(Destination::Standby))
    }

    /// Any member at `place` that accepts a connection.
    fn connect(&self, place: Destination) -> Option<Rc<SimHost>> {
        let accepts = |host: &&Rc<SimHost>| host.serves_clients.get();
        match place {
            Destination::Primary => {
                self.world.pick(self.world.hosts.borrow().values().filter(accepts)).cloned()
            }
            Destination::Standby(number) => {
                self.standbys[number].host.borrow().as_ref().filter(accepts).cloned()
            }
        }
    }

    fn raise_load(&self) {
        self.full_load_until
            .set(self.full_load_until.get().max(self.world.now() + FULL_LOAD_NS + SECOND_NS / 10));
    }

    fn is_load_full(&self) -> bool {
        self.scenario.is_busy && self.world.now() < self.full_load_until.get()
    }

    /// Takes an output of a member of the primary, before its host does.
    pub(super) fn see_primary(&self, host: &Rc<SimHost>, node: &SimNode, seen: &Seen) -> Result<(), String> {
        let (member, now) = (node.machine.as_ref().expect("it runs").member(), self.world.now());
        match seen {
            Seen::View(view) => {
                let process = &host.process;
                process.view.lock().replace(Arc::new((**view).clone()));
                process.feed.booted(member);
                process.feed.record(member, Instant::from_nanos(now), process.wall_ns(now));
                if host.is_installing.get() && member.applier().is_sealed() {
                    self.world.reach("snapshots of a sealed primary");
                }
                self.checks.borrow_mut().see_primary(member, view, now)?;
            }
            Seen::Ready if !host.serves_clients.get() => {
                process::start_archiver(self, host, node.disk.clone());
            }
            _ => {}
        }
        Ok(())
    }
}

/// The loop.
struct TwoSites {
    cluster: Cluster,
    standbys: Vec<StandbyNode>,
    shared: Rc<Shared>,
}

impl TwoSites {
    fn new(seed: u64) -> Self {
        let mut rng = Prng::new(seed);
        let scenario = Scenario::draw(&mut rng);
        let mut features = Drawn::draw(seed).with_failover();
        // Go etcd cannot be sealed, and the checks need the whole history.
        (features.has_silent_member, features.all_are_silent, features.auto_compaction) =
            (false, false, false);
        (features.archives, features.hash_ns) = (true, 0);
        let snapshots = if scenario.is_busy { (200, 20) } else { (20, 2) };
        let plan = Plan { members: 3, clients: 0, snapshots, features, ..Plan::draw(&mut rng) };
        // The archivers are those of `process.rs`.
        let mut cluster = Cluster { archive: None, ..Cluster::with_plan(seed, rng, plan) };
        cluster.draw_transient_faults();
        // A run has only a few faults, which cannot cancel each other.
        cluster.plan.weights = Plan::weights_of(&[crate::cluster::faults::Family::Transient]);
        cluster.heal();
        // In order, as over TCP.
        (cluster.plan.delay, cluster.plan.has_false_alarms) =
            (Delay { min_ns: 250_000, max_ns: 250_000 }, false);
        let flags = &mut cluster.shape.flags;
        flags.limits = backend::Limits {
            interval: Duration::from_nanos(SECOND_NS / 10),
            operations: 10_000,
            bytes_soft: 1 << 20,
            bytes_hard: 8 << 20,
        };
        (flags.segment_size_bytes, flags.retention.wals) =
            if scenario.has_short_wal { (32 << 10, 2) } else { (128 << 10, 0) };
        let target =
            Target { objects: Default::default(), distance: scenario.distance, hangs_until: 0.into() };
        let shared = Rc::new(Shared {
            world: Rc::new(World::new(seed)),
            scenario,
            target: Arc::new(target),
            standbys: std::iter::repeat_with(StandbyAccess::default).take(scenario.standbys).collect(),
            checks: RefCell::default(),
            has_faults: Cell::default(),
            incidents: RefCell::default(),
            serving: Cell::new(Destination::Primary),
            full_load_until: Cell::default(),
            puts_in_flight: Cell::default(),
            commands: Cell::default(),
            requests: Cell::default(),
            awaits_rival: Cell::default(),
        });
        (cluster.world, cluster.switchover) = (Some(shared.world.clone()), Some(shared.clone()));
        let standbys =
            (0..scenario.standbys).map(|number| StandbyNode::new(number, &shared, cluster.shape)).collect();
        Self { cluster, standbys, shared }
    }

    /// Lets the next event happen, at whichever site. Returns false if none is due by `until`.
    fn step(&mut self, until: u64) -> Result<bool, Text> {
        let (primary_at, event) = self.cluster.next_event().expect("connections are always checked again");
        let standbys = self.standbys.iter().enumerate();
        let standby = standbys.filter_map(|(number, standby)| Some((standby.next_due()?, number))).min();
        let incident_at = self.shared.incidents.borrow().first_key_value().map(|((at, _), _)| *at);
        let at = [standby.map(|(at, _)| at), incident_at].into_iter().flatten().fold(primary_at, u64::min);
        let now = self.cluster.now.max(at.min(until));
        self.cluster.now = now;
        self.shared.world.executor.pass_to(now);
        if at > until {
            return Ok(false);
        }
        if at == primary_at {
            self.cluster.act(event)?;
        } else if let Some((_, number)) = standby.filter(|(due, _)| *due == at) {
            self.standbys[number].step(now)?;
        } else {
            let (_, incident) = self.shared.incidents.borrow_mut().pop_first().expect("one is due");
            self.happen(incident)?;
            self.cluster.serve_hosts()?;
        }
        self.standbys.iter_mut().try_for_each(|standby| standby.serve(now))?;
        self.shared.world.check()?;
        Ok(true)
    }

    /// Returns whether `is_done` holds by `until`.
    fn run_until(&mut self, until: u64, is_done: impl Fn(&Self) -> bool) -> Result<bool, Text> {
        while !is_done(self) {
            if !self.step(until)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn run_for(&mut self, duration_ns: u64) -> Result<(), Text> {
        self.run_until(self.cluster.now + duration_ns, |_| false).map(drop)
    }

    /// Checks `holds` every few milliseconds, and fails with `otherwise` after the timeout.
    fn await_state(&mut self, otherwise: &str, holds: impl Fn(&Self) -> bool) -> Result<(), Text> {
        let until = self.cluster.now + TIMEOUT_NS;
        while !holds(self) {
            if self.cluster.now >= until {
                return Err(self.explain(otherwise));
            }
            self.run_for(SECOND_NS / 100)?;
        }
        Ok(())
    }

    /// Runs `task` to its end.
    fn complete<T: 'static>(
        &mut self,
        otherwise: &str,
        task: impl Future<Output = Result<T, String>> + 'static,
    ) -> Result<T, Text> {
        let slot = Rc::new(RefCell::new(None));
        let filled = slot.clone();
        self.shared.world.executor.spawn(async move { drop(filled.replace(Some(task.await))) });
        self.run_until(self.cluster.now + TIMEOUT_NS, |_| slot.borrow().is_some())?;
        slot.take().unwrap_or_else(|| Err(otherwise.to_owned())).map_err(|what| self.explain(&what))
    }

    fn explain(&self, what: &str) -> Text {
        let hosts = self.shared.standbys.iter().filter_map(|standby| standby.host.borrow().clone());
        let now = self.cluster.now;
        let statuses =
            hosts.filter_map(|host| Some(host.process.standby.as_ref()?.status(Instant::from_nanos(now), 0)));
        self.cluster.explain(&format!("{what}; {:?}", statuses.collect::<Vec<_>>()))
    }
}
