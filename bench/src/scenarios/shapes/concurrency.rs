//! Shapes of the Lock and Election services.

use std::cell::Cell;
use std::time::Duration;

use anyhow::ensure;
use futures_util::future::try_join_all;
use proto::{v3electionpb as election, v3lockpb as lock};
use tokio::time::sleep;

use super::case::{Case, for_each};
use super::fixture::Work::Linear;
use super::fixture::{Fixture, fixture, shape};
use super::role::BOTH;
use super::{kv, leases};

/// N clients, each with a lease, queue up and then take their turns.
pub(super) const WAITERS: Fixture = fixture(
    "waiters",
    300,
    store_leases,
    &[shape("lock", BOTH, Linear, 1, locks), shape("election", BOTH, Linear, 1, campaigns)],
);

fn store_leases(case: &Case) -> anyhow::Result<()> {
    case.block_on(for_each(0..case.size, async |number| leases::grant(&case.root, leases::id(number)).await))
}

fn locks(case: &Case) -> anyhow::Result<()> {
    let client = case.client();
    let acquire = async |lease| {
        client.unary("v3lockpb.Lock/Lock", &lock::LockRequest { name: NAME.into(), lease }).await
    };
    take_turns(case, acquire, async |held: lock::LockResponse| {
        client.send("v3lockpb.Lock/Unlock", &lock::UnlockRequest { key: held.key }).await
    })
}

fn campaigns(case: &Case) -> anyhow::Result<()> {
    let client = case.client();
    let acquire = async |lease| {
        let request = election::CampaignRequest { name: NAME.into(), lease, value: "candidate".into() };
        client.unary("v3electionpb.Election/Campaign", &request).await
    };
    take_turns(case, acquire, async |won: election::CampaignResponse| {
        client.send("v3electionpb.Election/Resign", &election::ResignRequest { leader: won.leader }).await
    })
}

fn take_turns<T>(
    case: &Case,
    acquire: impl AsyncFn(i64) -> anyhow::Result<T>,
    release: impl AsyncFn(T) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    case.serially(async |_| {
        let turns = Cell::new(0);
        let take_turn = async |number| {
            let held = acquire(leases::id(number)).await?;
            if turns.replace(turns.get() + 1) == 0 {
                while kv::count(&case.root, NAME).await? < case.size {
                    sleep(POLL_INTERVAL).await;
                }
                ensure!(turns.get() == 1, "a waiter did not wait");
            }
            release(held).await
        };
        try_join_all((0..case.size).map(take_turn)).await?;
        ensure!(kv::count(&case.root, NAME).await? == 0, "a key was not released");
        Ok(())
    })
}

const NAME: &str = "/tenant/queue";
const POLL_INTERVAL: Duration = Duration::from_millis(10);
