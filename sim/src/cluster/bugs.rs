//! Bugs that the loop puts in, and that the checks must find.

use crate::cluster::{Cluster, Text};
use crate::machine::Planted;
use node::Input;
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest, RequestHeader};
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType};
use raft::Role;
use types::{LeaseId, RequestId};

/// A bug of a cluster, from etcd's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// Votes and acknowledgements leave before they are durable (etcd issue 14370).
    ReplyBeforeSync,
    /// The consistent index is committed apart from the data (etcd 3.5.0 to 3.5.2, issue 13766).
    IndexApartFromData,
    /// Reads look at the state at hand, of leaders too, without asking anybody (found by Jepsen in 2014).
    LocalReads,
    /// A put that was not answered in time is sent again (issues 14890 and 18424).
    ResentProposal,
    /// A snapshot carries a database that is older than it claims (as in issue 13933).
    OldImage,
    /// One member carries out another request than the rest (issues 11651, 14571 and 18667).
    MemberDiffers,
    /// Votes are granted to whoever asks.
    UncheckedVote,
    /// A leader that was held up revokes leases that have run out by its clock, though another one leads and renews them
    /// (issue 15247).
    LateLeaderRevokes,
    /// A renewal succeeds while the lease is being revoked (fixed in etcd 3.6.5).
    DeadRenewal,
    /// The answer to an earlier round of reads counts for those that began later (issue 20418).
    EarlierAnswer,
    /// Two snapshots that are received one after the other go into one file (issue 18055).
    SnapshotsMixed,
    /// Watchers at a member that receives a snapshot are told the last events again (issue 15271).
    SnapshotReplaysEvents,
    /// One member goes on to take a promoted member for a learner (issue 19557).
    PromotionForgotten,
    /// One member goes on to count a removed member (issue 20967).
    RemovalForgotten,
    /// A proposal that has arrived comes back as one that has not, and is made again (as issue 18424, between members).
    ReturnedAndDelivered,
}

impl Bug {
    /// All of them.
    pub const ALL: [Self; 15] = [
        Self::ReplyBeforeSync,
        Self::IndexApartFromData,
        Self::LocalReads,
        Self::ResentProposal,
        Self::OldImage,
        Self::MemberDiffers,
        Self::UncheckedVote,
        Self::LateLeaderRevokes,
        Self::DeadRenewal,
        Self::EarlierAnswer,
        Self::SnapshotsMixed,
        Self::SnapshotReplaysEvents,
        Self::PromotionForgotten,
        Self::RemovalForgotten,
        Self::ReturnedAndDelivered,
    ];

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReplyBeforeSync => Planted::ReplyBeforeSync.name(),
            Self::IndexApartFromData => Planted::IndexApartFromData.name(),
            Self::LocalReads => "local-reads",
            Self::ResentProposal => "resent-proposal",
            Self::OldImage => "old-image",
            Self::MemberDiffers => "member-differs",
            Self::UncheckedVote => "unchecked-vote",
            Self::LateLeaderRevokes => "late-leader-revokes",
            Self::DeadRenewal => "dead-renewal",
            Self::EarlierAnswer => "earlier-answer",
            Self::SnapshotsMixed => "snapshots-mixed",
            Self::SnapshotReplaysEvents => "snapshot-replays-events",
            Self::PromotionForgotten => "promotion-forgotten",
            Self::RemovalForgotten => "removal-forgotten",
            Self::ReturnedAndDelivered => "returned-and-delivered",
        }
    }

    /// The first seed to try.
    #[deprecated(since = "0.4.0", note = "every bug is found from seed 1 on")]
    pub fn seed(self) -> u64 {
        1
    }

    /// As a bug of each single member.
    pub(super) fn of_member(self) -> Option<Planted> {
        match self {
            Self::ReplyBeforeSync => Some(Planted::ReplyBeforeSync),
            Self::IndexApartFromData => Some(Planted::IndexApartFromData),
            _ => None,
        }
    }
}

/// The node whose member differs.
const ODD_NODE: usize = 1;

