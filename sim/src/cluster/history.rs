//! Clusters whose members are all restored to copies of their disks: of different ages and started in any order, or of
//! one moment and swapped one at a time.
//!
//! Afterwards there is one history. Members that serve agree on the state at each index, a linearizable read never
//! returns a value that an acknowledged write has replaced, and a quorum serves again. The others are fenced, or suspended if only a Go
//! member could decide. No member's applied data is replaced or extended by another history.

mod applied;
mod foreign_database;
#[cfg(test)]
mod tests;

use super::checker::Checker;
use super::clients::Clients;
use super::rot::Counts;
use super::runtime::hash_at;
use super::sim_node::SimNode;
use super::{Cluster, ELECTION_NS, Plan, Preset, SECOND_NS, Text};
use crate::machine::Seen;
use crate::request::Request;
use crate::shape::pick;
use crate::state::range;
use bytes::Bytes;
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, RangeRequest};
use std::collections::{BTreeMap, BTreeSet};
use stdx::prng::Prng;
use types::{MemberId, RequestId};
use vfs::mem::MemDisk;

const KEY: Bytes = Bytes::from_static(b"owner");

/// A client that writes rising numbers to one key, and reads it at any member.
#[derive(Default)]
pub(super) struct Oracle {
    /// While some members still run on their old directories, two histories are served legitimately.
    is_judging: bool,
    /// The places of the copies, the oldest first.
    by_age: Vec<usize>,
    applied: applied::Applied,
    has_served: bool,
    states: Checker,
    written: u64,
    /// The revision of the newest acknowledged put.
    acknowledged: i64,
    /// The number of acknowledged puts.
    responses: u64,
    puts: BTreeSet<(usize, RequestId)>,
    /// With the oldest revision of the key that each may return.
    reads: BTreeMap<(usize, RequestId), i64>,
    /// The members that a server log names as having another history.
    pub differing: BTreeSet<MemberId>,
    /// The place of the member that plays Go etcd, if it has found a difference. Go etcd makes no such comparison.
    pub wary_go: Option<usize>,
}

/// Runs the cluster of `seed`.
///
/// # Errors
/// The first broken invariant.
pub fn run(seed: u64) -> Result<Counts, String> {
    super::run_preset(Preset::History, seed)
}

impl Cluster {
    pub(super) fn restore_old_copies(&mut self) -> Result<(), Text> {
        // Learners are switched off.
        let voters = self.voters();
        for node in self.nodes.iter_mut().filter(|node| !voters.contains(&node.id)) {
            node.is_gone = true;
            node.end(MemDisk::new(), None);
        }
        self.clients.hurry(self.now);
        self.run_for(SECOND_NS / 4)?;
        if self.rng.chance(1, 4) { self.roll_back_in_turn() } else { self.restore_different_ages() }?;
        self.settle_history()?;
        self.copy_in_database()
    }

    fn shuffled_places(&mut self) -> Vec<usize> {
        let mut places: Vec<_> = (0..self.nodes.len()).filter(|place| !self.nodes[*place].is_gone).collect();
        places.sort_by_cached_key(|_| self.rng.next_u64());
        places
    }

    fn stop_old_clients(&mut self) {
        (self.clients, self.holders) = (Clients::default(), super::Holders::new(0, 0));
        self.rolled_back = Some(Oracle::default());
        self.nodes.iter_mut().for_each(|node| node.is_rolled_back = true);
    }

    fn restore(&mut self, place: usize, copy: &MemDisk, starts_at: u64) {
        let node = &mut self.nodes[place];
        node.end(copy.kill(), Some(starts_at));
        (node.is_fenced, node.stopped_at) = Default::default();
    }

