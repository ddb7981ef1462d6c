//! Clients of Lock and Election: at most one of them holds a name.

use super::World;
use super::client::Client;
use crate::cluster::SECOND_NS;
use proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use proto::v3lockpb::{LockRequest, UnlockRequest};
use service::{Result, election, lock};
use std::rc::Rc;

pub async fn run(world: Rc<World>) {
    let mut client = Client::with_password(&world, "app");
    while world.think(2000).await {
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
    let key = client.call("Lock", async |caller| lock::lock(caller, request).await).await?.key;
    critical_section(&client.world, &name).await;
    client.call("Unlock", async |caller| lock::unlock(caller, UnlockRequest { key }).await).await.map(drop)
}

async fn elected(client: &mut Client, name: String) -> Result<()> {
    let request = CampaignRequest { name: name.clone().into(), ..CampaignRequest::default() };
    let leader =
        client.call("Campaign", async |caller| election::campaign(caller, request).await).await?.leader;
    critical_section(&client.world, &name).await;
    let request =
        ProclaimRequest { leader: leader.clone(), value: format!("p{}", client.world.serial()).into() };
    let proclaimed = request.value.clone();
    client.call("Proclaim", async |caller| election::proclaim(caller, request).await).await?;
    let request = LeaderRequest { name: name.into() };
    let found = client.call("Leader", async |caller| election::leader(caller, request).await).await?.kv;
    if found.as_ref().is_none_or(|found| found.value != proclaimed) {
        client.world.violate(format!("{proclaimed:?} was proclaimed, and the leader is {found:?}"));
    }
    client
        .call("Resign", async |caller| election::resign(caller, ResignRequest { leader }).await)
        .await
        .map(drop)
}

async fn critical_section(world: &World, name: &str) {
    if !world.invariants.borrow_mut().locks.insert(name.to_owned()) {
        world.violate(format!("two clients hold {name}"));
    }
    world.think(600).await;
    world.invariants.borrow_mut().locks.remove(name);
}
