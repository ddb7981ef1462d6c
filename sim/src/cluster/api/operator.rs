//! An operator's requests: maintenance, quota, membership, and the corruption and join checks.

use super::client::{Client, send};
use super::host::QUOTA_BYTES;
use super::world::Phase;
use super::{World, episodes};
use crate::cluster::sim_node::TOKEN;
use prost::Message;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::alarm_request::AlarmAction;
use service::corruption::{self, Finding};
use service::{Error, Host, Result, cluster, downgrade, join, kv, maintenance};
use std::rc::Rc;
use types::Code;

/// Members up to which more are added.
const MEMBERS_MAX: usize = 6;

pub async fn run(world: Rc<World>) {
    let mut root = Client::with_password(&world, "root");
    while world.next_turn(1200).await {
        let _ = match world.below(10) {
            0..3 => maintain(&mut root).await,
            3 => check_corruption(&mut root).await,
            4 | 5 => alarms(&mut root).await,
            _ => membership(&mut root).await,
        };
    }
}

async fn maintain(root: &mut Client) -> Result<()> {
    let floor = root.world.history.borrow().floor();
    match root.world.below(7) {
        0 => root.call("Status", async |caller| episodes::checked_status(caller).await).await.map(drop),
        1 | 4 => {
            let host = root.connect().await;
            episodes::read_backend(root, &host).await
        }
        2 => send!(root, "HashKV", maintenance::hash_kv, pb::HashKvRequest { revision: floor }).map(drop),
        3 => send!(root, "Defragment", maintenance::defragment, pb::DefragmentRequest {}).map(drop),
        5 => {
            let validate = pb::DowngradeRequest { version: "3.6".into(), ..pb::DowngradeRequest::default() };
            send!(root, "Downgrade", downgrade::downgrade, validate).map(drop)
        }
        _ => {
            // Most of the history stays for the final check.
            let request = pb::CompactionRequest { revision: floor / 4, physical: root.world.below(2) == 0 };
            send!(root, "Compact", kv::compact, &request).map(drop)
        }
    }
}

/// No member is corrupt, so every finding is a false alarm.
async fn check_corruption(root: &mut Client) -> Result<()> {
    let world = root.world.clone();
    let report = |finding: Finding| {
        if !matches!(finding, Finding::Unreachable(..) | Finding::DifferentCompaction(..)) {
            world.violate(format!("a false alarm of corruption: {finding:?}"));
        }
    };
    root.call("corruption check", async |caller| match world.below(3) {
        0 => corruption::check_at_start(caller.host(), report).await.map(drop),
        1 => corruption::check_data(caller.host(), report).await.map(drop),
        _ => corruption::check_compactions(caller.host(), report).await.map(drop),
    })
    .await
}

/// Now and then exceeds the quota; disarms the alarms.
async fn alarms(root: &mut Client) -> Result<()> {
    let mut expects_alarm = false;
    if root.world.below(8) == 0 {
        let put = crate::request::put_of("big", vec![0; QUOTA_BYTES]);
        expects_alarm = send!(root, "Put", kv::put, &put, |_, _| {})
            .is_err_and(|error| error == service::api::error::NO_SPACE);
    }
    disarm(root, expects_alarm).await
}

/// An alarm that stayed would reject the writes of the checks that follow.
pub async fn leave(world: Rc<World>) {
    while disarm(&mut Client::with_certificate(&world, "root"), false).await.is_err() {
        world.think(1000).await;
    }
}

async fn disarm(root: &mut Client, expects_alarm: bool) -> Result<()> {
    let listed = send!(root, "Alarm", maintenance::alarm, pb::AlarmRequest::default())?;
    let alarms = pb::AlarmResponse::decode(listed.body).map_err(Error::internal)?.alarms;
    if expects_alarm && !alarms.is_empty() {
        *root.world.summary.borrow_mut().succeeded.entry("quota alarm").or_default() += 1;
    }
    for pb::AlarmMember { member_id, alarm } in alarms {
        let disarm = pb::AlarmRequest { action: AlarmAction::Deactivate as i32, member_id, alarm };
        send!(root, "Alarm", maintenance::alarm, disarm)?;
    }
    Ok(())
}

async fn membership(root: &mut Client) -> Result<()> {
    let world = root.world.clone();
    let list = pb::MemberListRequest { linearizable: world.below(4) == 0 };
    let members = send!(root, "MemberList", cluster::member_list, list)?.members;
    let may_change = world.phase() == Phase::Chaos && world.changes_members.get();
    let learner = members.iter().find(|member| member.is_learner).filter(|_| may_change);
    let Some(voter) = world.pick(members.iter().filter(|member| !member.is_learner)) else { return Ok(()) };
    let peer_ur_ls = vec![format!("http://host{}:2380", world.serial())];
    // In the other phases the membership stays: promoting a voter is rejected, but by the leader.
    match (if may_change { world.below(10) } else { 9 }, learner) {
        (0 | 1, None) if members.len() < MEMBERS_MAX => {
            let request = pb::MemberAddRequest { peer_ur_ls, is_learner: true };
            let added = send!(root, "MemberAdd", cluster::member_add, request)?;
            check_join(root, added).await
        }
        (0, Some(learner)) => {
            send!(root, "MemberRemove", cluster::member_remove, pb::MemberRemoveRequest { id: learner.id })
                .map(drop)
        }
        (2, _) => {
            let request = pb::MemberUpdateRequest { id: voter.id, peer_ur_ls };
            send!(root, "MemberUpdate", cluster::member_update, request).map(drop)
        }
        (3, _) => {
            send!(root, "MoveLeader", maintenance::move_leader, pb::MoveLeaderRequest { target_id: voter.id })
                .map(drop)
        }
        _ => {
            let id = learner.unwrap_or(voter).id;
            let after =
                send!(root, "MemberPromote", cluster::member_promote, pb::MemberPromoteRequest { id })?
                    .members;
            if after.iter().any(|member| member.id == id && member.is_learner) {
                world.violate(format!("{id:x} is listed as a learner in the response to its promotion"));
            }
            Ok(())
        }
    }
}

/// A member that starts with the flags that `member add` prints finds its own ID, if it is admitted.
async fn check_join(root: &mut Client, added: pb::MemberAddResponse) -> Result<()> {
    let id = added.member.unwrap_or_default().id;
    let initial_cluster: Vec<_> =
        added.members.into_iter().map(|member| (member.id.to_string(), member.peer_ur_ls)).collect();
    let flags = join::Flags { name: &id.to_string(), initial_cluster: &initial_cluster, token: TOKEN };
    root.call("join check", async |caller| {
        // A lagging peer may not know the new member yet.
        let joined = join::find_place(caller.host(), &flags).await;
        let joining = joined.map_err(|_| Error::new(Code::FailedPrecondition, "cannot join"))?.joining;
        let is_right = (joining.cluster, joining.member.0) == (caller.settings().cluster, id);
        if is_right { Ok(()) } else { Err(Error::internal(format_args!("{id:x} joins as {joining:?}"))) }
    })
    .await
}
