//! The members are the pods of a StatefulSet, and follow it with [`service::stateful_set`] while clients write.
//!
//! `story.rs` has the course of a run and its faults, `kubelet.rs` the life of a pod, `process.rs` a member's part and the API
//! server, `names.rs` DNS, and `checks.rs` the invariants. `founding.rs` is a model of its own, without Raft, of pods that start empty.

mod checks;
mod founding;
mod joining;
mod kubelet;
mod names;
mod process;
mod story;
#[cfg(test)]
mod tests;

use super::World;
use crate::cluster::features::Drawn;
use crate::cluster::rot::Counts;
use crate::cluster::sim_node::SimNode;
use crate::cluster::{Cluster, Plan, SECOND_NS, Text};
use crate::crash::guarded;
use crate::machine::Delay;
use kubelet::Slot;
use membership::stateful_set::Pods;
use process::ApiFault;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use stdx::prng::Prng;

const REPLICAS_MAX: u32 = 7;
/// The member that is no pod of the set. It has the name of such a pod, in another namespace.
const OUTSIDER: u32 = 9;
/// Between two rounds of the controller, the kubelet and the checks.
const TICK_NS: u64 = SECOND_NS / 20;

fn name_of(ordinal: u32) -> String {
    format!("etcd-{ordinal}")
}

fn urls_of(ordinal: u32) -> Vec<String> {
    let namespace = if ordinal == OUTSIDER { "other" } else { "default" };
    vec![format!("http://{}.etcd.{namespace}.svc:2380", name_of(ordinal))]
}

/// The reverse of [`urls_of`]. The checks do not rely on [`Pods::ordinal_at`].
fn ordinal_of(member: &membership::Member) -> u32 {
    u32::from(member.peer_urls[0].as_bytes()["http://etcd-".len()] - b'0')
}

/// The pods as the one with this ordinal derives them.
fn pods_of(ordinal: u32) -> Pods {
    Pods::new("etcd", &name_of(ordinal), &urls_of(ordinal)).expect("these are the flags of a pod")
}

/// Runs the StatefulSet of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    let mut counts = guarded(|| founding::run(seed))
        .map_err(|what: String| format!("StatefulSet seed {seed}, founding: {what}"))?;
    let mut release = Release::new(seed);
    let outcome = guarded(|| release.run());
    let (shared, at_ms) = (&release.shared, release.cluster.now / 1_000_000);
    shared.world.shut_down();
    let outcome = outcome.or_else(|what| release.cluster.excuse.map(|it| it.grant(&mut counts)).ok_or(what));
    outcome.map_err(|Text(what)| format!("StatefulSet seed {seed}, at {at_ms} ms: {what}"))?;
    counts.extend(shared.world.summary.take().reached);
    counts.extend(release.cluster.summary().counts());
    counts.extend(release.cluster.counts);
    Ok(counts)
}

/// What clients, the members' tasks and the loop share.
pub(in crate::cluster) struct Shared {
    world: Rc<World>,
    /// By this factor the network, the disks, the API server and the kubelet are slower. Timeouts stay.
    slowness: u64,
    /// `spec.replicas`.
    replicas: Cell<u32>,
    /// By the ordinal of the pod that meets them.
    api_faults: [Cell<Option<ApiFault>>; REPLICAS_MAX as usize],
    /// The leader may change only by a transfer.
    forbids_elections: Cell<bool>,
    /// From its SIGTERM on, a pod has only its Raft streams.
    has_sidecars: Cell<bool>,
    /// New pods cannot call the Cluster API, so only the leader can add and promote them.
    lacks_credentials: bool,
}

impl Shared {
    /// Up to `max_ms`, or longer in a slow run.
    fn draw_ns(&self, max_ms: u64) -> u64 {
        self.world.below(max_ms * 1_000_000 * self.slowness)
    }
}

/// The loop: one StatefulSet and its cluster.
struct Release {
    cluster: Cluster,
    shared: Rc<Shared>,
    /// One for each ordinal, and maybe one for the outsider.
    slots: Vec<Slot>,
    episode: story::Episode,
    caches: names::Caches,
    /// When the cluster was last seen to have a leader.
    led_at: u64,
}

