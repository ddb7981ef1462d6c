//! What must hold of all members together, at every step.

use crate::cluster::sim_node::SimNode;
use crate::state::range;
use node::View;
use prost::Message;
use raft::Role;
use std::collections::BTreeMap;
use stdx::fnv::fnv1a_64;
use types::{LogIndex, MemberId, Term};

/// Entries looked at in a new leader's log.
const LEADER_ENTRIES: u64 = 500;
/// States are compared at every so many entries.
const STATE_EVERY: u64 = 8;

/// A committed entry.
#[derive(Clone, Copy)]
struct Committed {
    /// Its term. With the log's own rule, that a term has one leader and an entry one place, this is the entry.
    term: Term,
    /// The term in which it was first seen to be committed. Leaders of later terms must have it; one of an earlier
    /// term may still be elected by votes that were long under way.
    seen_in: Term,
}

/// What was seen of the cluster so far.
#[derive(Default)]
pub struct Checker {
    pub ledger: super::promises::Ledger,
    /// Whether the cluster ever had just two voters.
    pub has_had_pair: bool,
    /// When a leader was last seen with these voters.
    pub led: BTreeMap<Vec<MemberId>, u64>,
    leaders: BTreeMap<Term, MemberId>,
    /// Every entry that was committed anywhere.
    committed: BTreeMap<u64, Committed>,
    /// A hash of everything that clients can read, by the applied index.
    states: BTreeMap<u64, (u64, MemberId)>,
}

impl Checker {
    /// Terms that had a leader.
    pub fn leaders(&self) -> u64 {
        self.leaders.len() as u64
    }

