//! Shapes of the Lease service.

use std::ops::Range;

use anyhow::ensure;
use proto::etcdserverpb as pb;

use super::case::{Case, for_each};
use super::fixture::Work::{Constant, Linear};
use super::fixture::{Fixture, fixture, shape};
use super::kv::{self, key, put};
use super::role::BOTH;
use super::rpc::Session;

/// N leases with a key each.
pub(super) const MANY: Fixture = fixture(
    "leases",
    5000,
    store_many,
    &[
        shape("lease-keep-alive", BOTH, Constant, 5000, |case| keep_alive(case, case.size)),
        shape("lease-ttl", BOTH, Constant, 500, |case| {
            case.concurrently(async |number| time_to_live(case, id(number % case.size), 1).await)
        }),
        shape("lease-list", BOTH, Linear, 10, list),
        shape("lease-grant-revoke", BOTH, Constant, 200, grant_and_revoke),
    ],
);

/// One lease with N keys.
pub(super) const LARGE: Fixture = fixture(
    "large-lease",
    5000,
    |case| case.block_on(attach_keys(case)),
    &[
        shape("large-lease-keep-alive", BOTH, Constant, 100, |case| keep_alive(case, 1)),
        shape("large-lease-ttl", BOTH, Linear, 10, |case| {
            case.serially(async |_| time_to_live(case, id(0), case.size).await)
        }),
        shape("large-lease-put", BOTH, Constant, 100, |case| {
            case.concurrently(async |number| {
                case.client().send("KV/Put", &put(key(number % case.size), id(0))).await
            })
        }),
        shape("large-lease-revoke", BOTH, Linear, 1, revoke_large),
    ],
);

pub(super) fn id(number: usize) -> i64 {
    number as i64 + 1
}

pub(super) async fn grant(client: &Session, id: i64) -> anyhow::Result<()> {
    let request = pb::LeaseGrantRequest { ttl: TTL_SECONDS, id };
    let response: pb::LeaseGrantResponse = client.unary("Lease/LeaseGrant", &request).await?;
    ensure!((response.id, response.ttl) == (id, TTL_SECONDS), "no lease: {}", response.error);
    Ok(())
}

async fn grant_with_key(client: &Session, number: usize) -> anyhow::Result<()> {
    grant(client, id(number)).await?;
    client.send("KV/Put", &put(key(number), id(number))).await
}

async fn revoke(client: &Session, id: i64) -> anyhow::Result<()> {
    client.send("Lease/LeaseRevoke", &pb::LeaseRevokeRequest { id }).await
}

fn store_many(case: &Case) -> anyhow::Result<()> {
    case.block_on(for_each(0..case.size, async |number| grant_with_key(&case.root, number).await))
}

async fn attach_keys(case: &Case) -> anyhow::Result<()> {
    grant(&case.root, id(0)).await?;
    kv::fill(case, id(0)).await
}

/// Renews the first `leases` in turn on one stream, as clientv3 does.
fn keep_alive(case: &Case, leases: usize) -> anyhow::Result<()> {
    let mut stream = case.block_on(case.client().open("Lease/LeaseKeepAlive"))?;
    case.batches(async |numbers: Range<usize>| {
        for number in numbers.clone() {
            stream.send(&pb::LeaseKeepAliveRequest { id: id(number % leases) })?;
        }
        for _ in numbers {
            let response: pb::LeaseKeepAliveResponse = stream.receive().await?;
            ensure!(response.ttl == TTL_SECONDS, "a renewed lease has a TTL of {}", response.ttl);
        }
        Ok(())
    })
}

async fn time_to_live(case: &Case, id: i64, keys: usize) -> anyhow::Result<()> {
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    let response: pb::LeaseTimeToLiveResponse =
        case.client().unary("Lease/LeaseTimeToLive", &request).await?;
    ensure!(response.keys.len() == keys, "a lease has {} keys", response.keys.len());
    Ok(())
}

fn list(case: &Case) -> anyhow::Result<()> {
    case.serially(async |_| {
        let response: pb::LeaseLeasesResponse = case.client().unary("Lease/LeaseLeases", &()).await?;
        ensure!(response.leases.len() == case.size, "{} leases", response.leases.len());
        Ok(())
    })
}

fn grant_and_revoke(case: &Case) -> anyhow::Result<()> {
    case.concurrently(async |number| {
        grant_with_key(case.client(), case.size + number).await?;
        revoke(case.client(), id(case.size + number)).await
    })?;
    expect_keys(case, case.size)
}

fn revoke_large(case: &Case) -> anyhow::Result<()> {
    let renew = async || {
        if kv::count(&case.root, kv::PREFIX).await? == 0 { attach_keys(case).await } else { Ok(()) }
    };
    case.prepared(renew, async |()| revoke(case.client(), id(0)).await)?;
    expect_keys(case, 0)
}

fn expect_keys(case: &Case, keys: usize) -> anyhow::Result<()> {
    ensure!(case.block_on(kv::count(&case.root, kv::PREFIX))? == keys, "keys outlive their lease");
    Ok(())
}

const TTL_SECONDS: i64 = 3600;
