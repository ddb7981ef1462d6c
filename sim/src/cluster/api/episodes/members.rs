//! The results and errors of the Cluster service, of MoveLeader and of Downgrade.

use super::{alarms, same, sleep_ms, succeeds, voting_hosts, wrong, yields};
use crate::cluster::api::client::Client;
use crate::cluster::api::host::SimHost;
use crate::cluster::sim_node::LEARNERS_MAX;
use proto::etcdserverpb::{self as pb, AlarmType, downgrade_request::DowngradeAction};
use service::api::error;
use service::{Caller, Host, Result, cluster, downgrade, maintenance, read};
use types::Version;

/// The ID of no member.
const UNKNOWN: u64 = 1;

async fn list(root: &mut Client) -> Result<Vec<pb::Member>> {
    Ok(succeeds!(root, "MemberList", cluster::member_list, pb::MemberListRequest { linearizable: true })?
        .members)
}

pub async fn run(mut root: Client) -> Result<()> {
    let world = root.world.clone();
    // The strict check counts a connection after 5 s.
    sleep_ms(&world, 1000).await;
    let members = list(&mut root).await?;
    let voter = world.pick(members.iter().filter(|it| !it.is_learner)).ok_or(error::NO_LEADER)?;
    let add = |peer_ur_ls| pb::MemberAddRequest { peer_ur_ls, is_learner: true };
    yields!(root, "MemberAdd", cluster::member_add, add(voter.peer_ur_ls.clone()), error::PEER_URLS_EXIST)?;
    yields!(root, "MemberAdd", cluster::member_add, add(vec!["no URL".into()]), error::BAD_MEMBER_URLS)?;
    let update = |id| pb::MemberUpdateRequest { id, peer_ur_ls: voter.peer_ur_ls.clone() };
    yields!(root, "MemberUpdate", cluster::member_update, update(UNKNOWN), error::MEMBER_NOT_FOUND)?;
    if let Some(other) = members.iter().find(|it| it.id != voter.id) {
        let invalid = || pb::MemberUpdateRequest { id: other.id, peer_ur_ls: vec!["no URL".into()] };
        yields!(root, "MemberUpdate", cluster::member_update, invalid(), error::BAD_MEMBER_URLS)?;
        yields!(root, "MemberUpdate", cluster::member_update, update(other.id), error::PEER_URLS_EXIST)?;
    }
    let promote = |id| pb::MemberPromoteRequest { id };
    yields!(root, "MemberPromote", cluster::member_promote, promote(voter.id), error::NOT_A_LEARNER)?;
    yields!(root, "MemberPromote", cluster::member_promote, promote(UNKNOWN), error::MEMBER_NOT_FOUND)?;
    same(&world, "the members after rejected changes", &list(&mut root).await?, &members)?;
    move_leader(&mut root).await?;
    add_learners(&mut root, members.iter().filter(|it| it.is_learner).count()).await
}

/// Adds learners up to their limit, and removes them before they start.
async fn add_learners(root: &mut Client, learners: usize) -> Result<()> {
    let (world, mut added) = (root.world.clone(), Vec::new());
    for count in learners..=LEARNERS_MAX {
        let peer_ur_ls = vec![format!("http://host{}:2380", world.serial())];
        let request = pb::MemberAddRequest { peer_ur_ls, is_learner: true };
        let expected = (count == LEARNERS_MAX).then_some(error::TOO_MANY_LEARNERS);
        let Some(response) = yields!(root, "MemberAdd", cluster::member_add, request.clone(), expected)?
        else {
            break;
        };
        let id = response.member.unwrap_or_default().id;
        let found =
            list(root).await?.into_iter().find(|it| it.id == id).map(|it| (it.peer_ur_ls, it.is_learner));
        same(&world, "a learner that was added", found, Some((request.peer_ur_ls, true)))?;
        added.push(id);
    }
    // A CORRUPT alarm keeps the NOSPACE alarms of removed members, which are otherwise disarmed.
    let kept = (world.below(2) == 0).then_some((UNKNOWN, AlarmType::Corrupt));
    if let Some(alarm) = kept {
        alarms::set(root, alarm, true).await?;
    }
    for &id in &added {
        alarms::set(root, (id, AlarmType::Nospace), true).await?;
        let request = pb::MemberRemoveRequest { id };
        succeeds!(root, "MemberRemove", cluster::member_remove, request)?;
        same(&world, "a removed member is listed", list(root).await?.iter().any(|it| it.id == id), false)?;
        yields!(root, "MemberRemove", cluster::member_remove, request, error::MEMBER_NOT_FOUND)?;
    }
    if let Some(alarm) = kept {
        sleep_ms(&world, 200).await;
        same(&world, "the alarms during corruption", alarms::list(root).await?.len(), 1 + added.len())?;
        alarms::set(root, alarm, false).await?;
    }
    sleep_ms(&world, 2500).await;
    same(&world, "the alarms of removed members", alarms::list(root).await?, [].into())
}

