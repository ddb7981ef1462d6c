//! Clients of Lock and Election: at most one of them holds a name, and one that gives up leaves no key.

use super::World;
use super::client::{Client, send};
use crate::cluster::SECOND_NS;
use proto::etcdserverpb::{LeaseGrantRequest, RangeRequest};
use proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use proto::v3lockpb::{LockRequest, UnlockRequest};
use service::queue::{oldest, prefix_of, range};
use service::wait::timeout;
use service::{Result, election, lease, lock};
use std::rc::Rc;
use std::time::Duration;

const HERD_NAME: &str = "herd";
const HERD_SIZE: usize = 8;
/// Beyond the end of the run, so that no key of the herd expires.
const HERD_TTL: i64 = 3600;

pub async fn run(world: Rc<World>) {
    let mut client = Client::with_password(&world, "app");
    while world.next_turn(2000).await {
        // A name is blocked for a minute when its release fails.
        let name = format!("lock{}", world.now() / (4 * SECOND_NS));
        let _ = if world.below(2) == 0 {
            locked(&mut client, name).await
        } else {
            elected(&mut client, name).await
        };
    }
}

async fn locked(client: &mut Client, name: String) -> Result<()> {
    let request = LockRequest { name: name.clone().into(), lease: 0 };
    let key = send!(client, "Lock", lock::lock, request)?.key;
    critical_section(&client.world, &name).await;
    send!(client, "Unlock", lock::unlock, UnlockRequest { key }).map(drop)
}

async fn elected(client: &mut Client, name: String) -> Result<()> {
    let request = CampaignRequest { name: name.clone().into(), ..CampaignRequest::default() };
    let leader = send!(client, "Campaign", election::campaign, request)?.leader;
    critical_section(&client.world, &name).await;
    let request =
        ProclaimRequest { leader: leader.clone(), value: format!("p{}", client.world.serial()).into() };
    let proclaimed = request.value.clone();
    send!(client, "Proclaim", election::proclaim, request)?;
    let request = LeaderRequest { name: name.into() };
    let found = send!(client, "Leader", election::leader, request)?.kv;
    if found.as_ref().is_none_or(|found| found.value != proclaimed) {
        client.world.violate(format!("{proclaimed:?} was proclaimed, and the leader is {found:?}"));
    }
    send!(client, "Resign", election::resign, ResignRequest { leader }).map(drop)
}

/// One client keeps a lock, and a herd gives up on it: before, while or after their keys are written, and perhaps while the
/// member rejects proposals.
pub async fn herd(world: Rc<World>) {
    let (mut client, mut leases) = (Client::with_certificate(&world, "root"), Vec::new());
    for _ in 0..=HERD_SIZE {
        let request = LeaseGrantRequest { ttl: HERD_TTL, id: world.serial().cast_signed() };
        let granted = send!(client, "LeaseGrant", lease::grant, request);
        leases.extend(granted.ok().map(|_| request.id));
    }
    let Some(lease) = leases.pop() else { return };
    let request = LockRequest { name: HERD_NAME.into(), lease };
    if send!(client, "Lock", lock::lock, request).is_err() {
        return;
    }
    let host = client.connect().await;
    for lease in leases {
        let (mut client, host, name) = (client.clone(), host.clone(), HERD_NAME.into());
        let (deadline, is_lock) = (Duration::from_micros(1 << world.below(21)), world.below(2) == 0);
        world.executor.spawn(async move {
            let method = if is_lock { "Lock" } else { "Campaign" };
            let _ = client
                .call_at(&host, method, async |caller| {
                    let wait = async {
                        if is_lock {
                            lock::lock(caller, LockRequest { name, lease }).await.map(drop)
                        } else {
                            let request = CampaignRequest { name, lease, ..CampaignRequest::default() };
                            election::campaign(caller, request).await.map(drop)
                        }
                    };
                    timeout(caller.host(), deadline, wait).await.ok_or(service::api::error::TIMEOUT)??;
                    caller.world.violate(format!("two clients hold {HERD_NAME}"));
                    Ok(())
                })
                .await;
        });
    }
    world.reach("lock herd");
    if world.below(2) == 0 {
        world.think(100).await;
        host.backlogged_until.set(world.now() + world.below(3 * SECOND_NS));
        // Later requests of the run expect an idle member.
        service::Clock::sleep(&*host, Duration::from_secs(3)).await;
    }
}

/// For when all tasks of [`herd`] have ended.
pub async fn check_herd(world: Rc<World>) {
    let all = RangeRequest { limit: 0, ..oldest(&prefix_of(HERD_NAME.as_bytes())) };
    let found =
        Client::with_certificate(&world, "root").call("Range", async |caller| range(caller, all).await).await;
    if let Some(found) = found.ok().filter(|found| found.kvs.len() > 1) {
        world.violate(format!("callers that gave up on a lock leave {} keys", found.kvs.len() - 1));
    }
}

async fn critical_section(world: &World, name: &str) {
    if !world.invariants.borrow_mut().locks.insert(name.to_owned()) {
        world.violate(format!("two clients hold {name}"));
    }
    world.think(600).await;
    world.invariants.borrow_mut().locks.remove(name);
}
