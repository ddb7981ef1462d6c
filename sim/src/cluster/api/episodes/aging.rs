//! What takes five minutes: simple tokens expire, long leases get checkpoints, and auto-compaction by revision runs.

use super::{any_voter, members, same, sleep_ms, succeeds, wrong};
use crate::cluster::api::World;
use crate::cluster::api::client::Client;
use crate::cluster::api::host::SimHost;
use proto::etcdserverpb as pb;
use service::api::error;
use service::keep_alive::KeepAlive;
use service::{Caller, Host, Result, TokenKind, lease, maintenance};
use std::rc::Rc;

const KEPT_REVISIONS: i64 = 10;
const TTL: i64 = 1000;
/// Two of these are longer than the life of a token, and than the intervals of checkpoints and of auto-compactions.
const HALF_SECONDS: i64 = 153;

/// The flags of the members in a run that ends with [`age`].
pub fn set_flags_for_aging(flags: &mut node::BootConfig) {
    flags.checkpoints_leases = true;
    flags.auto_compaction = Some(node::HistoryKept::Revisions(KEPT_REVISIONS));
}

pub async fn age(world: Rc<World>) {
    if run(Client::with_certificate(&world, "root")).await.is_ok() {
        world.reach("episode of five minutes");
    }
}

async fn run(mut root: Client) -> Result<()> {
    let (world, host) = (root.world.clone(), any_voter(&root.world)?);
    world.history.borrow().verify(&*host.view()?).map_err(|what| wrong(&world, what))?;
    let [left, renewed] = [(); 2].map(|()| world.serial().cast_signed());
    for id in [left, renewed] {
        succeeds!(root, "LeaseGrant", lease::grant, pb::LeaseGrantRequest { id, ttl: TTL })?;
    }
    let use_token = async |client: &mut Client| {
        let status = async |caller: &Caller<SimHost>| maintenance::status(caller, pb::StatusRequest {}).await;
        client.call_at(&host, "Status", status).await.map(drop)
    };
    let [mut busy, mut idle] = [(); 2].map(|()| Client::with_password(&world, "root"));
    use_token(&mut busy).await?;
    use_token(&mut idle).await?;
    let revision = host.view()?.state.store.revision();
    for _ in 0..2 {
        sleep_ms(&world, 1000 * HALF_SECONDS.cast_unsigned()).await;
        same(&world, "a request with a token that is in use", use_token(&mut busy).await, Ok(()))?;
    }
    if world.tokens == TokenKind::Simple {
        let expired = Err(error::INVALID_AUTH_TOKEN.into());
        same(&world, "a request with a token that was not used", use_token(&mut idle).await, expired)?;
    }
    let compacted = host.view()?.state.store.compact_revision();
    if compacted < revision - KEPT_REVISIONS && revision > KEPT_REVISIONS {
        return Err(wrong(
            &world,
            format!("auto-compaction is at {compacted}, five minutes after revision {revision}"),
        ));
    }

    let renew =
        async |caller: &Caller<SimHost>| KeepAlive::default().renew(caller, types::LeaseId(renewed)).await;
    root.expect("LeaseKeepAlive", None, renew).await?;
    members::move_leader(&mut root).await?;
    // A new leader goes by the last checkpoint, and adds an election timeout.
    for (id, expected) in [(left, TTL - 2 * HALF_SECONDS - 10..TTL - 290), (renewed, TTL - 10..TTL + 2)] {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let found = succeeds!(root, "LeaseTimeToLive", lease::time_to_live, request)?.ttl;
        if !expected.contains(&found) {
            return Err(wrong(
                &world,
                format!("a lease with checkpoints has {found} s left, expected {expected:?}"),
            ));
        }
    }
    Ok(())
}