/// Transfers the leadership to another voter. Returns false if there is none.
pub async fn move_leader(root: &mut Client) -> Result<bool> {
    let (world, hosts) = (root.world.clone(), voting_hosts(&root.world));
    let (leaders, followers): (Vec<_>, Vec<_>) =
        hosts.iter().partition(|it| it.leader() == Some(it.settings().id));
    let (Some(leader), Some(target)) = (leaders.first(), world.pick(followers)) else { return Ok(false) };
    let id = target.settings().id;
    let requests = [
        (target, id.0, Some(error::NOT_LEADER)),
        (leader, UNKNOWN, Some(error::BAD_TRANSFEREE)),
        (leader, id.0, None),
    ];
    for (host, target_id, expected) in requests {
        let moved = async |caller: &Caller<SimHost>| {
            maintenance::move_leader(caller, pb::MoveLeaderRequest { target_id }).await
        };
        same(
            &world,
            "the error of MoveLeader",
            root.call_at(host, "MoveLeader", moved).await.err(),
            expected.map(Into::into),
        )?;
    }
    same(&world, "the leader after MoveLeader", leader.leader(), Some(id))?;
    sleep_ms(&world, 200).await;
    Ok(true)
}

/// A downgrade lowers the cluster version by one minor version, and the version rises again once it is cancelled.
pub async fn downgrade(mut root: Client) -> Result<()> {
    let (world, own) = (root.world.clone(), types::ETCD_VERSION.level());
    let below = |steps| Version::new(own.major, own.minor - steps, 0);
    let request =
        |action, steps| pb::DowngradeRequest { action: action as i32, version: below(steps).to_string() };
    let steps = [
        (DowngradeAction::Enable, 0, Some(error::DOWNGRADE_TARGET)),
        (DowngradeAction::Enable, 2, Some(error::DOWNGRADE_TARGET)),
        (DowngradeAction::Validate, 1, None),
        (DowngradeAction::Enable, 1, None),
        (DowngradeAction::Enable, 1, Some(error::DOWNGRADE_UNDER_WAY)),
    ];
    for (action, steps, expected) in steps {
        yields!(root, "Downgrade", downgrade::downgrade, request(action, steps), expected)?;
    }
    await_version(&mut root, below(1), true).await?;
    succeeds!(root, "Downgrade", downgrade::downgrade, request(DowngradeAction::Cancel, 0))?;
    await_version(&mut root, own, false).await?;
    sleep_ms(&world, 200).await;
    Ok(())
}

/// The storage version follows the cluster version in the same entry (contract C10).
async fn await_version(root: &mut Client, version: Version, is_downgrade: bool) -> Result<()> {
    let world = root.world.clone();
    for _ in 0..10 {
        sleep_ms(&world, 1000).await;
        let found = root.expect("Status", None, async |caller| {
            let view = read::linearizable_view(caller.host()).await?;
            Ok((view.state.cluster.version(), maintenance::status(caller, pb::StatusRequest {}).await?))
        });
        if let Some((_, status)) = found.await?.filter(|(found, _)| *found == Some(version)) {
            let found = (status.storage_version, status.downgrade_info.unwrap_or_default().enabled);
            return same(
                &world,
                "the storage version, and whether a downgrade runs",
                found,
                (version.to_string(), is_downgrade),
            );
        }
    }
    Err(wrong(&world, format!("the cluster version does not become {version}")))
}
