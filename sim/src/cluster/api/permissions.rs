//! Random requests of a user whose role changes at random, judged by a model of its permissions (contract C14).
//!
//! The user is new, and its requests end at the first change that fails, so the model is never in doubt.

use super::World;
use super::client::{Client, PASSWORD, send};
use super::rbac::{add_user_with_role, grant};
use bytes::Bytes;
use proto::authpb::{Permission, permission::Type};
use proto::etcdserverpb::{self as pb, request_op::Request};
use service::api::error;
use service::keep_alive::KeepAlive;
use service::{Result, auth, kv, lease, read};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

const KEYS: u64 = 3;
const CHANGES: u64 = 5;
const REQUESTS_PER_CHANGE: u64 = 6;

/// What a role permits or a request needs. Bit `2 * n` is reading key `n`, and the next bit reading the keys between it and key
/// `n + 1`. Multiplying by [`WRITE`] gives the bits for writing them.
type Rights = u64;
const WRITE: u64 = 1 << (2 * KEYS);
const ROOT: Rights = WRITE * WRITE;

struct Episode<'a> {
    world: &'a World,
    /// Of the user, its role, and the prefix of its keys.
    name: &'a str,
    /// The lease of key 0, or 0 once a request may have changed its keys.
    lease: i64,
    has_role: bool,
    /// By first key, with the end of the range.
    granted: BTreeMap<Bytes, (Bytes, Rights)>,
}

pub async fn episode(root: &mut Client, name: &str) -> Result<()> {
    let (world, lease) = (root.world.clone(), root.world.serial().cast_signed());
    let mut episode = Episode { world: &world, name, lease, has_role: true, granted: BTreeMap::new() };
    let connect = if world.below(4) > 0 { Client::with_password } else { Client::with_certificate };
    let mut user = connect(&world, name);
    add_user_with_role(root, name).await?;
    send!(root, "LeaseGrant", lease::grant, pb::LeaseGrantRequest { id: lease, ttl: 3600 })?;
    send!(
        root,
        "Put",
        kv::put,
        &pb::PutRequest { key: episode.key(0), lease, ..Default::default() },
        |_, _| {}
    )?;
    for _ in 0..CHANGES {
        if episode.change(root).await.is_err() {
            break;
        }
        for _ in 0..REQUESTS_PER_CHANGE {
            episode.request(&mut user).await;
        }
    }
    grant(root, name, name.to_owned().into(), episode.key(KEYS)).await?;
    // Either change ends the token of every login with the old password, whether that came before, during or after it.
    let (logins, name) = (Rc::new(RefCell::new(Vec::new())), name.to_owned());
    for _ in 0..REQUESTS_PER_CHANGE {
        let (mut user, logins) = (Client::with_password(&world, &name), logins.clone());
        world.executor.spawn(async move {
            user.world.think(100).await;
            if user.log_in().await.is_ok() {
                logins.borrow_mut().push(user);
            }
        });
    }
    world.think(200).await;
    if world.below(3) == 0 {
        send!(root, "UserDelete", auth::user_delete, pb::AuthUserDeleteRequest { name })?;
    } else {
        let change =
            pb::AuthUserChangePasswordRequest { name, password: PASSWORD.repeat(2), ..Default::default() };
        send!(root, "UserChangePassword", auth::user_change_password, change)?;
    }
    episode.has_role = false;
    world.think(200).await;
    for mut user in logins.take() {
        episode.request(&mut user).await;
    }
    Ok(())
}

