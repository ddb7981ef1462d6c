//! Faults of the members and of the target. Most are aimed at a step of a switchover, and each ends by itself.

use super::{FULL_LOAD_NS, Shared, TwoSites};
use crate::backup::target::Fault;
use crate::cluster::faults::Family;
use crate::cluster::{Cluster, Plan, Preset, SECOND_NS, Text};
use extapi::switchover::Step;
use service::Clock;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

#[derive(Clone, Copy)]
pub enum Incident {
    AnyFault,
    Reconnect,
    /// A follower is down for so long, and then needs a snapshot.
    FollowerAway(u64),
    /// With [`Fault::None`] it recovers.
    TargetFails(Fault),
}

impl Shared {
    pub fn schedule(&self, after: Duration, incident: Incident) {
        let at = self.world.now() + after.as_nanos() as u64;
        self.incidents.borrow_mut().insert((at, self.world.serial()), incident);
    }

    /// Up to a few round trips within a site, or up to a few uploads.
    pub fn draw_delay(&self) -> Duration {
        Duration::from_micros(
            self.world.below([10_000, 10_000, 200_000, 2_000_000][self.world.below(4) as usize]),
        )
    }

    /// Delays a seal until the load is full. A member that is down prevents a seal, so one returns just in time.
    pub async fn prepare_seal(&self) {
        self.raise_load();
        if self.has_faults.get() && self.world.below(3) == 0 {
            self.schedule(Duration::ZERO, Incident::FollowerAway(FULL_LOAD_NS));
        }
        self.world.executor.sleep(Duration::from_nanos(FULL_LOAD_NS)).await;
    }

    /// Holds a change of the seal until a concurrent command sends one too, so that both pass their checks before either is applied.
    pub async fn meet_rival(&self) {
        if self.awaits_rival.take() {
            return self.world.reach("simultaneous changes of the seal");
        }
        let until = self.world.now() + 12 * SECOND_NS;
        self.awaits_rival.set(self.has_faults.get() && self.world.below(4) > 0);
        while self.awaits_rival.get() && self.commands.get() > 1 && self.world.now() < until {
            self.world.think(1).await;
        }
        self.awaits_rival.set(false);
    }

    /// A command begins `step`.
    pub fn aim_at(&self, step: Step) {
        if matches!(step, Step::Promoting | Step::Unsealing) {
            self.raise_load();
        }
        while self.has_faults.get() && self.world.below(5) < 2 {
            self.schedule(self.draw_delay(), Incident::AnyFault);
        }
    }
}

impl Cluster {
    /// Draws faults that leave the membership and the disks' contents alone.
    pub(in crate::cluster) fn draw_transient_faults(&mut self) {
        self.plan.draw_faults(Preset::Any, &mut self.rng);
        let weights = self.plan.weights.iter_mut().zip(Plan::weights_of(&[Family::Transient]));
        weights.filter(|(_, transient)| *transient == 0).for_each(|(weight, _)| *weight = 0);
    }
}

impl TwoSites {
    pub fn happen(&mut self, incident: Incident) -> Result<(), Text> {
        match incident {
            Incident::AnyFault if self.cluster.rng.chance(2, 5) => self.disturb(),
            Incident::AnyFault => {
                let (cluster, world) = (&mut self.cluster, &self.shared.world);
                self.shared.schedule(Duration::from_nanos(world.below(4 * SECOND_NS)), Incident::Reconnect);
                cluster.strike(
                    cluster.leader().filter(|_| world.below(2) == 0).unwrap_or(world.below(3) as usize),
                )?;
            }
            Incident::FollowerAway(duration_ns) => {
                let place = self.cluster.leader().map_or(0, |leader| (leader + 1) % 3);
                self.cluster.crash(place);
                self.cluster.nodes[place].starts_at = Some(self.cluster.now + duration_ns);
            }
            Incident::Reconnect => self.cluster.cut.clear(),
            Incident::TargetFails(fault) => self.shared.target.objects.set(fault),
        }
        Ok(())
    }

    /// The faults that only two sites have.
    fn disturb(&mut self) {
        let (shared, now) = (self.shared.clone(), self.cluster.now);
        let world = &shared.world;
        let any = world.below(3) as usize;
        let standby = world.below(self.standbys.len() as u64) as usize;
        let duration_ns = world.below(4 * SECOND_NS);
        let name = match world.below(8) {
            0..3 => return self.standbys[standby].volume.doom([4, 16, 100][any]),
            3..6 => {
                let fault = [Fault::Down, Fault::Flaky, Fault::LosesResponses][any];
                shared.target.objects.set(fault);
                shared.schedule(Duration::from_nanos(2 * duration_ns), Incident::TargetFails(Fault::None));
                fault.name()
            }
            6 => {
                shared.target.hangs_until.store(now + 2 * duration_ns, Relaxed);
                "hanging targets"
            }
            _ => {
                let place = world.pick(shared.places()).expect("there is a primary");
                let Some(host) = shared.connect(place) else { return };
                let seconds = [3, 600, 86_400][any] * if world.below(2) == 0 { 1 } else { -1 };
                host.process.clock_error_ns.store(seconds * SECOND_NS.cast_signed(), Relaxed);
                "wrong clocks"
            }
        };
        world.reach(name);
    }

    /// Ends all faults but wrong clocks.
    pub fn heal(&mut self) {
        self.shared.has_faults.set(false);
        self.shared.incidents.take();
        self.shared.target.objects.set(Fault::None);
        self.shared.target.hangs_until.store(0, Relaxed);
        self.cluster.heal();
        for standby in self.standbys.iter_mut().filter(|standby| standby.volume.fails_after.is_some()) {
            standby.lose_power(self.cluster.now);
        }
    }
}
