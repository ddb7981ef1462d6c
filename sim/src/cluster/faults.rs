//! What goes wrong in a cluster, and when.

use super::network::Parcel;
use super::{Cluster, Plan, SECOND_NS, Text};
use crate::machine::{Delay, Pace};
use crate::request::Request;
use crate::shape::pick;
use node::{Input, Submission};
use proto::etcdserverpb::CompactionRequest;
use proto::raftpb::{EntryType, Message, MessageType};
use stdx::prng::Prng;
use vfs::ErrorKind;
use vfs::mem::Damage;

/// A fault, or an operator's action.
#[derive(Clone, Copy)]
pub struct Fault {
    /// The name under which it is counted.
    pub name: &'static str,
    pub family: Family,
    /// How often it is drawn relative to the others, before the seed scales that.
    pub weight: u64,
    pub strike: Strike,
}

/// Strikes the member at this place.
type Strike = fn(&mut Cluster, usize) -> Result<(), Text>;

/// Faults that a run draws or omits together. It draws the transient ones singly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Transient,
    Membership,
    Rot,
    Wipe,
    Rejoin,
}

const fn fault(name: &'static str, weight: u64, strike: Strike) -> Fault {
    Fault { name, family: Family::Transient, weight, strike }
}

pub const FAULTS: [Fault; 21] = [
    fault("crashes", 4, |cluster, place| cluster.crash_all(place..place + 1)),
    fault("crashes of all members", 1, |cluster, _| cluster.crash_all(0..cluster.nodes.len())),
    fault("power losses between disk operations", 2, |cluster, place| cluster.fail_disk(place, true)),
    fault("disk errors", 1, |cluster, place| cluster.fail_disk(place, false)),
    fault("isolations", 4, |cluster, place| cluster.partition(place, [8, 8])),
    fault("members that cannot send", 2, |cluster, place| cluster.partition(place, [8, 0])),
    fault("members that cannot receive", 2, |cluster, place| cluster.partition(place, [0, 8])),
    fault("partial partitions", 3, |cluster, place| cluster.partition(place, [4, 4])),
    fault("pauses", 2, Cluster::pause),
    fault("slow links", 2, Cluster::slow_link),
    fault("slow WALs", 2, Cluster::slow_wal),
    fault("slow backends", 1, Cluster::slow_backend),
    fault("shutdowns", 2, Cluster::stop),
    fault("leadership transfers", 5, |cluster, _| cluster.transfer_leadership()),
    fault("bursts of requests", 2, Cluster::burst),
    fault("compactions", 2, Cluster::compact),
    fault("defragmentations and flushes", 2, Cluster::keep_up),
    Fault { family: Family::Membership, ..fault("membership requests", 6, Cluster::change_membership) },
    Fault { family: Family::Rot, ..fault("draws of rot", 4, Cluster::rot) },
    Fault { family: Family::Wipe, ..fault("draws of wipes", 3, Cluster::wipe) },
    Fault { family: Family::Rejoin, ..fault("draws of rejoins", 2, Cluster::begin_rejoin) },
];

/// What a member has just done. A bug that needs a fault within microseconds of it is found only by aiming.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Boot,
    Campaign,
    Vote,
    Election,
    Append,
    Acknowledgement,
    Change,
    Snapshot,
    LocalSnapshot,
}

impl Moment {
    pub const ALL: [Self; 9] = {
        use Moment::*;
        [Boot, Campaign, Vote, Election, Append, Acknowledgement, Change, Snapshot, LocalSnapshot]
    };

    pub fn of(message: &Message) -> Option<Self> {
        let has_change = || message.entries.iter().any(|entry| entry.r#type() == EntryType::EntryConfChange);
        match message.r#type() {
            MessageType::MsgVote => Some(Self::Campaign),
            MessageType::MsgVoteResp if !message.reject => Some(Self::Vote),
            MessageType::MsgApp if has_change() => Some(Self::Change),
            MessageType::MsgApp if !message.entries.is_empty() => Some(Self::Append),
            MessageType::MsgAppResp if !message.reject => Some(Self::Acknowledgement),
            _ => None,
        }
    }
}

impl Cluster {
    /// Strikes a member, often the leader, and prepares a second fault for one of the plan's moments.
    pub(super) fn disturb(&mut self) -> Result<(), Text> {
        self.fault_at = Some(self.now + self.plan.disturbance.draw(&mut self.rng));
        // Partitions that pile up would leave nothing to test.
        if self.now > self.cut_until {
            self.cut.clear();
        }
        self.aim();
        let any = self.any_place();
        match self.leader() {
            // An election needs a quiet second. The aimed faults still come.
            None if self.rng.chance(2, 3) => Ok(()),
            Some(leader) if self.rng.chance(1, 2) => self.strike(leader),
            _ => self.strike(any),
        }
    }

