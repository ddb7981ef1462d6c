//! A cluster whose clients use the whole API through any member, with auth enabled: the request path of the server
//! ([`service`]) runs here in virtual time.
//!
//! A seed draws how many clients of each kind there are, often none.
//! After the setup, members fail one at a time, mostly the leader. A quorum always exists then, so no renewed lease may
//! expire and no read at a healthy member may time out. Then come all faults of [`crate::cluster`] at once, and at last
//! none. Throughout: reads are linearizable, a revoked permission holds at once, locks exclude, no lease expires before
//! its TTL, corruption checks raise no false alarm, and a write that failed with a retryable error is never applied.
//! Watchers get each event once, and none after a revocation. Limits are drawn from the seed, and all memory is returned.
//! Small requests starve no large one, and callers that give up on a lock leave no key. Each audit log has exactly the revisions
//! that its member has proposed. `episodes.rs` compares the result of every kind of request with a model.

mod audit_log;
mod bulk;
mod client;
mod driver;
mod episodes;
mod executor;
mod host;
mod invariants;
mod kv;
mod leases;
mod locks;
mod operator;
mod overload;
mod peers;
mod permissions;
mod rbac;
mod single_faults;
pub mod stateful_set;
pub mod switchover;
#[cfg(test)]
mod tests;
mod v2;
mod watch_host;
mod watch_stream;
mod watches;
mod world;

use crate::cluster::sim_node::SimNode;
use crate::cluster::{Cluster, ELECTION_NS, Preset, SECOND_NS, Text};
use std::collections::BTreeMap;
use std::rc::Rc;
pub(super) use world::{Phase, World};

/// What happened in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Successful requests, by RPC method or check.
    pub succeeded: BTreeMap<&'static str, u64>,
    /// Failed requests, by error message.
    pub failed: BTreeMap<String, u64>,
    /// How often rare situations occurred, such as a full memory budget or an early read.
    pub reached: BTreeMap<&'static str, u64>,
}

impl Summary {
    /// Adds another run.
    pub fn add(&mut self, other: Self) {
        let Self { succeeded, failed, reached } = other;
        succeeded.into_iter().for_each(|(name, count)| *self.succeeded.entry(name).or_default() += count);
        failed.into_iter().for_each(|(name, count)| *self.failed.entry(name).or_default() += count);
        reached.into_iter().for_each(|(name, count)| *self.reached.entry(name).or_default() += count);
    }
}

impl std::fmt::Display for Summary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (succeeded, failed): (u64, u64) = (self.succeeded.values().sum(), self.failed.values().sum());
        write!(f, "{succeeded} requests of {} kinds succeeded, {failed} failed", self.succeeded.len())?;
        self.reached.iter().try_for_each(|(name, count)| write!(f, "; {name}: {count}"))
    }
}

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Summary, String> {
    let cluster = Cluster::play(Preset::Api, seed).map_err(|failed| failed.to_string())?;
    let mut summary = cluster.world.map(|world| world.summary.take()).unwrap_or_default();
    summary.reached.extend(cluster.counts);
    Ok(summary)
}

pub(crate) fn run_counting(seed: u64) -> Result<super::rot::Counts, String> {
    run(seed).map(|summary| summary.reached)
}

/// Starts as many of `client` as one of the `counts` says.
fn spawn_some<F: Future<Output = ()> + 'static>(
    world: &Rc<World>,
    counts: &[u64],
    client: fn(Rc<World>) -> F,
) {
    (0..*world.pick(counts).unwrap_or(&0)).for_each(|_| world.executor.spawn(client(world.clone())));
}

impl Cluster {
    /// A member that is still comparing its history serves no client, so it has not recovered from the last fault.
    fn await_slow_hashes(&mut self) -> Result<(), Text> {
        if self.plan.features.hash_ns == 0 {
            return Ok(());
        }
        self.wait_for(10 * SECOND_NS, "slow hashes keep a member from serving", |it| {
            it.members().all(SimNode::serves)
        })
    }

    /// As a resize of their containers does to the members' buffers.
    fn change_memory_limits(&mut self, world: &World) {
        for machine in
            self.nodes.iter_mut().flat_map(|node| &mut node.machine).filter(|_| world.below(4) == 0)
        {
            let (mut buffer, shift) = (self.shape.flags.limits, world.below(4));
            buffer.bytes_soft = buffer.bytes_soft << shift >> 2;
            buffer.bytes_hard = buffer.bytes_hard << shift >> 2;
            machine.tell(node::Input::Resized { buffer, raft_cache_bytes_max: 1 << world.below(28) });
            world.reach("changed memory limit");
        }
    }

