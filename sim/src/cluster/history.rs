//! Clusters whose members are all restored to copies of their disks: of different ages and started in any order, or of
//! one moment and swapped one at a time.
//!
//! Afterwards there is one history. Members that serve agree on the state at each index, a linearizable read never
//! returns a value that an acknowledged write has replaced, and a quorum serves again. The others are fenced.

use super::checker::Checker;
use super::clients::Clients;
use super::rot::Counts;
use super::runtime::hash_at;
use super::sim_node::SimNode;
use super::{Cluster, Plan, Preset, SECOND_NS, Text};
use crate::machine::Seen;
use crate::request::Request;
use crate::shape::pick;
use crate::state::range;
use bytes::Bytes;
use node::Standing;
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use std::collections::{BTreeMap, BTreeSet};
use types::{MemberId, RequestId};
use vfs::mem::MemDisk;

const KEY: Bytes = Bytes::from_static(b"owner");

/// A client that writes rising numbers to one key, and reads it at any member.
#[derive(Default)]
pub(super) struct Oracle {
    /// While some members still run on their old directories, two histories are served legitimately.
    is_judging: bool,
    /// See [`crate::excuses::GO_DECIDES`].
    is_undecidable: bool,
    has_served: bool,
    states: Checker,
    written: u64,
    /// The revision of the newest acknowledged put.
    acknowledged: i64,
    puts: BTreeSet<(usize, RequestId)>,
    /// With the oldest revision of the key that each may return.
    reads: BTreeMap<(usize, RequestId), i64>,
    /// The members that a server log names as having another history.
    pub differing: BTreeSet<MemberId>,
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
        self.settle_history()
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
        let (places, mut copies) = (self.shuffled_places(), Vec::new());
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
        }
        let age_of_go = places.iter().position(|place| self.nodes[*place].is_silent);
        let is_undecidable = age_of_go.is_some_and(|age| self.clients.have_stopped || age > places.len() / 2);
        self.stop_old_clients();
        self.oracle().is_undecidable = is_undecidable;
        self.wire.clear();
        for (age, (place, copy)) in places.into_iter().zip(copies).enumerate() {
            // Most often the newest copies boot last.
            let is_late = age > self.voters().len() / 2 && self.rng.chance(3, 4);
            let (least, span) = if is_late { (3, 6) } else { (0, 1) };
            let delay = least * SECOND_NS + self.rng.below(span * SECOND_NS);
            self.restore(place, &copy, self.now + delay);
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
        if !self.reaches(5 * SECOND_NS + for_hashes, is_settled)? {
            let is_starting = |it: &SimNode| it.is_up() && !it.is_fenced && it.standing == Standing::Starting;
            let is_safe = self.nodes.iter().all(|it| it.is_silent || !is_starting(it));
            let compacted = |it: &SimNode| Some(it.view.as_ref()?.state.store.compact_revision());
            let of_go = self.nodes.iter().find(|it| it.is_silent && it.serves()).and_then(compacted);
            let newest_hash = |it: &SimNode| hash_at(it.view.as_ref()?, 0);
            let go_hash = self.nodes.iter().find(|it| it.is_silent && it.serves()).and_then(newest_hash);
            // Clients that were not stopped may still have written nothing.
            let has_same_keys = |it: &SimNode| go_hash.is_some() && newest_hash(it) == go_hash;
            let mut stuck = self.nodes.iter().filter(|it| it.machine.is_some() && !it.serves()).peekable();
            let is_incomparable = stuck.peek().is_some()
                && stuck.all(|it| compacted(it) < of_go || has_same_keys(it) || self.had_same_keys(it));
            let is_undecidable = is_incomparable || self.oracle().is_undecidable;
            self.excuse = (is_safe && is_undecidable).then_some(crate::excuses::GO_DECIDES);
            return Err(self.explain("the members are neither in one history nor fenced"));
        }
        let before = self.oracle().acknowledged;
        (0..self.nodes.len()).try_for_each(|place| self.ask_oracle(place, true))?;
        self.run_for(SECOND_NS)?;
        if self.oracle().acknowledged == before {
            return Err(self.explain("no write succeeds after the rollback"));
        }
        Ok(())
    }

    /// Whether a quorum serves without `node`, names it as having another history, and has only added to its keys since the restore.
    /// The Go member's hash at the revision of `node` then fits both histories.
    fn had_same_keys(&self, node: &SimNode) -> bool {
        let serving = self.nodes.iter().filter(|it| it.serves());
        let go = serving.clone().find(|it| it.is_silent).and_then(|it| it.view.as_ref());
        let own = node.view.as_ref().and_then(|view| hash_at(view, 0));
        serving.count() > self.voters().len() / 2
            && self.rolled_back.as_ref().is_some_and(|oracle| oracle.differing.contains(&node.id))
            && own.zip(go).is_some_and(|(own, go)| hash_at(go, own.hash_revision) == Some(own))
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
        let awaits_alarm = self.plan.features.has_corruption_checks && node.standing == Standing::Suspended;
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
            Seen::View(view) => node.view = Some(view),
            Seen::Replies(replies) => {
                for reply in replies {
                    if let (true, Ok(answer)) = (oracle.puts.remove(&(place, reply.id)), reply.result) {
                        oracle.acknowledged = oracle.acknowledged.max(answer.revision);
                    }
                }
            }
            Seen::ReadsReady(ids) => {
                let view = node.view.as_ref().ok_or_else(|| "a read is let go without a view".to_owned())?;
                let found = range(view, &RangeRequest { key: KEY, ..RangeRequest::default() })?;
                let found = found.kvs.first().map_or(0, |kv| kv.mod_revision);
                let least = ids.into_iter().filter_map(|id| oracle.reads.remove(&(place, id))).max();
                if let Some(least) = least.filter(|least| found < *least) {
                    return Err(Text(format!("{} serves a read without revision {least}", node.name)));
                }
            }
            _ => {}
        }
        oracle.has_served |= oracle.is_judging && node.serves();
        match node.view.as_ref().filter(|_| oracle.is_judging && node.serves()) {
            Some(view) => Ok(oracle.states.compare_always(node.id, view)?),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Clients, DeleteRangeRequest, KEY, RangeRequest, Request, range};
    use crate::cluster::{features::Drawn, script::*};
    use crate::shape::DATA_DIR;
    use crate::sweep::{assert_occurred, ci_sweep_with};
    use proto::etcdserverpb::CompactionRequest;
    use std::path::Path;
    use types::Term;
    use vfs::Disk;

    fn propose(it: &mut Cluster, request: &Request, times: u32) {
        (0..times).try_for_each(|_| it.propose_at_leader(request).and(it.run_for(30 * MS))).unwrap();
    }

    fn put(it: &mut Cluster, value: &'static str, times: u32) {
        propose(it, &Clients::put(&KEY, &value.into()), times);
    }

    /// Deletes a key that does not exist, which makes entries but no revision.
    fn delete_nothing(it: &mut Cluster, key: &'static str, times: u32) {
        propose(it, &Request::Delete(DeleteRangeRequest { key: key.into(), ..Default::default() }), times);
    }

    /// Restores members 0 and 1 to copies from before an election and `lost_writes`. Member 2 keeps both and stays down. Returns its term.
    fn roll_back_quorum(it: &mut Cluster, lost_writes: impl FnOnce(&mut Cluster)) -> Term {
        it.stop_load();
        run(it, 9);
        let old = [0, 1].map(|place| (place, it.nodes[place].disk.kill()));
        it.move_leader((it.leader().unwrap() + 1) % 3);
        lost_writes(it);
        let term = it.nodes[2].view.as_ref().unwrap().term;
        it.kill(2, None);
        it.stop_old_clients();
        old.iter().for_each(|(place, copy)| it.restore(*place, copy, it.now));
        term
    }

    fn lose_digest(it: &Cluster, place: usize) {
        it.nodes[place].disk.remove_file(&Path::new(DATA_DIR).join("member/history")).unwrap();
    }

    #[test]
    fn a_follower_needs_one_equal_hash_however_many_lineages_there_are() {
        let (mut it, _) = steady(|plan| (plan.members, plan.features.has_silent_member) = (5, false));
        (it.plan.features.loses_history_files, it.clients.have_stopped) = (false, true);
        run(&mut it, 1);
        for place in 0..5 {
            it.kill(place, None);
        }
        for place in [0, 1, 2, 4] {
            lose_digest(&it, place);
        }
        // The first four compare for the rest of the test, so each keeps its lineage. Member 3, a follower, has the lowest.
        it.plan.features.hash_ns = 600 * SECOND_NS;
        for places in [0..3, 3..4] {
            it.nodes[places].iter_mut().for_each(|node| node.starts_at = Some(it.now));
            run(&mut it, 6);
        }
        assert!(it.leader().unwrap() < 3);

        (it.plan.features.hash_ns, it.nodes[4].starts_at) = (20 * SECOND_NS, Some(it.now));
        // The first round asks whichever peer reports first. A compaction spoils it.
        run(&mut it, 3);
        put(&mut it, "new", 2);
        let revision = it.nodes[it.leader().unwrap()].view.as_ref().unwrap().state.store.revision() - 1;
        propose(&mut it, &Request::Compact(CompactionRequest { revision, physical: false }), 1);
        run(&mut it, 32);
        assert_eq!(it.nodes[4].standing, node::Standing::Starting);
        run(&mut it, 10);
        assert_eq!(it.nodes[4].standing, node::Standing::Serving);
    }

    #[test]
    fn later_writes_do_not_hide_one_that_a_newer_copy_lacks() {
        let (mut it, _) =
            steady(|plan| (plan.features.has_silent_member, plan.features.hash_ns) = (true, SECOND_NS));
        roll_back_quorum(&mut it, |it| delete_nothing(it, "none", 9));
        run(&mut it, 6);
        // The same term and indexes again, with one write among them.
        put(&mut it, "first", 1);
        delete_nothing(&mut it, "none", 9);
        it.move_leader(0);
        it.cut_link(1, 2);
        (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
        run(&mut it, 1);
        put(&mut it, "later", 250);
        assert_eq!(it.nodes[2].standing, node::Standing::Suspended);
    }

    #[test]
    fn a_newer_copy_without_its_digest_does_not_extend_the_quorums_log() {
        let (mut it, _) = steady(|plan| plan.features.has_silent_member = false);
        let term = roll_back_quorum(&mut it, |it| put(it, "lost", 30));
        lose_digest(&it, 2);
        run(&mut it, 6);
        put(&mut it, "kept", 6);
        assert_eq!(it.nodes[0].view.as_ref().unwrap().term, term, "the quorum uses the term again");

        // Only the newer copy, whose Raft log is the longest, can win an election now.
        it.cut_link(0, 1);
        run(&mut it, 3);
        (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
        run(&mut it, 10);
        for node in &it.nodes[..2] {
            let request = RangeRequest { key: KEY, ..RangeRequest::default() };
            assert_eq!(range(node.view.as_ref().unwrap(), &request).unwrap().kvs[0].value, "kept");
        }
        assert!(!it.nodes[2].serves());
    }

    #[test]
    fn a_newer_copy_that_awaits_its_hashes_does_not_extend_a_go_members_log() {
        let (mut it, _) = steady(|plan| {
            (plan.features.has_silent_member, plan.features.loses_history_files) = (false, false);
        });
        let term = roll_back_quorum(&mut it, |it| put(it, "lost", 30));
        run(&mut it, 6);
        let leader = it.leader().unwrap();
        assert_eq!(it.nodes[leader].view.as_ref().unwrap().term, term, "the quorum uses the term again");
        let go = 1 - leader;
        swap_to_go(&mut it, go);
        put(&mut it, "kept", 3);

        // The copy meets the leader, which then loses its link to the Go member.
        (it.plan.features.hash_ns, it.nodes[2].starts_at) = (60 * SECOND_NS, Some(it.now));
        run(&mut it, 2);
        it.cut_link(0, 1);
        run(&mut it, 15);
        let request = RangeRequest { key: KEY, ..RangeRequest::default() };
        assert_eq!(range(it.nodes[go].view.as_ref().unwrap(), &request).unwrap().kvs[0].value, "kept");
    }

    /// A restored quorum and its leader. Member 2 plays Go etcd, is down, and has more entries of that leader's term.
    fn quorum_behind_stopped_go_member() -> (Cluster, usize) {
        let (mut it, _) = steady(|plan| plan.features.has_silent_member = false);
        // These change no key in their own history, so HashKV shows nothing.
        let term = roll_back_quorum(&mut it, |it| delete_nothing(it, "owner", 30));
        it.nodes[2].is_silent = true;
        run(&mut it, 6);
        let leader = it.leader().unwrap();
        assert_eq!(it.nodes[leader].view.as_ref().unwrap().term, term, "the quorum uses the term again");
        (it, leader)
    }

    #[test]
    fn a_former_leader_does_not_elect_a_go_member_with_more_entries_of_its_term() {
        let (mut it, leader) = quorum_behind_stopped_go_member();

        // The leader is left with an uncommitted put, and only it reaches the Go member.
        let ids = [0, 1, 2].map(|place| it.nodes[place].id);
        it.cut = ids.into_iter().flat_map(|id| [(id, ids[1 - leader]), (ids[1 - leader], id)]).collect();
        it.propose_at_leader(&Clients::put(&KEY, &"kept".into())).unwrap();
        run(&mut it, 3);
        let last = it.nodes[leader].member().unwrap().status().last;
        it.nodes[2].starts_at = Some(it.now);
        run(&mut it, 10);
        assert_eq!(it.nodes[leader].member().unwrap().status().last, last);
        assert!(it.oracle().differing.contains(&ids[2]));
    }

    #[test]
    fn a_follower_does_not_elect_a_go_member_that_its_leader_has_found_in_conflict() {
        let (mut it, leader) = quorum_behind_stopped_go_member();
        it.nodes[2].starts_at = Some(it.now);
        run(&mut it, 5);
        put(&mut it, "kept", 1);
        run(&mut it, 1);

        // Only the leader could tell from the Go member's messages that its Raft log is too long.
        let last = |it: &Cluster| it.nodes[1 - leader].member().unwrap().status().last;
        let before = last(&it);
        it.kill(leader, None);
        run(&mut it, 10);
        assert_eq!(last(&it), before);
    }

    #[test]
    fn an_uncommitted_entry_does_not_keep_a_quorum_from_outvoting_a_newer_copy() {
        let (mut it, _) = steady(|plan| {
            (plan.features.has_silent_member, plan.features.has_corruption_checks) = (false, false);
            (plan.features.catch_up_bytes_max, plan.snapshots) = (None, (10, 2));
        });
        // The newer copy compacts all entries at which the follower could compare itself with it.
        let term = roll_back_quorum(&mut it, |it| put(it, "lost", 60));
        lose_digest(&it, 2);
        run(&mut it, 6);
        put(&mut it, "kept", 6);
        let leader = it.leader().unwrap();
        assert_eq!(it.nodes[leader].view.as_ref().unwrap().term, term, "the quorum uses the term again");

        // The leader is left with an uncommitted put, so its follower can neither agree with that nor win an election.
        let ids = [0, 1, 2].map(|place| it.nodes[place].id);
        it.cut = ids.into_iter().flat_map(|id| [(id, ids[1 - leader]), (ids[1 - leader], id)]).collect();
        put(&mut it, "kept", 1);
        run(&mut it, 3);
        (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
        run(&mut it, 10);
        it.cut.clear();
        let is_settled = |it: &Cluster| it.nodes[2].is_fenced && it.nodes[..2].iter().all(|it| it.serves());
        it.expect(15 * SECOND_NS, "the quorum does not prevail", is_settled).unwrap();
    }

    #[test]
    fn a_newer_copy_learns_of_a_digest_that_only_its_peers_can_compare() {
        let (mut it, _) = steady(|plan| {
            (plan.features.has_silent_member, plan.features.has_corruption_checks) = (false, false);
            (plan.features.catch_up_bytes_max, plan.snapshots) = (None, (1, 0));
        });
        // These change no key, so the revisions show nothing.
        let term = roll_back_quorum(&mut it, |it| {
            delete_nothing(it, "lost", 20);
            run(it, 1);
        });
        // The quorum begins another lineage, so that a comparison takes two common points.
        (0..2).for_each(|place| lose_digest(&it, place));
        run(&mut it, 6);
        delete_nothing(&mut it, "kept", 80);
        assert_eq!(it.nodes[0].view.as_ref().unwrap().term, term, "the quorum uses the term again");
        (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
        it.expect(15 * SECOND_NS, "the newer copy is not fenced", |it| it.nodes[2].is_fenced).unwrap();
    }

    #[test]
    fn a_quorum_replaces_a_newer_copy_whose_snapshot_it_rejects() {
        let (mut it, _) = steady(|plan| {
            (plan.features.has_silent_member, plan.features.has_corruption_checks) = (false, true);
            (plan.features.catch_up_bytes_max, plan.snapshots) = (None, (10, 2));
        });
        roll_back_quorum(&mut it, |it| put(it, "lost", 60));
        // Go etcd has no digest, and there are no common entries, so only the keys show the difference.
        it.nodes[2].is_silent = true;
        run(&mut it, 6);
        put(&mut it, "kept", 6);

        // Only the newer copy can win an election now, and it has compacted the entries that the others lack.
        it.cut_link(0, 1);
        run(&mut it, 3);
        (it.oracle().is_judging, it.nodes[2].starts_at) = (true, Some(it.now));
        let is_elected =
            |it: &Cluster| it.nodes[2].member().is_some_and(|it| it.status().role == raft::Role::Leader);
        assert!(it.reaches(10 * SECOND_NS, is_elected).unwrap());
        it.cut.clear();
        run(&mut it, 15);
        put(&mut it, "later", 3);
        for node in &it.nodes[..2] {
            let request = RangeRequest { key: KEY, ..RangeRequest::default() };
            assert_eq!(range(node.view.as_ref().unwrap(), &request).unwrap().kvs[0].value, "later");
        }
    }

    #[test]
    fn members_restored_to_old_copies_end_in_one_history() {
        // In the last seed, a quorum elects a newer copy and then rejects its snapshots.
        let total = ci_sweep_with("--history", &[341, 473, 853, 1173, 1_149_789_195]);
        let faults = ["restores of different ages", "rollbacks in turn", "slow hashes"];
        let effects = [
            "differences found",
            "members fenced",
            "fences lifted",
            "fences upheld",
            "digests adopted",
            "members left to the alarm",
        ];
        // Go members compare no history.
        let settings = Drawn::all_names().filter(|name| *name != "runs with Go peers only");
        assert_occurred(&total, settings.chain(faults).chain(effects));
    }
}