    fn aim(&mut self) {
        if !self.plan.moments.is_empty() && self.rng.chance(1, 2) {
            self.awaited |= 1 << pick(&mut self.rng, &self.plan.moments) as u8;
        }
    }

    /// A fault that waits for `moment`, or now and then a trial boot, comes at once, within one or a few fsyncs, or within a round trip.
    pub(super) fn reach(&mut self, moment: Moment, place: usize) {
        let is_awaited = self.awaited & 1 << moment as u8 != 0;
        let one_in = match moment {
            Moment::Append | Moment::Acknowledgement | Moment::LocalSnapshot => 300,
            Moment::Snapshot => 2,
            _ => 16,
        };
        if !(is_awaited || self.is_tended && self.rng.chance(1, one_in)) {
            return;
        }
        let fsync_ns = self.pace.log_sync.max_ns;
        let commits_ns = 4 * (fsync_ns + self.pace.backend_sync.max_ns);
        let round_trip_ns = 2 * (fsync_ns + self.plan.delay.max_ns);
        let span_ns = pick(&mut self.rng, &[0, fsync_ns, commits_ns, round_trip_ns]);
        let at = self.now + self.rng.below(span_ns + 1);
        self.mail(at, if is_awaited { Parcel::Fault(place) } else { Parcel::TrialBoot(place) });
        if is_awaited {
            self.awaited ^= 1 << moment as u8;
            self.count("aimed faults");
            self.aim();
        }
    }

    /// Draws a fault for the member at `place`.
    pub(super) fn strike(&mut self, place: usize) -> Result<(), Text> {
        let mut rest = self.rng.below(self.plan.weights.iter().sum::<u64>().max(1));
        for (fault, weight) in FAULTS.iter().zip(self.plan.weights) {
            if rest < weight && self.nodes[place].is_up() {
                self.summary.disturbances += 1;
                self.trace(|| format!("fault at {}", self.nodes[place].name));
                self.count(fault.name);
                return (fault.strike)(self, place);
            }
            rest = rest.saturating_sub(weight);
        }
        Ok(())
    }

    /// Ends all faults.
    pub(super) fn heal(&mut self) {
        self.trace(|| "all faults end".into());
        (self.fault_at, self.awaited, self.pace) = (None, 0, Pace::steady());
        self.cut.clear();
        (self.plan.lost, self.plan.duplicated, self.plan.stragglers) = (0, 0, 0);
        (self.plan.delay, self.plan.has_tiny_messages) = (Plan::good_network(), false);
        for place in 0..self.nodes.len() {
            if self.nodes[place].has_faults {
                self.crash(place);
            }
            let node = &mut self.nodes[place];
            if let Some(machine) = &mut node.machine {
                machine.set_pace(self.pace);
                machine.slow_wal(0, 0);
            }
            (node.paused_until, node.starts_at) = (0, node.starts_at.and(Some(self.now)));
        }
    }

    pub(super) fn any_place(&mut self) -> usize {
        let places: Vec<_> = (0..self.nodes.len()).filter(|place| !self.nodes[*place].is_gone).collect();
        pick(&mut self.rng, &places)
    }

    /// Lets the process in a node end, with or without the machine under it; it starts again later.
    pub(super) fn crash(&mut self, place: usize) {
        let starts_at = self.now + self.rng.below(self.plan.downtime_ns);
        let (node, rng) = (&mut self.nodes[place], &mut self.rng);
        let disk = if rng.chance(1, 3) { node.disk.kill() } else { node.disk.crash(damage(rng), rng) };
        node.end(disk, Some(starts_at));
        self.summary.crashes += 1;
        self.clients.node_ended(place, self.now);
    }

    /// Kills a process, which starts again after so many seconds.
    pub(super) fn kill(&mut self, place: usize, seconds: Option<u64>) {
        let node = &mut self.nodes[place];
        node.end(node.disk.kill(), seconds.map(|it| self.now + it * SECOND_NS));
        self.clients.node_ended(place, self.now);
    }

    pub(super) fn crash_all(&mut self, places: std::ops::Range<usize>) -> Result<(), Text> {
        for place in places {
            if self.nodes[place].is_up() {
                // What is still in its socket buffers may be lost too.
                let sender = self.rng.chance(1, 2).then(|| self.process(place));
                self.wire.retain(
                    |_, parcel| !matches!(parcel, Parcel::Message(_, from, _) if Some(*from) == sender),
                );
                self.crash(place);
            }
        }
        Ok(())
    }

    fn fail_disk(&mut self, place: usize, is_for_good: bool) -> Result<(), Text> {
        let (node, within) = (&mut self.nodes[place], pick(&mut self.rng, &[4, 40, 200]));
        let op = node.disk.op_count() + 1 + self.rng.below(within);
        if !is_for_good {
            node.disk.fail_at(op, pick(&mut self.rng, &[ErrorKind::Other, ErrorKind::NoSpace]));
        } else if !node.has_faults {
            node.disk.crash_after(op);
        }
        node.has_faults = true;
        Ok(())
    }

