//! Who may send which RPC: the table of `docs/internals/formats/auth.md`, for a client without a user and for a user without permissions.

use super::{succeeds, yields};
use crate::cluster::api::client::Client;
use crate::cluster::api::host::SimHost;
use crate::cluster::api::kv::get;
use crate::request::{put_of, txn_of};
use proto::etcdserverpb::{self as pb, alarm_request::AlarmAction, request_op::Request};
use service::api::error;
use service::range_stream::range_stream;
use service::{Caller, Credentials, Error, Result, auth, cluster, downgrade, kv, lease, maintenance, read};

/// A key that no role permits.
const KEY: &str = "private";
/// A user and a role without permissions, and others that exist.
const OWN: &str = "guest";
const OTHER: &str = "app";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    Nothing,
    AnyUser,
    /// The root role, or a permission.
    More,
}

/// Defines the RPCs, and a function that sends one by its position.
macro_rules! rpcs {
    ($($needs:ident $method:literal: $handler:path, $request:expr;)*) => {
        const RPCS: &[(&str, Needs)] = &[$(($method, Needs::$needs)),*];

        async fn send(caller: &Caller<SimHost>, position: usize) -> Result<()> {
            // As in etcd, most checks go by the auth store that the member has applied.
            read::linearizable_view(caller.host()).await?;
            let mut positions = 0..;
            $(if positions.next() == Some(position) {
                return Box::pin($handler(caller, $request)).await.map(drop);
            })*
            unreachable!("the position is that of an RPC")
        }
    };
}

rpcs! {
    Nothing "AuthStatus": auth::auth_status, Default::default();
    AnyUser "Status": maintenance::status, Default::default();
    AnyUser "MemberList": cluster::member_list, Default::default();
    AnyUser "Alarm": maintenance::alarm, Default::default();
    AnyUser "LeaseGrant": lease::grant, pb::LeaseGrantRequest { id: 0, ttl: 1 };
    AnyUser "LeaseTimeToLive": lease::time_to_live, Default::default();
    AnyUser "UserGet": auth::user_get, pb::AuthUserGetRequest { name: OWN.into() };
    AnyUser "RoleGet": auth::role_get, pb::AuthRoleGetRequest { role: OWN.into() };
    More "LeaseLeases": lease::leases, Default::default();
    More "RangeStream": stream, get(KEY.into());
    More "Txn": kv::txn, &txn_of([Request::RequestRange(get(KEY.into()))]).into();
    More "Compact": kv::compact, &Default::default();
    More "Defragment": maintenance::defragment, Default::default();
    More "Hash": maintenance::hash, Default::default();
    More "HashKV": maintenance::hash_kv, Default::default();
    More "Snapshot": snapshot, ();
    More "Alarm": maintenance::alarm, pb::AlarmRequest { action: AlarmAction::Activate as i32, ..Default::default() };
    More "Alarm": maintenance::alarm, pb::AlarmRequest { action: AlarmAction::Deactivate as i32, ..Default::default() };
    More "MoveLeader": maintenance::move_leader, Default::default();
    More "Downgrade": downgrade::downgrade, Default::default();
    More "MemberAdd": cluster::member_add, pb::MemberAddRequest { peer_ur_ls: vec!["http://m1:2380".into()], is_learner: true };
    More "MemberRemove": cluster::member_remove, pb::MemberRemoveRequest { id: 1 };
    More "MemberUpdate": cluster::member_update, pb::MemberUpdateRequest { id: 1, peer_ur_ls: vec!["http://m1:2380".into()] };
    More "MemberPromote": cluster::member_promote, pb::MemberPromoteRequest { id: 1 };
    More "AuthEnable": auth::enable, Default::default();
    More "AuthDisable": auth::disable, Default::default();
    More "UserAdd": auth::user_add, pb::AuthUserAddRequest { name: OWN.into(), ..Default::default() };
    More "UserDelete": auth::user_delete, Default::default();
    More "UserChangePassword": auth::user_change_password, pb::AuthUserChangePasswordRequest { name: OWN.into(), ..Default::default() };
    More "UserGrantRole": auth::user_grant_role, pb::AuthUserGrantRoleRequest { user: OWN.into(), role: "root".into() };
    More "UserRevokeRole": auth::user_revoke_role, Default::default();
    More "UserGet": auth::user_get, pb::AuthUserGetRequest { name: OTHER.into() };
    More "UserList": auth::user_list, Default::default();
    More "RoleAdd": auth::role_add, pb::AuthRoleAddRequest { name: OWN.into() };
    More "RoleDelete": auth::role_delete, Default::default();
    More "RoleGet": auth::role_get, pb::AuthRoleGetRequest { role: OTHER.into() };
    More "RoleList": auth::role_list, Default::default();
    More "RoleGrantPermission": auth::role_grant_permission, Default::default();
    More "RoleRevokePermission": auth::role_revoke_permission, Default::default();
}

pub async fn run(mut root: Client) -> Result<()> {
    let (world, id) = (root.world.clone(), root.world.serial().cast_signed());
    // Listing the leases needs a permission for this key.
    succeeds!(root, "LeaseGrant", lease::grant, pb::LeaseGrantRequest { id, ttl: 3600 })?;
    succeeds!(root, "Put", super::put, &pb::PutRequest { lease: id, ..put_of(format!("{KEY}{id}"), "") })?;
    for (position, &(method, needs)) in RPCS.iter().enumerate() {
        let (mut client, expected) = if world.below(2) == 0 {
            (Client::anonymous(&world), (needs != Needs::Nothing).then_some(error::EMPTY_USER))
        } else {
            (
                Client::with_certificate(&world, OWN),
                (needs == Needs::More).then_some(error::PERMISSION_DENIED),
            )
        };
        client.expect(method, expected, async |caller| send(caller, position).await).await?;
    }
    let mut stranger = Client::with_credentials(&world, Credentials::Token("unissued.1".into()));
    yields!(stranger, "UserList", auth::user_list, Default::default(), error::INVALID_AUTH_TOKEN)?;
    succeeds!(root, "LeaseRevoke", lease::revoke, pb::LeaseRevokeRequest { id }).map(drop)
}

async fn stream(caller: &Caller<SimHost>, request: pb::RangeRequest) -> Result<()> {
    range_stream(caller, &request, async || {}, |_, _| Ok::<(), Error>(())).await?
}

async fn snapshot(caller: &Caller<SimHost>, (): ()) -> Result<()> {
    maintenance::snapshot(caller, |_| {}).await.map(drop)
}
