//! Locks and elections whose waiters lose their keys, and leaders that go on after their time.

use super::{fresh_name, same, sleep_ms, succeeds, wrong};
use crate::cluster::api::client::{Client, send};
use crate::cluster::api::host::SimHost;
use bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::v3electionpb::{CampaignRequest, LeaderRequest, LeaderResponse, ProclaimRequest, ResignRequest};
use proto::v3lockpb::{LockRequest, UnlockRequest};
use service::observe::observe;
use service::queue::{prefix_end, prefix_of};
use service::wait::unless;
use service::{Caller, Host, Result, election, lease, lock};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const CONTENDERS: usize = 4;
const HOLD_MS: u64 = 200;

async fn grant(root: &mut Client) -> Result<i64> {
    let id = root.world.serial().cast_signed();
    succeeds!(root, "LeaseGrant", lease::grant, pb::LeaseGrantRequest { id, ttl: 3600 }).map(|_| id)
}

/// Several clients want one name, while another deletes their keys and revokes their leases.
pub async fn contend(mut root: Client) -> Result<()> {
    let (world, name) = (root.world.clone(), Bytes::from(fresh_name(&root.world)));
    let (mut leases, running) = (Vec::new(), Rc::new(Cell::new(CONTENDERS)));
    for _ in 0..CONTENDERS {
        leases.push(grant(&mut root).await?);
    }
    for &id in &leases {
        let (mut client, name, running) = (root.clone(), name.clone(), running.clone());
        world.executor.spawn(async move {
            let result = hold(&mut client, name, id).await;
            if client.world.is_quiet.get() && result.is_err_and(|it| it.code == types::Code::DeadlineExceeded)
            {
                client.world.violate("a waiter does not get a lock that is free".into());
            }
            let _ = send!(client, "LeaseRevoke", lease::revoke, pb::LeaseRevokeRequest { id });
            running.update(|running| running - 1);
        });
    }
    for _ in 0..2 {
        world.think(HOLD_MS).await;
        let id = leases[world.below(CONTENDERS as u64) as usize];
        let key = [&prefix_of(&name)[..], format!("{id:x}").as_bytes()].concat().into();
        let _ = match world.below(2) {
            0 => send!(root, "LeaseRevoke", lease::revoke, pb::LeaseRevokeRequest { id }).map(drop),
            _ => send!(root, "Unlock", lock::unlock, UnlockRequest { key }).map(drop),
        };
    }
    while running.get() > 0 {
        sleep_ms(&world, HOLD_MS).await;
    }
    Ok(())
}

/// Gets the lock or the leadership. Half of the holders release it by revoking their lease.
async fn hold(client: &mut Client, name: Bytes, lease: i64) -> Result<()> {
    let world = client.world.clone();
    world.think(20).await;
    let is_lock = world.below(2) == 0;
    let acquire = client.call(if is_lock { "Lock" } else { "Campaign" }, async |caller| {
        let (began, name) = (caller.view()?.state.store.revision(), name.clone());
        let prefix = prefix_of(&name);
        let key = if is_lock {
            lock::lock(caller, LockRequest { name, lease }).await?.key
        } else {
            let request = CampaignRequest { name, lease, value: Bytes::new() };
            election::campaign(caller, request).await?.leader.unwrap_or_default().key
        };
        check_holder(caller, &prefix, (&key, lease), began).map(|()| key)
    });
    let key = acquire.await?;
    world.think(HOLD_MS).await;
    if world.below(2) == 0 {
        send!(client, "Unlock", lock::unlock, UnlockRequest { key })?;
    }
    Ok(())
}

