//! Clients that keep leases alive as clientv3 does, and clients that ask about them.

use super::World;
use super::client::{Client, send};
use super::invariants::HeldLease;
use super::world::Phase;
use crate::cluster::SECOND_NS;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest,
};
use service::keep_alive::KeepAlive;
use service::wait::timeout;
use service::{Clock, Host, kv, lease};
use std::rc::Rc;
use std::time::Duration;
use stdx::Instant;
use types::LeaseId;

const TTL: i64 = 5;
const TTL_NS: u64 = TTL.cast_unsigned() * SECOND_NS;
/// Leases that share one stream.
const LEASES: usize = 10;
/// Source: clientv3, `retryConnWait`.
const RECONNECT: Duration = Duration::from_millis(500);

pub async fn hold(world: Rc<World>) {
    let mut client = Client::with_certificate(&world, if world.below(2) == 0 { "app" } else { "root" });
    while world.next_turn(100).await {
        let mut ids = Vec::new();
        let grants = async {
            while ids.len() < LEASES && world.think(5).await {
                ids.extend(grant(&mut client).await);
            }
        };
        // The first renewal must be sent in time.
        timeout(&world.executor, Duration::from_secs(1), grants).await;
        world.invariants.borrow_mut().leases.extend(ids.iter().copied());
        let ids: Vec<i64> = ids.into_iter().map(|(id, _)| id).collect();
        keep_alive(&mut client, &ids).await;
        world.invariants.borrow_mut().leases.retain(|id, _| !ids.contains(id));
        // The others expire.
        if let Some(&id) = ids.first() {
            let _ = send!(client, "LeaseRevoke", lease::revoke, LeaseRevokeRequest { id });
        }
    }
}

async fn grant(client: &mut Client) -> Option<(i64, HeldLease)> {
    let (id, lives_until) = (client.world.serial().cast_signed(), client.world.now() + TTL_NS);
    let granted = client.call("LeaseGrant", async |caller| {
        lease::grant(caller, LeaseGrantRequest { id, ttl: TTL }).await?;
        Ok(caller.view()?.state.applied)
    });
    let known_from = granted.await.ok()?;
    let put = PutRequest { key: format!("lease{id}").into(), lease: id, ..PutRequest::default() };
    send!(client, "Put", kv::put, &put, |_, _| {}).ok()?;
    Some((id, HeldLease { known_from, lives_until }))
}

/// Renews every third of the TTL on one stream, which moves to any member when it fails; until a lease is gone.
async fn keep_alive(client: &mut Client, ids: &[i64]) {
    let world = client.world.clone();
    let (mut host, mut stream) = (client.connect().await, KeepAlive::default());
    while !world.has_stopped.get() && !ids.is_empty() {
        let (mut pause, round_began) = (Duration::from_nanos(TTL_NS / 3), world.now());
        for id in ids {
            let began = world.now();
            match client
                .call_at(&host, "LeaseKeepAlive", async |caller| stream.renew(caller, LeaseId(*id)).await)
                .await
            {
                Ok(response) if response.ttl == TTL => {
                    let mut invariants = world.invariants.borrow_mut();
                    invariants.leases.entry(*id).and_modify(|lease| lease.lives_until = began + TTL_NS);
                }
                Ok(_) => return reported_gone(&world, *id),
                Err(_) => {
                    world.executor.sleep(RECONNECT).await;
                    (host, stream, pause) = (client.connect().await, KeepAlive::default(), Duration::ZERO);
                    break;
                }
            }
        }
        world
            .executor
            .sleep(pause.saturating_sub(world.executor.since(Instant::from_nanos(round_began))))
            .await;
        if !host.serves_clients.get() {
            (host, stream) = (client.connect().await, KeepAlive::default());
        }
    }
}

fn reported_gone(world: &World, id: i64) {
    let must_live =
        |lease: &HeldLease| world.now() < lease.lives_until || world.phase() == Phase::SingleFaults;
    if world.invariants.borrow().leases.get(&id).is_some_and(must_live) {
        world.violate(format!("lease {id} is alive and was reported as expired"));
    }
}

/// A lease exists for every member as soon as its grant is acknowledged, and its revocation holds as soon.
pub async fn use_at_once(client: &mut Client) -> service::Result<()> {
    let (id, lives_until) = (client.world.serial().cast_signed(), client.world.now() + TTL_NS);
    let request = LeaseTimeToLiveRequest { id, keys: false };
    send!(client, "LeaseGrant", lease::grant, LeaseGrantRequest { id, ttl: TTL })?;
    let ttl = match client.world.below(3) {
        0 => send!(client, "LeaseTimeToLive", lease::time_to_live, request)?.granted_ttl,
        _ => {
            client
                .call("LeaseKeepAlive", async |it| KeepAlive::default().renew(it, LeaseId(id)).await)
                .await?
                .ttl
        }
    };
    if ttl != TTL && client.world.now() < lives_until {
        client.world.violate(format!("lease {id} has a TTL of {ttl} after its grant"));
    }
    send!(client, "LeaseRevoke", lease::revoke, LeaseRevokeRequest { id })?;
    if send!(client, "LeaseTimeToLive", lease::time_to_live, request)?.ttl >= 0 {
        client.world.violate(format!("lease {id} is alive after its revocation"));
    }
    Ok(())
}

pub async fn inspect(world: Rc<World>) {
    let mut client = Client::with_password(&world, "app");
    while world.next_turn(1000).await {
        if world.below(2) == 0 {
            let _ = use_at_once(&mut client).await;
        }
        let Some(id) = world.pick(world.invariants.borrow().leases.keys().copied()) else { continue };
        let request = LeaseTimeToLiveRequest { id, keys: world.below(2) == 0 };
        match send!(client, "LeaseTimeToLive", lease::time_to_live, request) {
            Ok(found) if found.ttl < 0 => reported_gone(&world, id),
            Ok(found) if found.granted_ttl != TTL || found.keys.len() > usize::from(request.keys) => {
                world.violate(format!("lease {id} is described as {found:?}"));
            }
            _ => {}
        }
        if world.below(10) == 0 {
            let _ = send!(client, "LeaseLeases", lease::leases, LeaseLeasesRequest {});
        }
    }
}
