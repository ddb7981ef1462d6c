//! What a seed decides before its cluster starts: size, settings, workload and faults.
//!
//! A run has only some of the faults, with weights of its own (swarm testing). Faults that are always mixed alike cancel each other:
//! a crash ends the pause that was about to expose a bug.

use super::SECOND_NS;
use super::clients::Load;
use super::faults::{FAULTS, Family, Moment};
use super::features::Drawn;
use crate::machine::{Delay, Pace};
use crate::shape::{Flags, Shape, pick};
use std::time::Duration;
use stdx::prng::Prng;

const MS: u64 = 1_000_000;

/// A mode of the command line. Each fixes one choice, and leaves the others to the seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Preset {
    Any,
    Api,
    Liveness,
    History,
    With(Family),
}

/// The last act of a run, after all members have converged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finale {
    LoseAllButOne,
    ReclaimSpace,
    MissCompactions,
    RestoreOldCopies,
}

#[derive(Clone, Debug)]
pub struct Plan {
    /// Founders.
    pub members: u64,
    pub features: Drawn,
    pub flags: Flags,
    pub timing: node::Timing,
    /// Entries between two snapshots, and kept before one.
    pub snapshots: (u64, u64),
    /// `--strict-reconfig-check`. Few changes pass it amid faults.
    pub checks_reconfiguration: bool,
    /// The size of each member's disk, if it is limited.
    pub disk_bytes: Option<u64>,

    /// Clients that talk to `node` directly.
    pub clients: usize,
    pub load: Load,
    /// Instead of those, clients use every RPC through the request path.
    pub uses_api: bool,

    /// Messages lost, of a thousand.
    pub lost: u64,
    /// Messages that come twice, of a thousand.
    pub duplicated: u64,
    /// Messages that take seconds, of a thousand.
    pub stragglers: u64,
    /// How long messages travel; a wide range reorders them.
    pub delay: Delay,
    /// The first entries of an append travel one by one.
    pub has_tiny_messages: bool,
    /// Whether members hear now and then that a process has ended which has not.
    pub has_false_alarms: bool,
    pub pace: Pace,

    /// How long the faults last, in virtual time.
    pub lasts_ns: u64,
    /// Between two faults.
    pub disturbance: Delay,
    /// The longest time until a crashed member restarts.
    pub downtime_ns: u64,
    /// By position in [`FAULTS`].
    pub weights: [u64; FAULTS.len()],
    /// The moments that further faults are aimed at.
    pub moments: Vec<Moment>,
    /// Some faults stay for a minute, and the members must serve wherever plain Raft does.
    pub freezes: bool,
    pub finale: Finale,
}

fn millis(min: u64, max: u64) -> Delay {
    Delay { min_ns: min * MS, max_ns: max * MS }
}