    /// Runs a client, and all that it spawns, to the end.
    fn run_alone(&mut self, world: &World, client: impl Future<Output = ()> + 'static) -> Result<(), Text> {
        world.executor.spawn(client);
        self.expect(if world.is_quiet.get() { 400 } else { 120 } * SECOND_NS, "requests do not end", |_| {
            world.executor.is_idle()
        })
    }

    /// Enables auth, starts the clients, and lets members fail one at a time.
    pub(super) fn start_api_clients(&mut self, world: &Rc<World>) -> Result<(), Text> {
        world.changes_members.set(!self.plan.damages_disks());
        world.has_auto_maintenance.set(self.plan.features.auto_maintenance);
        world.has_short_raft_log.set(self.plan.snapshots.1 <= 10);
        self.heal();
        self.plan.has_false_alarms = false;
        world.executor.spawn(rbac::set_up(world.clone()));
        self.expect(60 * SECOND_NS, "auth cannot be enabled", |_| world.phase() == Phase::SingleFaults)?;
        self.await_slow_hashes()?;
        spawn_some(world, &[1, 1, 3], kv::run);
        spawn_some(world, &[0, 0, 1, 3], leases::hold);
        spawn_some(world, &[0, 1, 3], leases::inspect);
        spawn_some(world, &[0, 0, 0, 3], locks::run);
        spawn_some(world, &[0, 0, 1, 4], operator::run);
        spawn_some(world, &[0, 0, 1, 3], rbac::run);
        spawn_some(world, &[0, 3], rbac::rotate_password);
        spawn_some(world, &[0, 0, 1], v2::run);
        spawn_some(world, &[0, 2], watches::idle);
        spawn_some(world, &[0, 1], watches::follow);
        spawn_some(world, &[0, 0, 1], bulk::run);
        spawn_some(world, &[0, 1], overload::flood);
        spawn_some(world, &[0, 0, 0, 0, 0, 1], episodes::run);
        self.run_for(SECOND_NS)?;
        // The next fault would have to wait for the slow hashes after the last.
        let most = if self.plan.features.hash_ns > SECOND_NS { 1 } else { 2 };
        for _ in 0..if self.plan.members >= 3 { world.below(most + 1) } else { 0 } {
            self.await_slow_hashes()?;
            self.single_fault(world)?;
        }
        world.enter(Phase::Chaos);
        self.change_memory_limits(world);
        Ok(())
    }

    /// The members have recovered: every request must get a response.
    pub(super) fn end_api_clients(&mut self, world: &Rc<World>) -> Result<(), Text> {
        self.run_for(2 * ELECTION_NS)?;
        self.await_slow_hashes()?;
        world.enter(Phase::Calm);
        let calm_since = self.now;
        self.run_for(3 * SECOND_NS)?;
        world.has_stopped.set(true);
        self.run_alone(world, async {})?;
        self.run_alone(world, operator::leave(world.clone()))?;
        match world.below(10) {
            0..3 => self.run_alone(world, overload::turnover(world.clone()))?,
            3..6 => {
                self.run_alone(world, locks::herd(world.clone()))?;
                self.run_alone(world, locks::check_herd(world.clone()))?;
            }
            6 => self.run_alone(world, watches::large_revision(world.clone()))?,
            _ => {}
        }
        self.run_alone(world, episodes::run_quietly(world.clone()))?;
        if world.ages {
            self.run_alone(world, episodes::age(world.clone()))?;
        }
        world.executor.spawn(rbac::tear_down(world.clone()));
        self.wait_for(30 * SECOND_NS, "the members do not converge", |it| {
            world.executor.is_idle() && it.is_converged()
        })?;
        for machine in self.members().flat_map(|node| &node.machine) {
            world.v2.borrow().verify(machine.member().applier().v2_store(), calm_since)?;
        }
        for host in world.hosts.borrow().values().chain(&*world.ended_hosts.borrow()) {
            host.audit_idle()?;
            if host.audit_log.verify(service::Host::settings(&**host).id)? > 0 {
                world.reach("audited revisions");
            }
            for other in world.hosts.borrow().values() {
                host.audit_log.verify_with(&other.audit_log, service::Host::settings(&**host).id)?;
            }
        }
        world.invariants.borrow().verify_retryable(&self.checker)?;
        (self.clients, self.world) = (world.history.take(), None);
        self.clients.have_stopped = true;
        Ok(())
    }
}
