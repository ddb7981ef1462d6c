//! What clients were promised, held against what members do.

use crate::cluster::checker::Checker;
use apply::Applier;
use prost::Message as _;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{ConfChange, EntryType, Message, MessageType};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use stdx::Instant;
use types::{LogIndex, RequestId, Term};

/// A lease that its holder has not revoked.
#[derive(Clone, Copy, Debug)]
pub struct HeldLease {
    /// Members that have applied this entry know the lease.
    pub known_from: LogIndex,
    /// Its TTL after the start of the last successful grant or renewal.
    pub lives_until: u64,
}

#[derive(Default)]
pub struct Invariants {
    pub leases: BTreeMap<i64, HeldLease>,
    /// The names of locks that a client holds.
    pub locks: BTreeSet<String>,
    /// Proposals whose client was invited to retry, with method and error.
    pub retryable: BTreeMap<RequestId, String>,
    /// Writes whose client left while they waited for a leader.
    pub abandoned: BTreeSet<RequestId>,
    /// Simple tokens, and an entry by which a change of their user has ended them.
    pub dead_tokens: Vec<(String, LogIndex)>,
    /// The request in each entry that a leader has replicated.
    entries: BTreeMap<(LogIndex, Term), Option<RequestId>>,
}

impl Invariants {
    /// No lease expires within its TTL; and while there is a quorum, none that is being renewed expires at all.
    pub fn check_leases(&self, applier: &Applier, now: u64, has_quorum: bool) -> Result<(), String> {
        for (id, lease) in &self.leases {
            if applier.applied().0 < lease.known_from || applier.leases().contains(*id) {
                continue;
            }
            if now < lease.lives_until {
                return Err(format!("lease {id} expired {} ms early", (lease.lives_until - now) / 1_000_000));
            }
            if has_quorum {
                return Err(format!(
                    "lease {id} expired although it was renewed in time and a quorum exists"
                ));
            }
        }
        Ok(())
    }

    /// A token ends on every member, however that learns of the change.
    pub fn check_tokens(&self, member: &node::Node, now: u64) -> Result<(), String> {
        let mut dead = self.dead_tokens.iter().filter(|(_, at)| *at <= member.applier().applied().0);
        let user = dead.find_map(|(token, _)| member.tokens().user(token, Instant::from_nanos(now)));
        user.map_or(Ok(()), |user| Err(format!("a member still accepts an old token of {user}")))
    }

    /// No login has its password in the Raft log. Nor does a change of a user, if the cluster version `hashes_passwords`.
    pub fn note_entries(&mut self, messages: &[Message], hashes_passwords: bool) -> Result<(), String> {
        let appends = messages.iter().filter(|message| message.r#type() == MessageType::MsgApp);
        for entry in appends.flat_map(|message| &message.entries) {
            let Entry::Vacant(slot) = self.entries.entry((LogIndex(entry.index), Term(entry.term))) else {
                continue;
            };
            let data = entry.data.clone().unwrap_or_default();
            if entry.r#type() != EntryType::EntryNormal {
                slot.insert(ConfChange::decode(data).ok().and_then(|change| change.id).map(RequestId));
                continue;
            }
            let request = InternalRaftRequest::decode(data).unwrap_or_default();
            slot.insert(request.header.map(|header| RequestId(header.id)));
            let changed = request.auth_user_change_password.map(|change| change.password);
            let set = changed.or(request.auth_user_add.map(|add| add.password)).filter(|_| hashes_passwords);
            if set.or(request.authenticate.map(|login| login.password)).is_some_and(|it| !it.is_empty()) {
                return Err(format!("entry {} has a password", entry.index));
            }
        }
        Ok(())
    }

    /// A write is never committed after a retryable error, or if it was abandoned before it left the member (contract C26).
    pub fn verify_retryable(&self, checker: &Checker) -> Result<(), String> {
        let mut committed =
            self.entries.iter().filter(|((index, term), _)| checker.is_committed(*index, *term));
        let is_abandoned = |id: &Option<RequestId>| id.is_some_and(|id| self.abandoned.contains(&id));
        if let Some(((index, _), _)) = committed.clone().find(|(_, id)| is_abandoned(id)) {
            return Err(format!("entry {index} was proposed after its client had left"));
        }
        match committed.find_map(|((index, _), id)| Some((index, self.retryable.get(id.as_ref()?)?))) {
            Some((index, what)) => {
                Err(format!("{what}, which is retryable, but was committed as entry {index}"))
            }
            None => Ok(()),
        }
    }
}