    /// The last entry that was committed anywhere.
    pub fn last_committed(&self) -> u64 {
        self.committed.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Whether that entry was committed anywhere.
    pub fn is_committed(&self, index: LogIndex, term: Term) -> bool {
        self.committed.get(&index.0).is_some_and(|committed| committed.term == term)
    }

    /// Whether the entry at `index` was committed in `term` or before.
    pub fn was_committed_by(&self, index: u64, term: Term) -> bool {
        self.committed.get(&index).is_some_and(|committed| committed.seen_in <= term)
    }

    /// Before a member takes a step, and after it.
    pub fn note_voters(&mut self, node: &SimNode, now: u64) {
        if node.seen.led == Some(node.seen.term) {
            self.led.insert(node.seen.voters.clone(), now);
        }
    }

    /// Looks at a member after it has done something.
    pub fn look(&mut self, node: &mut SimNode) -> Result<(), String> {
        let Some(machine) = &node.machine else { return Ok(()) };
        let (status, raft, id) = (machine.member().status(), machine.member().raft(), node.id);
        let (now, before) = ((status.term, status.commit), (node.seen.term, node.seen.commit));
        if now.0 < before.0 || now.1 < before.1 {
            return Err(format!("{id} went back from term and commit index {before:?} to {now:?}"));
        }
        let applied = machine.member().applier().applied().0;
        if applied > status.commit || applied < node.seen.applied {
            return Err(format!("{id} has applied {applied}, with commit {}", status.commit));
        }
        let has_new_voters = !raft.voters().iter().eq(node.seen.voters.iter().copied());
        let earlier =
            has_new_voters.then(|| std::mem::replace(&mut node.seen.voters, raft.voters().iter().collect()));
        // The step may have applied a change.
        let is_quorum = |agrees: &dyn Fn(MemberId) -> bool| {
            let mut sets = earlier.iter().chain([&node.seen.voters]);
            sets.any(|voters| 2 * voters.iter().filter(|id| agrees(**id)).count() > voters.len())
        };
        if status.role == Role::Leader && node.seen.led != Some(status.term) {
            self.elected(id, status.term, raft)?;
            if !is_quorum(&|voter| voter == id || self.ledger.votes.contains(&(status.term.0, id.0, voter.0)))
            {
                return Err(format!("{id} leads term {} without the votes of a quorum", status.term));
            }
            (node.seen.led, node.seen.term_start) = (Some(status.term), status.own_term_start);
        }
        // Founders and a forced new cluster write committed entries.
        let is_new = status.commit > node.seen.commit && status.commit.0 > self.last_committed();
        if is_new && raft.term_of(status.commit) != Some(Term(1)) && !node.forces_new_cluster {
            // Only an entry of the leader's own term keeps a rival with a newer log from being elected.
            let (term, index) =
                (node.seen.led.unwrap_or_default().0, status.commit.max(node.seen.term_start).0);
            let has_it = |voter: MemberId| self.ledger.acknowledged.get(&(term, voter.0)) >= Some(&index);
            // One of two voters commits an inherited promotion with the learner whose vote it has (decision 27).
            let mut electors = self.ledger.votes.range((term, id.0, 0)..=(term, id.0, u64::MAX));
            let promotes = index == node.seen.term_start.0
                && node.seen.voters.len() == 2
                && electors.any(|it| raft.conf_state().learners.contains(&it.2) && has_it(MemberId(it.2)));
            let is_stored = is_quorum(&has_it)
                || (promotes || is_quorum(&|voter| voter == id || has_it(voter)))
                    && node.durable.shows(&node.disk, |wal| wal.holds(index, Some(term)));
            if !is_stored {
                return Err(format!(
                    "{id} commits {} before a quorum has entry {index} of term {term}",
                    status.commit
                ));
            }
        }
        for index in node.seen.commit.0 + 1..=status.commit.0 {
            let Some(term) = raft.term_of(LogIndex(index)) else { continue };
            let seen = Committed { term, seen_in: status.term };
            let known = self.committed.entry(index).or_insert(seen).term;
            if known != term {
                return Err(format!(
                    "{id} has committed entry {index} of term {term}, another one of term {known}"
                ));
            }
        }
        let is_unapplied = |(index, term): &(u64, u64)| {
            *index <= status.commit.0 && self.is_committed(LogIndex(*index), Term(*term))
        };
        if matches!(status.role, Role::PreCandidate | Role::Candidate)
            && self.ledger.changes.range((applied.0 + 1, 0)..).any(is_unapplied)
        {
            return Err(format!("{id} campaigns with voters that it knows to be outdated"));
        }
        // Contract C3.
        for (what, index) in
            [("Raft log", raft.durable_index()), ("backend", machine.member().applier().durable_index())]
        {
            let term = raft.term_of(index).map(|term| term.0);
            if term.is_some() && !node.durable.shows(&node.disk, |wal| wal.holds(index.0, term)) {
                return Err(format!(
                    "the {what} of {id} counts as durable up to {index}, which its WAL lacks"
                ));
            }
        }
        if !node.is_rolled_back && !node.forces_new_cluster {
            node.promised.check_kept(raft).map_err(|what| format!("{id} {what}"))?;
        }
        node.seen.term = status.term;
        node.seen.commit = status.commit;
        node.seen.applied = applied;
        Ok(())
    }

    /// One leader a term, with everything that was committed.
    fn elected(&mut self, id: MemberId, term: Term, raft: &raft::Raft) -> Result<(), String> {
        let known = *self.leaders.entry(term).or_insert(id);
        if known != id {
            return Err(format!("{known} and {id} both lead term {term}"));
        }
        let from = self.last_committed().saturating_sub(LEADER_ENTRIES);
        for (index, committed) in self.committed.range(from..).filter(|(_, it)| it.seen_in < term) {
            // What is compacted is in its state machine, which is compared by itself.
            let own = raft.term_of(LogIndex(*index));
            if own.map_or(raft.status().last.0 < *index, |own| own != committed.term) {
                return Err(format!("{id} leads term {term} without entry {index}, which is committed"));
            }
        }
        Ok(())
    }

    /// Compares the state with that of others that have applied as much.
    pub fn compare(&mut self, id: MemberId, view: &View) -> Result<(), String> {
        if view.state.applied.0.is_multiple_of(STATE_EVERY) { self.compare_always(id, view) } else { Ok(()) }
    }

    /// Whether a member has shown this very state.
    pub fn knows(&self, view: &View) -> bool {
        self.states.get(&view.state.applied.0).is_some_and(|(known, _)| hash_of(view) == Ok(*known))
    }

    /// Compares at whichever entry the view shows.
    pub fn compare_always(&mut self, id: MemberId, view: &View) -> Result<(), String> {
        let (applied, hash) = (view.state.applied.0, hash_of(view)?);
        let (known, other) = *self.states.entry(applied).or_insert((hash, id));
        if known == hash {
            return Ok(());
        }
        Err(format!("{id} and {other} differ in their state at entry {applied}"))
    }
}

/// A hash of the revision, all pairs, the members, the versions, the alarms and the users.
fn hash_of(view: &View) -> Result<u64, String> {
    let store = &view.state.store;
    let pairs = range(view, &crate::state::everything())?.encode_to_vec();
    let members: Vec<_> = view.state.cluster.members().collect();
    let (revisions, version) = ((store.revision(), store.compact_revision()), view.state.cluster.version());
    let rest = (view.state.cluster.downgrade().target, &view.state.alarms, &view.state.auth);
    let text = format!("{revisions:?} {members:?} {version:?} {rest:?} {:x}", fnv1a_64(&pairs));
    Ok(fnv1a_64(text.as_bytes()))
}