    /// Elections between the copies make the restored members reuse terms, or fall behind those of a newer copy.
    fn restore_different_ages(&mut self) -> Result<(), Text> {
        self.count("restores of different ages");
        let (mut places, mut copies) = (self.shuffled_places(), Vec::new());
        // Go etcd has no digest, so its compactions can leave nothing to compare. This draw leaves the seeds that CI names alone.
        let has_go = places.iter().any(|place| self.nodes[*place].is_silent);
        let compacts = has_go && Prng::new(self.now ^ self.wire_count).below(3) == 2;
        if compacts {
            places.sort_by_key(|place| self.nodes[*place].is_silent);
        }
        // Terms alone reveal most forks. They do not if one election separates the quorum's copies from the others.
        let reuses_term = self.rng.chance(1, 2);
        // Nor do revisions, if the entries that get lost change no key.
        self.clients.have_stopped = self.rng.chance(1, 2);
        for (age, place) in places.iter().enumerate() {
            copies.push(self.nodes[*place].disk.kill());
            let spans = if reuses_term { u64::from(age == places.len() / 2) } else { self.rng.below(3) };
            for _ in 0..spans {
                if let Some(leader) = self.leader().filter(|_| reuses_term || self.rng.chance(1, 2)) {
                    let to = places[usize::from(places[0] == leader)];
                    self.tell(leader, node::Input::TransferLeader(self.nodes[to].id))?;
                }
                let pause = self.rng.below(SECOND_NS);
                self.run_for(pause)?;
                let nothing = Request::Delete(DeleteRangeRequest { key: KEY, ..Default::default() });
                (0..self.rng.below(16)).try_for_each(|_| self.propose_at_leader(&nothing))?;
                self.run_for(pause / 2)?;
            }
            if compacts && age == places.len() / 2 {
                self.write_and_compact()?;
            }
        }
        self.stop_old_clients();
        // The newer copies then stay down until the others have acknowledged writes, and have lost power.
        let has_blackout = self.rng.chance(1, 2) || compacts;
        self.oracle().by_age.clone_from(&places);
        self.wire.clear();
        for (age, (place, copy)) in places.into_iter().zip(copies).enumerate() {
            // Most often the newest copies boot last.
            let is_late = age > self.voters().len() / 2 && self.rng.chance(3, 4);
            let (least, span) = if is_late { (3, 6) } else { (0, 1) };
            let delay = least * SECOND_NS + self.rng.below(span * SECOND_NS);
            self.restore(place, &copy, self.now + delay);
            if has_blackout && age > self.voters().len() / 2 {
                self.nodes[place].starts_at = None;
            }
        }
        if has_blackout { self.write_and_lose_power() } else { Ok(()) }
    }

    /// Compacts more revisions than the restored quorum will write.
    fn write_and_compact(&mut self) -> Result<(), Text> {
        for _ in 0..20 + self.rng.below(60) {
            self.propose_at_leader(&Clients::put(&"undone".into(), &"value".into()))?;
            self.run_for(SECOND_NS / 50)?;
        }
        if let Some(view) = self.leader().and_then(|leader| self.nodes[leader].view.as_ref()) {
            let revision = view.state.store.revision();
            self.count("newer Go copies compacted");
            self.propose_at_leader(&Request::Compact(CompactionRequest { revision, physical: false }))?;
        }
        self.run_for(SECOND_NS)
    }

    /// Without a leader, and with the longest Raft log, a newer copy can win the election before any comparison.
    fn write_and_lose_power(&mut self) -> Result<(), Text> {
        self.oracle().is_judging = true;
        let quorum = self.voters().len() / 2 + 1;
        self.reaches(8 * SECOND_NS, |it| it.nodes.iter().filter(|node| node.serves()).count() >= quorum)?;
        for _ in 0..=self.rng.below(12) {
            let place = self.oracle().by_age[0];
            self.ask_oracle(place, true)?;
            self.run_for(SECOND_NS / 20)?;
        }
        // No member could tell an acknowledged write from an abandoned one before its commit index is on some disk.
        self.run_for(SECOND_NS + stdx::nanos(self.plan.flags.limits.interval))?;
        if self.oracle().acknowledged > 0 {
            self.count("blackouts after acknowledged writes");
        }
        for (age, place) in self.oracle().by_age.clone().into_iter().enumerate() {
            self.crash_all(place..place + 1)?;
            let span = if age < quorum { 5 * SECOND_NS } else { SECOND_NS };
            self.nodes[place].starts_at = Some(self.now + self.rng.below(span));
        }
        Ok(())
    }

