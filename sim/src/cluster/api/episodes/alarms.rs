//! What NOSPACE and CORRUPT reject, and who raises and disarms them (`docs/maintenance.md`).

use super::{any_voter, checked_status, decode, fresh_name, same, sleep_ms, succeeds, wrong, yields};
use crate::cluster::api::client::Client;
use crate::cluster::api::host::QUOTA_BYTES;
use crate::cluster::api::kv::get;
use crate::request::{put_of, txn_of};
use bytes::Bytes;
use proto::etcdserverpb::{self as pb, AlarmType, alarm_request::AlarmAction, request_op::Request};
use service::api::error;
use service::{Host, Result, kv, lease, maintenance};
use std::collections::BTreeSet;

pub type Alarm = (u64, AlarmType);

/// Sends `action`, and returns the alarms in the response.
async fn send(root: &mut Client, action: AlarmAction, (member_id, kind): Alarm) -> Result<BTreeSet<Alarm>> {
    let request = pb::AlarmRequest { action: action as i32, member_id, alarm: kind as i32 };
    let response: pb::AlarmResponse = decode(succeeds!(root, "Alarm", maintenance::alarm, request)?)?;
    Ok(response.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm())).collect())
}

pub async fn list(root: &mut Client) -> Result<BTreeSet<Alarm>> {
    send(root, AlarmAction::Get, (0, AlarmType::None)).await
}

pub async fn set(root: &mut Client, alarm: Alarm, is_active: bool) -> Result<()> {
    send(root, if is_active { AlarmAction::Activate } else { AlarmAction::Deactivate }, alarm).await.map(drop)
}

/// Raises and disarms alarms of unknown members, which stay until then.
pub async fn run(mut root: Client) -> Result<()> {
    let (world, mut active) = (root.world.clone(), BTreeSet::new());
    for _ in 0..6 {
        let alarm =
            (world.below(2), if world.below(3) == 0 { AlarmType::Corrupt } else { AlarmType::Nospace });
        let is_active = !active.remove(&alarm) && active.insert(alarm);
        set(&mut root, alarm, is_active).await?;
        for _ in 0..3 {
            write(&mut root, &active).await?;
        }
        same(&world, "the alarms", &list(&mut root).await?, &active)?;
        root.expect("Status", None, async |caller| checked_status(caller).await).await?;
    }
    for alarm in active {
        set(&mut root, alarm, false).await?;
    }
    write(&mut root, &BTreeSet::new()).await
}

/// CORRUPT rejects every write, and NOSPACE those that need space.
async fn write(root: &mut Client, active: &BTreeSet<Alarm>) -> Result<()> {
    let has = |kind: AlarmType| active.iter().any(|alarm| alarm.1 == kind);
    let any = has(AlarmType::Corrupt).then_some(error::CORRUPT);
    let growing = any.or(has(AlarmType::Nospace).then_some(error::NO_SPACE));
    let key = Bytes::from(fresh_name(&root.world));
    let (put, delete) =
        (put_of(key.clone(), ""), pb::DeleteRangeRequest { key: key.clone(), ..Default::default() });
    let txn = |operation| txn_of([Request::RequestRange(get(key.clone())), operation]);
    let nested = || txn(Request::RequestTxn(txn(Request::RequestPut(put.clone()))));
    match root.world.below(8) {
        0 => yields!(root, "Put", super::put, &put, growing),
        1 => yields!(root, "Txn", kv::txn, &txn(Request::RequestPut(put.clone())).into(), growing),
        2 => yields!(root, "Txn", kv::txn, &nested().into(), growing),
        3 => yields!(root, "LeaseGrant", lease::grant, pb::LeaseGrantRequest { id: 0, ttl: 1 }, growing),
        4 => yields!(root, "DeleteRange", kv::delete_range, &delete, any),
        5 => yields!(root, "Txn", kv::txn, &txn(Request::RequestDeleteRange(delete.clone())).into(), any),
        6 => {
            let request = pb::LeaseRevokeRequest { id: -1 };
            yields!(root, "LeaseRevoke", lease::revoke, request, any.unwrap_or(error::LEASE_NOT_FOUND))
        }
        _ => {
            let request = pb::CompactionRequest { revision: i64::MAX, physical: false };
            yields!(root, "Compact", kv::compact, &request, any.unwrap_or(error::FUTURE_REVISION))
        }
    }
    .map(drop)
}

/// A write beyond the quota raises the alarm of its member, which disarms it only with `--auto-maintenance`.
pub async fn exceed_quota(mut root: Client) -> Result<()> {
    let (world, host) = (root.world.clone(), any_voter(&root.world)?);
    let (put, alarm) = (put_of("big", vec![0; QUOTA_BYTES]), (host.settings().id.0, AlarmType::Nospace));
    let result = if world.below(2) == 0 {
        root.call_at(&host, "Put", async |caller| super::put(caller, &put).await).await
    } else {
        let txn = txn_of([Request::RequestPut(put)]).into();
        root.call_at(&host, "Txn", async |caller| kv::txn(caller, &txn).await).await
    };
    same(&world, "a put beyond the quota", result.map(drop), Err(error::NO_SPACE.into()))?;
    same(&world, "the alarms after it", list(&mut root).await?, [alarm].into())?;
    // An alarm that has returned several times is held longer.
    for seconds in 1..14 {
        sleep_ms(&world, 1000 * seconds).await;
        let is_active = list(&mut root).await?.contains(&alarm);
        if !world.has_auto_maintenance.get() {
            same(&world, "an alarm stays without auto-maintenance", is_active, true)?;
            return set(&mut root, alarm, false).await;
        }
        if !is_active {
            return Ok(());
        }
    }
    Err(wrong(&world, "auto-maintenance does not disarm the alarm of a member that has room".into()))
}

/// With `--auto-maintenance`, kube-apiserver's put before a compaction passes the NOSPACE alarm of a member, and no other alarm.
pub async fn announce_compaction(mut root: Client) -> Result<()> {
    let (world, host) = (root.world.clone(), any_voter(&root.world)?);
    let own = (host.settings().id.0, AlarmType::Nospace);
    let alarm = [own, own, (0, AlarmType::Nospace), (own.0, AlarmType::Corrupt)][world.below(4) as usize];
    let txn = txn_of([Request::RequestPut(put_of("compact_rev_key", world.serial().to_string()))]).into();
    set(&mut root, alarm, true).await?;
    let result = root
        .call_at(&host, "Txn", async |caller| {
            service::read::linearizable_view(caller.host()).await?;
            kv::txn(caller, &txn).await.map(drop)
        })
        .await;
    let passes = alarm == own && world.has_auto_maintenance.get();
    let rejection = if alarm.1 == AlarmType::Corrupt { error::CORRUPT } else { error::NO_SPACE };
    same(&world, "the put before a compaction", result, if passes { Ok(()) } else { Err(rejection.into()) })?;
    if passes {
        world.reach("compaction during NOSPACE");
        // The member has room, so it disarms its alarm again, and then the next episode can write.
        sleep_ms(&world, 2000).await;
    } else {
        same(&world, "the alarms after it", list(&mut root).await?, [alarm].into())?;
    }
    set(&mut root, alarm, false).await
}
