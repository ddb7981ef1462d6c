//! The operator who changes the membership, and the limit on how many members may lack their data at once.

use super::faults::Family;
use super::promises::Promised;
use super::sim_node::SimNode;
use super::{Cluster, SECOND_NS, Text};
use crate::excuses::{self, Excuse};
use crate::shape::pick;
use membership::{Change, Member};
use node::{Failure, Input, Joining, Reply, Submission};
use types::{MemberId, RequestId};

/// Nodes at most, the removed ones included.
const NODES_MAX: usize = 9;

impl Cluster {
    /// The members, as the newest view anywhere lists them.
    pub(super) fn listed(&self) -> impl Iterator<Item = &Member> {
        self.newest.iter().flat_map(|(_, cluster)| cluster.members())
    }

    pub(super) fn voters(&self) -> Vec<MemberId> {
        self.listed().filter(|member| !member.is_learner).map(|member| member.id).collect()
    }

    pub(super) fn is_removed(&self, id: MemberId) -> bool {
        let mut machines = self.nodes.iter().filter_map(|node| node.machine.as_ref());
        self.newest.as_ref().is_some_and(|(_, cluster)| cluster.is_removed(id))
            || machines.any(|machine| machine.member().applier().cluster().is_removed(id))
    }

    /// Asks the member at `place` to add, promote, remove or move a member. Earlier requests may still be in flight.
    pub(super) fn change_membership(&mut self, place: usize) -> Result<(), Text> {
        self.follow_membership();
        let (voters, learner) = (self.voters(), self.listed().find(|it| it.is_learner).map(|it| it.id));
        if voters.is_empty() {
            return Ok(());
        }
        let (any, name) = (pick(&mut self.rng, &voters), format!("n{}", self.summary.disturbances));
        let peer_urls = vec![format!("http://{name}:2380")];
        let change = match (self.rng.below(8), learner) {
            // A member that has lost its WAL finds its place by its URL.
            (0, _) if !self.plan.damages_disks() => Change::Update { id: learner.unwrap_or(any), peer_urls },
            (1, _) if voters.len() == 2 && !self.plan.damages_disks() => Change::Remove(any),
            (1 | 2, _) if voters.len() > 2 => Change::Remove(any),
            (3, Some(id)) => Change::Remove(id),
            (_, Some(id)) => Change::Promote(id),
            (_, None) if self.nodes.len() < NODES_MAX && voters.len() < 5 => {
                let id = membership::member_id(&peer_urls, "", Some(self.now));
                Change::Add(Member { id, peer_urls, is_learner: self.rng.chance(7, 8), ..Member::default() })
            }
            _ => return Ok(()),
        };
        self.request_change(place, change)
    }

    pub(super) fn request_change(&mut self, place: usize, change: Change) -> Result<(), Text> {
        let Some(machine) = self.nodes[place].awake(self.now) else {
            return Ok(());
        };
        let id = machine.request_id();
        self.changes.insert((place, id), change.clone());
        if !self.can_recover(None, self.rejoining.is_empty()) {
            self.changes.remove(&(place, id));
            return Ok(());
        }
        self.trace(|| format!("{} is asked for {change:?}", self.nodes[place].name));
        self.tell(place, Input::Request(id, Submission::ProposeChange(Box::new(change))))
    }

    /// Takes the response to a change; false if it is one to something else.
    pub(super) fn change_answered(&mut self, place: usize, reply: &Reply) -> bool {
        let key: (usize, RequestId) = (place, reply.id);
        let is_known = !matches!(reply.result, Err(Failure::LeaderChanged | Failure::Stopped));
        let is_its = is_known && self.changes.remove(&key).is_some();
        self.summary.changes += u64::from(is_its && reply.result.is_ok());
        is_its
    }

    /// Whether a quorum stays intact if `victim` loses data too, whichever of the requested changes take effect. With `counts_pair`
    /// one of two voters is enough, as it has every committed entry.
    pub(super) fn can_recover(&self, victim: Option<MemberId>, counts_pair: bool) -> bool {
        let is_requested = |change: Change| self.changes.values().any(|it| *it == change);
        // A new member needs a quorum too. Without a loss of data, the members must keep that possible by themselves.
        let has_loss = victim.is_some() || self.nodes.iter().any(|node| !node.is_gone && node.is_impaired());
        let lacks_data = |node: &SimNode| node.is_impaired() || node.is_new && has_loss;
        let is_new_voter = |change: &&Change| {
            let Change::Add(added) = change else { return false };
            !added.is_learner && self.listed().all(|it| it.id != added.id)
        };
        let (mut intact, mut impaired) =
            (0, self.changes.values().filter(is_new_voter).count() * usize::from(has_loss));
        for &Member { id, is_learner, .. } in self.listed() {
            if victim == Some(id) || self.nodes.iter().any(|node| node.id == id && lacks_data(node)) {
                impaired += usize::from(!is_learner || is_requested(Change::Promote(id)));
            } else {
                intact += usize::from(!is_learner && !is_requested(Change::Remove(id)));
            }
        }
        intact > impaired || counts_pair && (intact, impaired) == (1, 1)
    }

