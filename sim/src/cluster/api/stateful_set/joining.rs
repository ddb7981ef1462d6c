//! A pod without a member joins as a learner and promotes itself, by [`membership::replace`] as `--auto-rejoin` does.

use super::{Release, name_of, ordinal_of, urls_of};
use crate::cluster::sim_node::SimNode;
use crate::cluster::{SECOND_NS, Text};
use membership::replace::{Observation, Replacement, Step};
use membership::{Change, Member};
use node::{Input, Joining, Submission};
use types::MemberId;

impl Release {
    fn healthy(&self) -> Vec<MemberId> {
        let has_leader =
            |node: &&SimNode| node.serves() && node.view.as_ref().is_some_and(|it| it.leader.is_some());
        self.cluster.nodes.iter().filter(has_leader).map(|node| node.id).collect()
    }

    /// Sends `change` to the leader, if there is one, and does not wait for the outcome.
    pub fn request(&mut self, change: Change) -> Result<(), Text> {
        let Some(leader) = self.cluster.leader() else { return Ok(()) };
        self.cluster.request(leader, |id| Input::Request(id, Submission::ProposeChange(Box::new(change))))
    }

    /// Takes one step. Returns whether the pod's volume now belongs to a new learner.
    pub fn join(&mut self, slot: usize) -> Result<bool, Text> {
        let ordinal = self.slots[slot].ordinal;
        let next_step_at = self.cluster.now + SECOND_NS;
        self.shared.world.waiting.borrow_mut().insert(urls_of(ordinal).remove(0), next_step_at);
        let Some(members) = &self.cluster.list_members() else { return Ok(false) };
        let (peer_urls, healthy) = (urls_of(ordinal), &self.healthy());
        match Replacement::of_self(&peer_urls, None, members).next_of_self(Observation { members, healthy }) {
            Ok(Step::AddLearner) if self.shared.lacks_credentials => Ok(false),
            Ok(Step::AddLearner) => {
                let id = membership::member_id(&peer_urls, "", Some(self.cluster.now / SECOND_NS));
                self.request(Change::Add(Member { id, peer_urls, is_learner: true, ..Member::default() }))?;
                Ok(false)
            }
            Ok(Step::Start(member)) => {
                let joining = Joining { cluster: self.cluster.cluster_id(), member };
                let node = self.cluster.newcomer(&name_of(ordinal), joining);
                let old = self.slots[slot].volume.replace(self.cluster.nodes.len());
                self.cluster.nodes.push(node);
                self.note(
                    old.map_or("joins with an empty volume", |_| "joins with a removed member's volume"),
                    ordinal,
                );
                Ok(true)
            }
            // No volume is lost here, so the pod's former member was removed before it began to join.
            step => Err(self.explain(&format!("pod {ordinal} has no member, and finds {step:?}"))),
        }
    }

    /// Promotes the member at `place` if it is a learner that serves.
    pub fn promote(&mut self, place: usize) -> Result<(), Text> {
        let node = &self.cluster.nodes[place];
        let own = node.view.as_ref().and_then(|view| view.state.cluster.member(node.id));
        let Some(own) = own.filter(|own| own.is_learner && node.serves() && !node.is_stopping) else {
            return Ok(());
        };
        let Some(members) = &self.cluster.list_members() else { return Ok(()) };
        let replacement = Replacement { old: None, peer_urls: urls_of(ordinal_of(own)), is_forced: false };
        match replacement.next(Observation { members, healthy: &[node.id] }) {
            Ok(Step::Promote(id)) if !self.shared.lacks_credentials => self.request(Change::Promote(id)),
            _ => Ok(()),
        }
    }
}