    fn roll_back_in_turn(&mut self) -> Result<(), Text> {
        self.count("rollbacks in turn");
        let copies: Vec<_> = self.nodes.iter().map(|node| node.disk.kill()).collect();
        self.run_for(2 * SECOND_NS)?;
        self.stop_old_clients();
        let (mut places, leader) = (self.shuffled_places(), self.leader());
        places.sort_by_key(|place| Some(*place) == leader);
        // Sometimes the operator stops after the first member, whose fence must then stay.
        places.truncate(if self.rng.chance(1, 3) { 1 } else { places.len() });
        for place in places {
            self.restore(place, &copies[place], self.now);
            let pause = SECOND_NS / 5 + self.rng.below(SECOND_NS / 2);
            self.run_for(pause)?;
        }
        Ok(())
    }

    /// Runs the client, and a supervisor that restarts members that have exited.
    fn settle_history(&mut self) -> Result<(), Text> {
        self.oracle().is_judging = true;
        // A slow client leaves the new history shorter than the one that was lost.
        let pause = if self.rng.chance(1, 2) { SECOND_NS / 30 } else { SECOND_NS / 2 };
        let began_at = self.now;
        let until = self.now + 20 * SECOND_NS + self.plan.features.hash_rounds_ns();
        let writes_from = pick(&mut self.rng, &[0, u64::MAX, self.now + 2 * SECOND_NS, u64::MAX]);
        let busy_until = self.now + 10 * SECOND_NS;
        // Which of two members sees their difference first depends on the network.
        let (lost, slowness) = (pick(&mut self.rng, &[0, 50, 300, 300]), pick(&mut self.rng, &[1, 50]));
        while self.now < until {
            (self.plan.lost, self.plan.delay) = (0, Plan::good_network());
            if self.now < busy_until && self.oracle().has_served {
                (self.plan.lost, self.plan.delay.max_ns) = (lost, slowness * self.plan.delay.max_ns);
            }
            self.run_for(if self.now < busy_until { pause } else { SECOND_NS })?;
            for place in self.shuffled_places() {
                let node = &mut self.nodes[place];
                if !node.is_up() {
                    node.starts_at.get_or_insert(self.now + SECOND_NS);
                }
                let is_put = self.now >= writes_from && self.rng.chance(1, 3);
                self.ask_oracle(place, is_put)?;
            }
        }
        let is_settled = |cluster: &Self| {
            let serving = cluster.nodes.iter().filter(|node| node.serves());
            let mut applied = serving.clone().filter_map(|node| Some(node.view.as_ref()?.state.applied));
            let first = applied.next();
            applied.all(|other| Some(other) == first)
                && serving.count() > cluster.voters().len() / 2
                && cluster.nodes.iter().all(|node| {
                    node.serves() || node.is_gone || node.is_fenced || cluster.must_stay_out(node)
                })
        };
        let for_hashes = self.restarted_rounds_ns(began_at).max(self.plan.features.hash_retry_ns());
        let mut newest_first =
            self.oracle().by_age.clone().into_iter().skip(self.voters().len() / 2 + 1).rev();
        let mut has_restarted_go = false;
        while !self.reaches(5 * SECOND_NS + for_hashes, is_settled)? {
            // Only digests outvote a member. Beside Go etcd the members are suspended, or name it, and the operator stops the newer copies.
            let has_go = self.nodes.iter().any(|it| it.is_silent && !it.is_gone);
            let is_told = self.nodes.iter().filter(|it| it.is_up()).any(|it| {
                let is_named =
                    self.rolled_back.as_ref().is_some_and(|oracle| oracle.differing.contains(&it.id));
                it.standing.is_suspended() || it.is_silent && is_named
            });
            // A restart makes it forget the difference, so that it follows its leader as Go etcd would.
            if let Some(place) = self.oracle().wary_go.take_if(|_| !is_told && !has_restarted_go) {
                has_restarted_go = true;
                self.kill(place, Some(0));
                continue;
            }
            let Some(place) = newest_first.next().filter(|_| has_go && is_told) else {
                return Err(self.explain("the members are neither in one history nor fenced"));
            };
            self.count("copies stopped by the operator");
            self.kill(place, None);
            self.nodes[place].is_gone = true;
            // The difference outlasts the stopped member's connection by two election timeouts.
            self.reaches(2 * ELECTION_NS, is_settled)?;
            self.run_for(self.plan.features.hash_rounds_ns())?;
        }
        // A suspension may have ended just now.
        self.reaches(10 * SECOND_NS, |it| it.leader().is_some())?;
        let before = self.oracle().responses;
        (0..self.nodes.len()).try_for_each(|place| self.ask_oracle(place, true))?;
        self.run_for(SECOND_NS)?;
        if self.oracle().responses == before {
            return Err(self.explain("no write succeeds after the rollback"));
        }
        Ok(())
    }