    /// Whether the member at `place` may lose data now.
    pub(super) fn may_impair(&mut self, place: usize, counts_pair: bool) -> bool {
        let (id, commit) = (self.nodes[place].id, self.checker.last_committed());
        self.follow_membership();
        // Other remedies than a recovery need peers that know that it has run.
        (self.nodes[place].published_at.is_some() || self.plan.has(Family::Wipe) && counts_pair)
            && self.listed().any(|member| member.id == id) && !self.is_removed(id)
            && self.can_recover(Some(id), counts_pair && self.rejoining.is_empty())
            && self.rejoining.iter().all(|(other, _)| *other != place)
            // A sole voter commits alone, up to the addition of a second one.
            && self.nodes.iter_mut().any(|node| {
                node.id != id && !node.is_gone && !node.is_impaired() && node.wal_shows(|wal| wal.holds(commit, None))
            })
    }

    /// Why a cluster may wait for its operator, as `docs/internals/recovery.md` lists it.
    pub(super) fn excuse_for_waiting(&mut self) -> Option<Excuse> {
        let (voters, commit) = (self.voters(), self.checker.last_committed());
        // A new voter cannot know that it has lost nothing.
        let lacks_log =
            |node: &SimNode| node.has_lost_log || node.machine.as_ref().is_some_and(|it| it.is_recovering());
        let losses = self.nodes.iter().filter(|node| lacks_log(node) && voters.contains(&node.id)).count();
        let has_learner = self.listed().count() > voters.len();
        let has_all = self.nodes.iter_mut().any(|node| node.wal_shows(|wal| wal.holds(commit, None)));
        let (mut is_unaware, mut is_go) = (false, false);
        for node in self.nodes.iter_mut().filter(|node| !lacks_log(node) && voters.contains(&node.id)) {
            is_go |= node.is_silent;
            let applied = node.seen.applied.0;
            is_unaware |=
                self.checker.ledger.changes.range((applied + 1, 0)..).any(|(index, _)| *index <= commit)
                    || node.wal_shows(|wal| wal.changes.last() > Some(&applied));
        }
        let has_rot = self.nodes.iter().any(|node| node.is_damaged && voters.contains(&node.id));
        match voters.len() {
            2 if is_go && has_rot && has_all => Some(excuses::GO_PARTNER),
            _ if !has_all => None,
            _ if losses == 0 => (is_unaware && self.nodes[0].is_silent).then_some(excuses::GO_DEADLOCK),
            2 if is_go && has_learner => Some(excuses::GO_SURVIVOR),
            count if is_unaware && count <= 2 * losses + 2 => Some(excuses::UNKNOWN_CHANGE),
            _ => None,
        }
    }

    /// Starts the members that were added, and notes which were removed.
    pub(super) fn follow_membership(&mut self) {
        let Some((_, cluster)) = self.newest.clone() else { return };
        for node in self.nodes.iter_mut().filter(|node| !node.is_gone && cluster.is_removed(node.id)) {
            // One that is down stays so: it would only be told that it was removed.
            (node.is_gone, node.starts_at) = (true, None);
        }
        for member in cluster.members() {
            let is_its = |(place, _): &(usize, bool)| self.peer_urls_of(*place) == member.peer_urls;
            if self.nodes.iter().all(|node| node.id != member.id) && !self.rejoining.iter().any(is_its) {
                let name = member.peer_urls[0].trim_start_matches("http://").trim_end_matches(":2380");
                let joining = Joining { cluster: self.cluster_id(), member: member.id };
                let mut node = self.newcomer(name, joining);
                node.starts_at = Some(self.now + self.rng.below(SECOND_NS));
                self.nodes.push(node);
            }
        }
    }

    /// A member that was added. It may have run before for all it knows, so it must abstain like one that has.
    pub(super) fn newcomer(&self, name: &str, joining: Joining) -> SimNode {
        let mut node = SimNode::new(name, &[], Some(joining)).with_plan(&self.plan);
        node.returns_to = Some(self.listed().cloned().collect());
        node.promised = Promised::after_loss(self.now);
        node
    }

    pub(super) fn cluster_id(&self) -> types::ClusterId {
        let mut founders: Vec<_> =
            self.nodes.iter().take(self.plan.members as usize).map(|node| node.id).collect();
        founders.sort_unstable();
        membership::cluster_id(&founders)
    }
}