/// The holder's key has its lease, and is the oldest. If it is gone by now, it was the oldest until then.
fn check_holder(
    caller: &Caller<SimHost>,
    prefix: &Bytes,
    (key, lease): (&Bytes, i64),
    began: i64,
) -> Result<()> {
    let view = caller.view()?;
    for revision in (began..=view.state.store.revision()).rev() {
        let all = pb::RangeRequest {
            key: prefix.clone(),
            range_end: prefix_end(prefix),
            revision,
            ..Default::default()
        };
        // It is compacted, or the backend is damaged.
        let Ok(found) = crate::state::range(&view, &all) else { return Ok(()) };
        if found.kvs.iter().any(|kv| kv.key == key) {
            let oldest = found.kvs.iter().min_by_key(|kv| kv.create_revision).map(|kv| (&kv.key, kv.lease));
            return same(
                &caller.world,
                "the oldest key and its lease, for a new holder",
                oldest,
                Some((key, lease)),
            );
        }
    }
    Err(wrong(&caller.world, format!("{key:?} holds a lock, and was never written")))
}

/// One client leads twice with the same lease, and then resigns for a waiting candidate, while another observes.
pub async fn succeed(mut root: Client) -> Result<()> {
    let (world, request) = (root.world.clone(), LeaderRequest { name: fresh_name(&root.world).into() });
    let (lease, observed) = (grant(&mut root).await?, RefCell::new(Vec::new()));
    let caller = root.call("Observe", async |caller| Ok(caller.clone())).await?;
    let observer = async {
        let send = |response: LeaderResponse| {
            observed.borrow_mut().extend(response.kv.map(|kv| kv.value));
            Ok::<(), ()>(())
        };
        caller.run(Box::pin(observe(&caller, &request, async || {}, send))).await;
        std::future::pending().await
    };
    let leader = async {
        lead_twice(&mut root, &request, lease).await?;
        sleep_ms(&world, 300).await;
        Ok::<(), service::Error>(())
    };
    unless(leader, observer).await.expect("the observer never ends")?;
    let observed = observed.take();
    let has_last = observed.last().is_some_and(|value| value == "5");
    if !observed.is_sorted_by(|a, b| a < b) || world.is_quiet.get() && !has_last {
        return Err(wrong(&world, format!("1 to 5 were proclaimed, and {observed:?} observed")));
    }
    succeeds!(root, "LeaseRevoke", lease::revoke, pb::LeaseRevokeRequest { id: lease }).map(drop)
}

async fn lead_twice(root: &mut Client, election: &LeaderRequest, lease: i64) -> Result<()> {
    let world = root.world.clone();
    let campaign = async |root: &mut Client, value: &'static str| {
        let request = CampaignRequest { name: election.name.clone(), lease, value: value.into() };
        send!(root, "Campaign", election::campaign, request).map(|response| response.leader)
    };
    let expect_value = async |root: &mut Client, value: &'static str| {
        let found = send!(root, "Leader", election::leader, election.clone())?.kv.map(|kv| kv.value);
        same(&world, "the leader's value", found, Some(value.into()))
    };
    let former = campaign(root, "1").await?;
    same(&world, "the key of a leader that campaigns again", &campaign(root, "2").await?, &former)?;
    expect_value(root, "2").await?;
    send!(root, "Resign", election::resign, ResignRequest { leader: former.clone() })?;
    if send!(root, "Leader", election::leader, election.clone()).is_ok() {
        return Err(wrong(&world, "an election has a leader after its resignation".into()));
    }
    let leader = campaign(root, "3").await?;
    // A younger key, as of a candidate that waits.
    let waiter =
        pb::PutRequest { key: prefix_of(&election.name), value: "5".into(), lease, ..Default::default() };
    send!(root, "Put", super::put, &waiter)?;
    let request = ProclaimRequest { leader: former.clone(), value: "0".into() };
    if send!(root, "Proclaim", election::proclaim, request).is_ok() {
        return Err(wrong(&world, "a former leader proclaims".into()));
    }
    send!(root, "Resign", election::resign, ResignRequest { leader: former })?;
    send!(
        root,
        "Proclaim",
        election::proclaim,
        ProclaimRequest { leader: leader.clone(), value: "4".into() }
    )
    .map_err(|error| match error.message == "election: not leader" {
        true => wrong(&world, "the resignation of a former leader deposes its successor".into()),
        false => error,
    })?;
    expect_value(root, "4").await?;
    send!(root, "Resign", election::resign, ResignRequest { leader })?;
    expect_value(root, "5").await
}