impl Release {
    fn new(seed: u64) -> Self {
        let mut rng = Prng::new(seed);
        let replicas = [1, 2, 3, 3, 3, 5, 5, 7][rng.below(8) as usize];
        let (outsider, slowness) =
            (rng.chance(1, 5).then_some(OUTSIDER), if rng.chance(1, 4) { 10 } else { 1 });
        let founders: Vec<_> = (0..replicas).chain(outsider).collect();
        let mut cluster = new_cluster(seed, rng, &founders);
        let shared = Rc::new(Shared {
            world: Rc::new(World::new(seed)),
            slowness,
            replicas: Cell::new(replicas),
            api_faults: Default::default(),
            forbids_elections: Cell::default(),
            has_sidecars: Cell::default(),
            lacks_credentials: outsider.is_none() && seed % 4 == 1,
        });
        outsider.inspect(|_| shared.world.reach("runs with an outsider"));
        if slowness > 1 {
            shared.world.reach("slow runs");
        }
        (cluster.world, cluster.stateful_set) = (Some(shared.world.clone()), Some(shared.clone()));
        let slot =
            |ordinal| Slot { ordinal, volume: founders.iter().position(|it| *it == ordinal), pod: None };
        let slots = (0..REPLICAS_MAX).chain(outsider).map(slot).collect();
        cluster.trace(|| format!("founders {founders:?} at slowness {slowness}, {:?}", cluster.plan));
        let mut release = Self {
            cluster,
            shared,
            slots,
            episode: story::Episode::default(),
            caches: names::Caches::new(seed),
            led_at: 0,
        };
        release.heal();
        release
    }

    /// Ends all faults. A slow run stays slow.
    fn heal(&mut self) {
        let (cluster, slowness) = (&mut self.cluster, self.shared.slowness);
        self.shared.api_faults.iter().for_each(|fault| fault.set(None));
        cluster.heal();
        cluster.hasten_network();
        cluster.plan.has_false_alarms = false;
        let pace = &mut cluster.pace;
        for delay in [
            &mut pace.log_sync,
            &mut pace.backend_sync,
            &mut pace.news,
            &mut pace.wake,
            &mut cluster.plan.delay,
        ] {
            *delay = Delay { min_ns: delay.min_ns * slowness, max_ns: delay.max_ns * slowness };
        }
        for machine in cluster.nodes.iter_mut().flat_map(|node| &mut node.machine) {
            machine.set_pace(*pace);
            machine.hasten(cluster.now);
        }
    }

    /// Lets the members run for a tick, and then Kubernetes.
    fn tick(&mut self) -> Result<(), Text> {
        let until = self.cluster.now + TICK_NS;
        loop {
            // Only the kubelet starts a process.
            self.cluster.nodes.iter_mut().for_each(|node| node.starts_at = None);
            let Some((at, event)) = self.cluster.next_event().filter(|(at, _)| *at <= until) else { break };
            self.cluster.now = self.cluster.now.max(at);
            self.cluster.act(event)?;
        }
        self.cluster.now = until;
        self.shared.world.executor.pass_to(until);
        if self.cluster.leader().is_some() {
            self.led_at = until;
        }
        (0..self.slots.len()).try_for_each(|slot| self.reconcile(slot))?;
        self.route();
        self.check_undisturbed()
    }

    fn run_for(&mut self, duration_ns: u64) -> Result<(), Text> {
        (0..duration_ns / TICK_NS).try_for_each(|_| self.tick())
    }

    /// Counts `what`, and traces it with its `subject`.
    fn note(&mut self, what: &'static str, subject: u32) {
        self.shared.world.reach(what);
        self.cluster.trace(|| format!("{what} ({subject})"));
    }

    fn explain(&self, what: &str) -> Text {
        let members: Vec<_> = self.cluster.listed().map(|it| (ordinal_of(it), it.is_learner)).collect();
        let pods: Vec<_> = self.slots.iter().filter_map(|slot| slot.describe(&self.cluster)).collect();
        let replicas = self.shared.replicas.get();
        Text(format!("{what}; {replicas} replicas, (member, learner) {members:?}; {}", pods.join("; ")))
    }
}

/// Most have the chart's settings, and the others any that `extraArgs` may give them.
fn new_cluster(seed: u64, mut rng: Prng, founders: &[u32]) -> Cluster {
    let mut features = if rng.chance(3, 4) { Drawn::chart() } else { Drawn::draw(seed) };
    (features.has_silent_member, features.all_are_silent, features.hash_ns) = (false, false, 0);
    (features.auto_rejoin, features.archives) = (true, rng.chance(1, 2));
    let plan = Plan {
        members: founders.len() as u64,
        clients: 1,
        snapshots: [(60, 20), (1_000_000, 0)][rng.below(2) as usize],
        checks_reconfiguration: true,
        features,
        ..Plan::draw(&mut rng)
    };
    let mut cluster = Cluster::with_plan(seed, rng, plan);
    cluster.clients.slow_down(0);
    let flags = &mut cluster.shape.flags;
    (flags.limits.interval, flags.segment_size_bytes) = (Duration::from_millis(500), 64 << 10);
    let listed: Vec<_> = founders.iter().map(|ordinal| (name_of(*ordinal), urls_of(*ordinal))).collect();
    cluster.nodes =
        listed.iter().map(|(name, _)| SimNode::new(name, &listed, None).with_plan(&cluster.plan)).collect();
    cluster
}