    /// Whether `node` has another history and cannot be fenced: nobody can tell Go etcd, and etcd's corruption checks need a running
    /// member. The simulator compares the states itself, and a server log must name the member too.
    fn must_stay_out(&self, node: &SimNode) -> bool {
        let Some(peer) = self.nodes.iter().find(|other| other.serves()) else { return false };
        let (Some(oracle), Some(view), Some(own), Some(right), Some(peer)) =
            (&self.rolled_back, &node.view, node.member(), &peer.view, peer.member())
        else {
            return false;
        };
        let ((index, term), revision) = (own.applier().applied(), view.state.store.revision());
        let differs = !oracle.states.knows(view)
            || peer.raft().term_of(index) != Some(term)
            || hash_at(view, revision) != hash_at(right, revision);
        let awaits_alarm = self.plan.features.has_corruption_checks && node.standing.is_suspended();
        differs && (node.is_silent || awaits_alarm) && oracle.differing.contains(&node.id)
    }

    pub(super) fn oracle(&mut self) -> &mut Oracle {
        self.rolled_back.as_mut().expect("the cluster was rolled back")
    }

    fn ask_oracle(&mut self, place: usize, is_put: bool) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let serves = node.serves();
        let (Some(machine), Some(oracle), true) = (&mut node.machine, &mut self.rolled_back, serves) else {
            return Ok(());
        };
        machine.pass_to(self.now);
        if is_put {
            oracle.written += 1;
            let (id, _) = machine.propose(&Clients::put(&KEY, &oracle.written.to_string().into()));
            oracle.puts.insert((place, id));
        } else {
            oracle.reads.insert((place, machine.read_index()), oracle.acknowledged);
        }
        self.poll(place)
    }

    pub(super) fn judge_after_rollback(&mut self, place: usize, seen: Seen) -> Result<(), Text> {
        let node = &mut self.nodes[place];
        let oracle = self.rolled_back.as_mut().expect("the cluster was rolled back");
        match seen {
            Seen::View(view) => {
                if !node.is_silent {
                    oracle.applied.check(node.id, &view)?;
                }
                node.view = Some(view);
            }
            Seen::Replies(replies) => {
                for reply in replies {
                    if let (true, Ok(answer)) = (oracle.puts.remove(&(place, reply.id)), reply.result) {
                        oracle.acknowledged = oracle.acknowledged.max(answer.revision);
                        oracle.responses += 1;
                    }
                }
            }
            Seen::ReadsReady(ids) => {
                let view = node.view.as_ref().ok_or_else(|| "a read is let go without a view".to_owned())?;
                let found = range(view, &RangeRequest { key: KEY, ..RangeRequest::default() })?;
                let found = found.kvs.first().map_or(0, |kv| kv.mod_revision);
                let least = ids.into_iter().filter_map(|id| oracle.reads.remove(&(place, id))).max();
                if let Some(least) = least.filter(|least| found < *least && !oracle.applied.was_set_aside) {
                    return Err(Text(format!("{} serves a read without revision {least}", node.name)));
                }
            }
            _ => {}
        }
        oracle.has_served |= oracle.is_judging && node.serves();
        match node
            .view
            .as_ref()
            .filter(|_| oracle.is_judging && node.serves() && !oracle.applied.was_set_aside)
        {
            Some(view) => Ok(oracle.states.compare_always(node.id, view)?),
            None => Ok(()),
        }
    }
}