    /// Cuts each link from a member, and each link to it, with these chances out of eight.
    pub(super) fn partition(&mut self, place: usize, eighths: [u64; 2]) -> Result<(), Text> {
        if self.rng.chance(2, 3) {
            self.cut.clear();
        }
        self.cut_until = self.now + self.rng.below(4 * SECOND_NS);
        let alone = self.nodes[place].id;
        for other in self.nodes.iter().map(|node| node.id).filter(|id| *id != alone) {
            let links = [(alone, other), (other, alone)].into_iter().zip(eighths);
            self.cut.extend(links.filter(|(_, chance)| self.rng.chance(*chance, 8)).map(|(link, _)| link));
        }
        // A leader that is cut off goes on appending.
        if self.is_tended && self.leader() == Some(place) { self.burst(place) } else { Ok(()) }
    }

    /// The longest pause outlasts a TTL. At its end, either requests come first, or all messages do, and may depose a leader.
    fn pause(&mut self, place: usize) -> Result<(), Text> {
        let longest_ns = pick(&mut self.rng, &[SECOND_NS / 2, 3 * SECOND_NS, 6 * SECOND_NS]);
        self.pause_up_to(place, longest_ns)
    }

    /// The leader of a calm cluster pauses until it is replaced. Amid other faults, that hardly ever runs its course.
    pub(super) fn stall_leader(&mut self) -> Result<(), Text> {
        self.run_for(SECOND_NS)?;
        let Some(place) = self.leader() else { return Ok(()) };
        self.count("stalls of the leader");
        self.pause_up_to(place, 5 * SECOND_NS)?;
        self.run_until(self.nodes[place].paused_until + SECOND_NS / 10)
    }

    fn pause_up_to(&mut self, place: usize, longest_ns: u64) -> Result<(), Text> {
        let until = self.now + longest_ns / 2 + self.rng.below(longest_ns / 2);
        if self.nodes[place].awake(self.now).is_some() {
            self.nodes[place].paused_until = until;
            let is_batch = self.rng.chance(1, 2);
            self.nodes[place].batch_at = is_batch.then_some(until);
            self.mail(until + u64::from(is_batch), Parcel::Requests(place));
        }
        Ok(())
    }

    /// Makes one member's WAL trail the quorum, while its backend stays fast.
    fn slow_wal(&mut self, place: usize) -> Result<(), Text> {
        let extra_ns = pick(&mut self.rng, &[SECOND_NS / 10, SECOND_NS / 2, 3 * SECOND_NS]);
        let until = self.now + self.rng.below(6 * SECOND_NS);
        self.nodes[place].machine.iter_mut().for_each(|machine| machine.slow_wal(extra_ns, until));
        Ok(())
    }

    fn slow_link(&mut self, place: usize) -> Result<(), Text> {
        self.nodes[place].slow_link =
            (self.rng.below(4 * SECOND_NS), self.now + self.rng.below(8 * SECOND_NS));
        Ok(())
    }

    fn slow_backend(&mut self, place: usize) -> Result<(), Text> {
        let pace = Pace { backend_sync: Delay { min_ns: 0, max_ns: self.rng.below(SECOND_NS) }, ..self.pace };
        self.nodes[place].machine.iter_mut().for_each(|machine| machine.set_pace(pace));
        Ok(())
    }

    fn keep_up(&mut self, place: usize) -> Result<(), Text> {
        let submission = if self.rng.chance(2, 3) { Submission::Defragment } else { Submission::Flush };
        let input = |id| Input::Request(id, submission);
        self.request(place, input)
    }

    /// Asks a member to shut down.
    pub(super) fn stop(&mut self, place: usize) -> Result<(), Text> {
        let Some(_) = self.nodes[place].awake(self.now) else { return Ok(()) };
        self.nodes[place].is_stopping = true;
        self.tell(place, Input::Stop)
    }

    /// Compacts the history up to a little before what clients know of.
    fn compact(&mut self, place: usize) -> Result<(), Text> {
        let revision = self.clients.floor() - pick(&mut self.rng, &[0, 1, 5, 30]);
        let request = Request::Compact(CompactionRequest { revision, physical: false });
        self.request(place, |id| Input::Request(id, Submission::Propose(request.encode(id))))
    }

    pub(super) fn transfer_leadership(&mut self) -> Result<(), Text> {
        let Some(place) = self.leader() else { return Ok(()) };
        let to = self.any_place();
        self.tell(place, Input::TransferLeader(self.nodes[to].id))
    }
}

/// What a power loss does to what was not fsynced.
pub fn damage(rng: &mut Prng) -> Damage {
    pick(rng, &Damage::ALL)
}