impl Episode<'_> {
    fn key(&self, number: u64) -> Bytes {
        format!("{}/{number}", self.name).into()
    }

    /// A key or a range, with the rights to read it.
    fn range(&self) -> (Bytes, Bytes, Rights) {
        let first = self.world.below(KEYS);
        match first + self.world.below(KEYS + 1 - first) {
            end if end == first => (self.key(first), Bytes::new(), 1 << (2 * first)),
            end => (self.key(first), self.key(end), (1 << (2 * end)) - (1 << (2 * first))),
        }
    }

    async fn change(&mut self, root: &mut Client) -> Result<()> {
        let ((key, range_end, reads), name) = (self.range(), || self.name.to_owned());
        if !std::mem::replace(&mut self.has_role, true) {
            let request = pb::AuthUserGrantRoleRequest { user: name(), role: name() };
            send!(root, "UserGrantRole", auth::user_grant_role, request)?;
        } else if self.world.below(8) == 0 {
            self.has_role = false;
            let request = pb::AuthUserRevokeRoleRequest { name: name(), role: name() };
            send!(root, "UserRevokeRole", auth::user_revoke_role, request)?;
        } else if let Some((range_end, _)) = self.granted.remove(&key) {
            let request = pb::AuthRoleRevokePermissionRequest { role: name(), key, range_end };
            send!(root, "RoleRevokePermission", auth::role_revoke_permission, request)?;
        } else {
            let kinds = [(Type::Read, 1), (Type::Write, WRITE), (Type::Readwrite, 1 + WRITE)];
            let (kind, factor) = kinds[self.world.below(3) as usize];
            self.granted.insert(key.clone(), (range_end.clone(), reads * factor));
            let perm = Some(Permission { perm_type: kind as i32, key, range_end });
            let request = pb::AuthRoleGrantPermissionRequest { name: name(), perm };
            send!(root, "RoleGrantPermission", auth::role_grant_permission, request)?;
        }
        Ok(())
    }

    /// A KV request, and the rights that it needs.
    fn operation(&self, depth: u64) -> (Request, Rights) {
        let ((key, range_end, reads), prev_kv) = (self.range(), self.world.below(2) == 0);
        let factor = WRITE + u64::from(prev_kv);
        match self.world.below(3 + depth) {
            0 => (Request::RequestRange(pb::RangeRequest { key, range_end, ..Default::default() }), reads),
            1 => (
                Request::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv }),
                reads * factor,
            ),
            2 => {
                let lease = self.lease * i64::from(self.world.below(3) == 0);
                let needs = (factor << reads.trailing_zeros()) | (WRITE * u64::from(lease != 0));
                (Request::RequestPut(pb::PutRequest { key, lease, prev_kv, ..Default::default() }), needs)
            }
            _ => {
                let ((request, mut needs), mut txn) = (self.operation(depth - 1), pb::TxnRequest::default());
                let branch = if self.world.below(2) == 0 { &mut txn.success } else { &mut txn.failure };
                branch.push(pb::RequestOp { request: Some(request) });
                if self.world.below(3) == 0 {
                    txn.compare.push(pb::Compare { key, range_end, ..Default::default() });
                    needs |= reads;
                }
                (Request::RequestTxn(txn), needs)
            }
        }
    }

    async fn request(&mut self, user: &mut Client) {
        let ((request, needs), id) = (self.operation(2), self.lease);
        let (method, needs) = match (self.world.below(12), &request) {
            (0, _) => (["RoleAdd", "Compact", "Snapshot", "UserList"][self.world.below(4) as usize], ROOT),
            (1, _) if id != 0 => ("LeaseRevoke", WRITE),
            (2, _) if id != 0 => ("LeaseKeepAlive", WRITE),
            (3, _) if id != 0 => ("LeaseTimeToLive", 1),
            (4..7, Request::RequestRange(_)) => ("Watch", needs),
            (_, Request::RequestRange(_)) => ("Range", needs),
            (_, Request::RequestPut(_)) => ("Put", needs),
            (_, Request::RequestDeleteRange(_)) => ("DeleteRange", needs),
            (_, Request::RequestTxn(_)) => ("Txn", needs),
        };
        let call = user.call(method, async |caller| {
            // As in etcd, these go by the permissions that their member has applied.
            if ["Watch", "LeaseKeepAlive", "LeaseTimeToLive"].contains(&method) {
                read::linearizable_view(caller.host()).await?;
            }
            match (method, request.clone()) {
                ("RoleAdd", _) => {
                    auth::role_add(caller, pb::AuthRoleAddRequest { name: "own".into() }).await.map(drop)
                }
                ("Compact", _) => kv::compact(caller, &pb::CompactionRequest::default()).await.map(drop),
                ("Snapshot", _) => service::maintenance::snapshot(caller, |_| {}).await.map(drop),
                ("UserList", _) => auth::user_list(caller, pb::AuthUserListRequest {}).await.map(drop),
                ("LeaseRevoke", _) => lease::revoke(caller, pb::LeaseRevokeRequest { id }).await.map(drop),
                ("LeaseKeepAlive", _) => {
                    KeepAlive::default().renew(caller, types::LeaseId(id)).await.map(drop)
                }
                ("LeaseTimeToLive", _) => {
                    lease::time_to_live(caller, pb::LeaseTimeToLiveRequest { id, keys: true }).await.map(drop)
                }
                ("Watch", Request::RequestRange(pb::RangeRequest { key, range_end, .. })) => caller
                    .permit_watch(&pb::WatchCreateRequest { key, range_end, ..Default::default() })
                    .await
                    .map(drop),
                (_, Request::RequestRange(range)) => kv::range(caller, &range, usize::MAX).await.map(drop),
                (_, Request::RequestPut(put)) => kv::put(caller, &put, |_, _| {}).await.map(drop),
                (_, Request::RequestDeleteRange(delete)) => kv::delete_range(caller, &delete).await.map(drop),
                (_, Request::RequestTxn(txn)) => kv::txn(caller, &txn.into()).await.map(drop),
            }
        });
        let rights = self.granted.values().filter(|_| self.has_role).fold(0, |all, (_, rights)| all | rights);
        let (result, is_permitted) = (call.await, needs & !rights == 0);
        if result == if is_permitted { Err(error::PERMISSION_DENIED.into()) } else { Ok(()) } {
            self.world.violate(format!(
                "{method} needs {needs:#b} of the rights {rights:#b}, and gets {result:?}: {request:?}"
            ));
        }
        self.world.reach(if is_permitted { "permitted request" } else { "forbidden request" });
        if is_permitted && needs & WRITE != 0 {
            self.lease = 0;
        }
    }
}
