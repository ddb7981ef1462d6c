//! Requests, and the two ways into the Raft log: from a client, and from another member.

use crate::common::{Machine, config};
use apply::{Answer, Refusal};
use membership::{Change, Member, PeerRelease};
use node::{BootConfig, Failure, Input, Submission};
use prost::Message;
use proto::authpb::{Permission, permission};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::*;
use proto::raftpb::{self, Entry, EntryType, MessageType};
use types::{MemberId, Version};
use vfs::mem::MemDisk;

/// An `InternalRaftRequest` with one field.
macro_rules! request {
    ($field:ident: $value:expr) => {
        InternalRaftRequest { $field: Some($value), ..Default::default() }
    };
}
pub(crate) use request;

pub const DENIED: Refusal = Refusal::Auth(apply::auth::Refusal::Denied);

/// Boots a sole member at cluster version 3.`minor`.
pub fn boot(disk: MemDisk, minor: u32) -> Machine {
    Machine::boot(disk, held_at(minor)).unwrap()
}

pub fn held_at(minor: u32) -> BootConfig {
    BootConfig { hold: Some(Version::new(3, minor, 0)), ..config() }
}

pub fn put(key: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: "v".into(), ..Default::default() }
}

pub fn txn(success: impl IntoIterator<Item = Request>) -> TxnRequest {
    let success = success.into_iter().map(|request| RequestOp { request: Some(request) }).collect();
    TxnRequest { success, ..Default::default() }
}

pub fn add_user(name: &str) -> InternalRaftRequest {
    request!(auth_user_add: AuthUserAddRequest { name: name.into(), ..Default::default() })
}

pub fn add_role(name: &str) -> InternalRaftRequest {
    request!(auth_role_add: AuthRoleAddRequest { name: name.into() })
}

pub fn grant_role(user: &str, role: &str) -> InternalRaftRequest {
    request!(auth_user_grant_role: AuthUserGrantRoleRequest { user: user.into(), role: role.into() })
}

pub fn add_learner(id: MemberId) -> Change {
    let peer_urls = vec![format!("http://peer-{id}:2380")];
    Change::Add(Member { id, peer_urls, is_learner: true, ..Default::default() })
}

/// Adds root and `user`, who may read and write the key `own`, and enables auth.
pub fn enable_auth(user: &str) -> Vec<InternalRaftRequest> {
    let perm_type = permission::Type::Readwrite.into();
    let perm = Some(Permission { perm_type, key: "own".into(), ..Default::default() });
    let accounts = ["root", user].map(|name| [add_user(name), add_role(name), grant_role(name, name)]);
    let grant = AuthRoleGrantPermissionRequest { name: user.into(), perm };
    let rest = [request!(auth_role_grant_permission: grant), request!(auth_enable: AuthEnableRequest {})];
    accounts.into_iter().flatten().chain(rest).collect()
}

impl Machine {
    pub fn encode(&self, id: u64, user: &str, request: InternalRaftRequest) -> Vec<u8> {
        let auth_revision = self.member.applier().auth().revision();
        let header = Some(RequestHeader { id, username: user.into(), auth_revision });
        InternalRaftRequest { header, ..request }.encode_to_vec()
    }

    /// A client's request to this member.
    pub fn ask(&mut self, user: &str, request: InternalRaftRequest) -> Result<Answer, Refusal> {
        let id = self.member.request_ids().next_id();
        self.member.handle(Input::Request(id, Submission::Propose(self.encode(id.0, user, request).into())));
        self.reply_to(id).result.map_err(|failure| match failure {
            Failure::Refused(refusal) => refusal,
            other => panic!("{other:?}"),
        })
    }

    /// A request that a Go member has proposed.
    pub fn forwarded(&mut self, user: &str, request: InternalRaftRequest) {
        self.commit_data(self.encode(1, user, request));
    }

    pub fn commit_data(&mut self, data: Vec<u8>) {
        self.commit(vec![Entry { data: Some(data.into()), ..Default::default() }]);
    }

    /// Adds a learner for each of `releases`, with IDs from 1 on.
    pub fn add_peers(&mut self, releases: &[PeerRelease]) {
        let peers: Vec<_> = (1..).map(MemberId).zip(releases.iter().copied()).collect();
        peers.iter().for_each(|(id, _)| self.commit_change(&add_learner(*id)));
        self.member.set_peer_releases(&peers);
    }

    pub fn commit_change(&mut self, change: &Change) {
        let data = Some(change.to_conf_change(None).encode_to_vec().into());
        self.commit(vec![Entry { r#type: EntryType::EntryConfChange.into(), data, ..Default::default() }]);
    }

    /// Commits and applies entries that pass no check before their proposal.
    pub fn commit(&mut self, entries: Vec<Entry>) {
        let last = self.member.status().last.0 + entries.len() as u64;
        self.append(entries);
        assert!(self.member.applier().applied().0.0 >= last);
    }

    /// As [`Self::commit`], but apply may wait.
    pub fn append(&mut self, entries: Vec<Entry>) {
        let status = self.member.status();
        let (r#type, to) = (MessageType::MsgProp.into(), status.leader.unwrap().0);
        // A lone founder takes any other sender for a member of an earlier cluster, and fences itself.
        let from = if self.member.applier().cluster().members().len() > 1 { 7 } else { to };
        let proposal = raftpb::Message { r#type, from, to, entries, ..Default::default() };
        self.member.handle(Input::Message(Box::new(proposal)));
        self.run();
    }
}