impl Plan {
    /// A base for scripts: default settings, and faults that leave the disks intact.
    pub fn draw(rng: &mut Prng) -> Self {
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
            checks_reconfiguration: rng.chance(1, 4),
            features: Drawn::default(),
            flags: Shape::small().flags,
            timing: node::Timing::default(),
            disk_bytes: None,
            load: Load::default(),
            uses_api: false,
            stragglers: 0,
            has_tiny_messages: false,
            has_false_alarms: true,
            downtime_ns: 4 * SECOND_NS,
            weights: Self::weights_of(&[Family::Transient, Family::Membership]),
            moments: Vec::new(),
            freezes: false,
            finale: Finale::LoseAllButOne,
        }
    }

    pub fn of(preset: Preset, rng: &mut Prng) -> Self {
        let mut plan = Self::draw(rng);
        plan.uses_api = preset == Preset::Api || preset != Preset::Liveness && rng.chance(1, 100);
        plan.freezes = preset == Preset::Liveness || !plan.uses_api && rng.chance(1, 100);
        plan.finale = match rng.below(100) {
            _ if preset == Preset::History => Finale::RestoreOldCopies,
            0 | 1 => Finale::RestoreOldCopies,
            2 if !plan.uses_api => Finale::ReclaimSpace,
            3 if !plan.uses_api => Finale::MissCompactions,
            _ => Finale::LoseAllButOne,
        };
        plan.draw_settings(rng);
        plan.draw_faults(preset, rng);
        (plan.clients, plan.load) = (pick(rng, &[1, 1, 2, 3]), Load::draw(rng));
        if preset == Preset::With(Family::Rot) {
            plan.favour_repairs(rng);
        }
        if preset == Preset::History {
            // Digests settle most differences at once, so the other ways need more runs.
            plan.features.loses_history_files |= rng.chance(1, 2);
            plan.features.hash_ns = pick(rng, &[0, SECOND_NS, plan.features.hash_ns]);
            plan.lasts_ns /= 4;
        }
        plan.reconcile();
        plan
    }

    /// Rot strikes only a member that serves, so it needs many draws. The hard repairs are those whose WAL does not reach back.
    fn favour_repairs(&mut self, rng: &mut Prng) {
        let position = FAULTS.iter().position(|fault| fault.family == Family::Rot).expect("it is listed");
        self.weights[position] = 3 * self.weights.iter().sum::<u64>();
        if self.features.is_chart || rng.chance(1, 2) {
            return;
        }
        (self.snapshots, self.flags.retention.wals, self.flags.segment_size_bytes) = ((1, 0), 1, 1 << 10);
        self.flags.limits.interval = Duration::from_secs(1);
        self.moments.push(Moment::LocalSnapshot);
        // Either the peers ignore repair requests, or nothing commits without the damaged member.
        let are_go = rng.chance(1, 2);
        (self.features.all_are_silent, self.features.has_silent_member) = (are_go, false);
        self.members = if are_go { 3 } else { 2 };
    }

    fn draw_settings(&mut self, rng: &mut Prng) {
        self.members = pick(rng, &[1, 2, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5]);
        self.features = Drawn::draw(rng.next_u64());
        self.snapshots = pick(rng, &[(4, 0), (10, 0), (10, 5), (40, 10), (200, 50), (1_000_000, 0)]);
        self.flags.limits.interval = Duration::from_nanos(pick(rng, &[5, 100, 100, 500, 500]) * MS);
        if rng.chance(1, 6) {
            // Apply waits for the backend, and falls behind the commit index.
            (self.flags.limits.bytes_soft, self.flags.limits.bytes_hard) = (256, 256);
        }
        self.flags.segment_size_bytes = pick(rng, &[2 << 10, 8 << 10, 32 << 10]);
        self.flags.retention.wals = pick(rng, &[0, 1, 2]);
        self.flags.quota_bytes = super::maintenance::QUOTA_BYTES as i64;
        // A small disk keeps no interrupted snapshot transfer.
        self.disk_bytes = rng.chance(1, 2).then_some(super::space::DISK_BYTES);
        if self.features.is_chart {
            (self.members, self.checks_reconfiguration) = (3, true);
        } else {
            (self.timing.has_pre_vote, self.timing.skips_first_wait) = (rng.chance(2, 3), rng.chance(3, 4));
            // With fewer ticks in the same election timeout, more members campaign at once.
            self.timing.election_ticks = pick(rng, &[5, 5, 10]);
            self.timing.tick_interval = Duration::from_nanos(super::ELECTION_NS / self.timing.election_ticks);
        }
    }

    pub fn draw_faults(&mut self, preset: Preset, rng: &mut Prng) {
        let share = pick(rng, &[2, 3, 5]);
        let odds = [
            (Family::Transient, 1),
            (Family::Membership, 2),
            (Family::Rot, 8),
            (Family::Wipe, 4),
            (Family::Rejoin, 12),
        ];
        for (family, one_in) in odds {
            let is_drawn = preset == Preset::With(family) || rng.chance(1, one_in);
            for (weight, fault) in self.weights.iter_mut().zip(FAULTS).filter(|(_, it)| it.family == family) {
                let is_on = is_drawn && (family != Family::Transient || rng.chance(1, share));
                *weight = u64::from(is_on) * fault.weight * pick(rng, &[1, 1, 2, 6]);
            }
        }
        // Most runs need a fault that deposes leaders.
        if rng.chance(2, 3) {
            let name = pick(rng, &["crashes", "isolations", "isolations", "members that cannot send"]);
            let position = FAULTS.iter().position(|fault| fault.name == name).expect("it is listed");
            self.weights[position] += self.weights.iter().sum::<u64>() / 2 + 1;
        }
        self.moments = Moment::ALL.into_iter().filter(|_| rng.chance(1, 3)).collect();
        self.disturbance = pick(rng, &[millis(20, 300), millis(50, 600), millis(200, 1500)]);
        self.downtime_ns = pick(rng, &[10, 300, 300, 3000]) * MS;
        self.lasts_ns = (4 + rng.below(14)) * SECOND_NS;
        self.delay = pick(rng, &[Self::good_network(), millis(1, 1), millis(0, 30), self.delay]);
        self.stragglers = pick(rng, &[0, 0, 10, 100]);
        self.has_tiny_messages = rng.chance(1, 2);
        self.has_false_alarms = rng.chance(1, 2);
    }

    /// Gives each choice what it depends on.
    fn reconcile(&mut self) {
        let restores = self.finale == Finale::RestoreOldCopies;
        if self.has(Family::Rejoin) || self.freezes || restores {
            self.members = self.members.max(3);
        }
        // Go members compare no history, and recover no Raft log.
        self.features.all_are_silent &= !restores && !self.freezes && !self.has(Family::Wipe);
        // The slowest hashes matter only if members need them, and compactions spoil them.
        self.features.loses_history_files |= self.features.hash_ns > 10 * SECOND_NS;
        self.features.auto_compaction |= self.features.hash_ns > 10 * SECOND_NS;
        self.features.auto_rejoin |= self.has(Family::Rejoin);
        self.features.auto_maintenance |= self.finale == Finale::ReclaimSpace;
        if self.has(Family::Rot) && self.members == 1 {
            // Only its complete WAL can save a sole member.
            self.flags.retention.wals = 0;
        }
        if self.uses_api {
            // Its hosts have a quota of their own, and it promises how soon a failed leader is replaced.
            (self.clients, self.flags.quota_bytes, self.disk_bytes) = (0, -1, None);
            (self.features, self.timing) = (self.features.clone().with_failover(), node::Timing::default());
            (self.features.auto_compaction, self.features.all_are_silent) = (false, false);
        }
        if self.freezes {
            // A snapshot or a new WAL segment takes several fsyncs, which plain Raft does not have.
            (self.snapshots, self.flags.segment_size_bytes) = ((1_000_000, 0), 1 << 20);
            (self.timing, self.features.hash_ns, self.disk_bytes) = (node::Timing::default(), 0, None);
            self.lasts_ns /= 4;
        }
    }

    /// Whether the run draws faults of this family.
    pub fn has(&self, family: Family) -> bool {
        self.weights.iter().zip(FAULTS).any(|(weight, fault)| *weight > 0 && fault.family == family)
    }

    pub fn damages_disks(&self) -> bool {
        self.has(Family::Rot) || self.has(Family::Wipe) || self.has(Family::Rejoin)
    }

    pub fn weights_of(families: &[Family]) -> [u64; FAULTS.len()] {
        FAULTS.map(|fault| if families.contains(&fault.family) { fault.weight } else { 0 })
    }

    pub fn good_network() -> Delay {
        Delay { min_ns: 100_000, max_ns: 600_000 }
    }
}