impl Cluster {
    /// What leaves a member that has the bug.
    pub(super) fn spoil_sent(&self, message: &mut Message) {
        let is_refusal = message.r#type() == MessageType::MsgVoteResp && message.reject;
        if self.bug == Some(Bug::UncheckedVote) && is_refusal {
            message.reject = false;
        }
    }

    /// What a member that has the bug makes of a message.
    pub(super) fn spoil_received(&mut self, place: usize, message: &mut Message) {
        if place == ODD_NODE {
            message.entries.iter_mut().for_each(|entry| self.forget(entry));
        }
        if self.bug != Some(Bug::MemberDiffers) || place != ODD_NODE || !self.rng.chance(1, 20) {
            return;
        }
        for entry in &mut message.entries {
            let request = InternalRaftRequest::decode(entry.data.clone().unwrap_or_default());
            if let Ok(mut request) = request
                && let Some(put) = &mut request.put
            {
                put.value = "another".into();
                entry.data = Some(request.encode_to_vec().into());
            }
        }
    }

    /// Lets the odd member take a change of the membership for an empty entry.
    fn forget(&self, entry: &mut Entry) {
        let kind = match self.bug {
            Some(Bug::PromotionForgotten) => ConfChangeType::ConfChangeAddNode,
            Some(Bug::RemovalForgotten) => ConfChangeType::ConfChangeRemoveNode,
            _ => return,
        };
        let change = ConfChange::decode(entry.data.clone().unwrap_or_default());
        // The founders came by changes too, which are not sent.
        let forgets = entry.r#type() == EntryType::EntryConfChange
            && change.is_ok_and(|change| change.r#type() == kind && entry.index > self.plan.members);
        if forgets {
            (entry.r#type, entry.data) = (EntryType::EntryNormal as i32, None);
        }
    }

    /// The reads that may look at a member's view when these may.
    pub(super) fn reads_let_go(&self, place: usize, ids: Vec<RequestId>) -> Vec<RequestId> {
        if self.bug == Some(Bug::EarlierAnswer) { self.clients.reads_at(place) } else { ids }
    }

    /// The database that goes with a snapshot.
    pub(super) fn spoil_image(&mut self, image: Vec<u8>) -> Vec<u8> {
        if self.bug == Some(Bug::SnapshotsMixed) {
            let mut mixed = image.clone();
            if let Some(old) = self.old_image.replace(image) {
                let half = old.len().min(mixed.len()) / 2;
                mixed[..half].copy_from_slice(&old[..half]);
            }
            return mixed;
        }
        if self.bug != Some(Bug::OldImage) {
            return image;
        }
        self.old_image.get_or_insert(image).clone()
    }

    /// Notes what a leader that goes on after a pause finds to have run out.
    pub(super) fn note_late_leader(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        let was_held_up = std::mem::take(&mut node.paused_until) > 0;
        if self.bug != Some(Bug::LateLeaderRevokes) || !was_held_up {
            return;
        }
        let Some(machine) = &node.machine else { return };
        let listed = machine.member().lessor().list(None, usize::MAX);
        node.late = listed.into_iter().filter(|(at, _)| *at <= self.now).map(|(_, id)| id).collect();
    }

    /// Lets such a leader revoke them by proposals that whoever leads takes.
    pub(super) fn revoke_late(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        let Some(machine) = &mut node.machine else { return };
        let status = machine.member().status();
        if status.role == Role::Leader || status.leader.is_none() {
            return;
        }
        for LeaseId(id) in std::mem::take(&mut node.late) {
            let header = Some(RequestHeader { id: machine.request_id().0, ..RequestHeader::default() });
            let lease_revoke = Some(LeaseRevokeRequest { id });
            let request = InternalRaftRequest { header, lease_revoke, ..InternalRaftRequest::default() };
            let id = machine.request_id();
            machine.tell(Input::Propose { id, data: request.encode_to_vec().into() });
        }
    }

    /// Asks once more for what a client got no answer to.
    pub(super) fn resend(&mut self, client: usize) -> Result<bool, Text> {
        if self.bug != Some(Bug::ResentProposal) {
            return Ok(false);
        }
        let Some((key, Some(value))) = self.clients.unanswered(client) else { return Ok(false) };
        self.clients.give_up(client);
        self.ask(client, (key, Some(value)))?;
        Ok(true)
    }
}
