//! Election: the client with the oldest key under a name leads, and the key's value is what it proclaims.

use crate::v3rpc::caller::Caller;
use crate::v3rpc::handlers::messages;
use crate::v3rpc::local::status;
use grpc::{Replies, Requests, Status};
use prost::Message;
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse,
    ResignRequest, ResignResponse,
};

messages! { election:
    proclaim(ProclaimRequest) -> ProclaimResponse;
    resign(ResignRequest) -> ResignResponse;
    leader(LeaderRequest) -> LeaderResponse;
}

/// A stream of one message, as [`crate::v3rpc::lock::lock`].
pub(crate) async fn campaign(
    mut requests: Requests<CampaignRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let request = requests.next().await?.unwrap_or_default();
    crate::v3rpc::audited::note(|record| record.set_request(&request));
    caller.admit_bytes(request.encoded_len()).map_err(status)?;
    let _memory = caller.reserve(2 * request.encoded_len() as u64).await.map_err(status)?;
    replies.send(win(request, caller).await?)
}

async fn win(request: CampaignRequest, caller: Caller) -> Result<CampaignResponse, Status> {
    service::election::campaign(&caller, request).await.map_err(status)
}

pub(crate) async fn observe(
    mut requests: Requests<LeaderRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let request = requests.next().await?.unwrap_or_default();
    crate::v3rpc::audited::note(|record| record.set_request(&request));
    replies.yield_when_stalled(grpc::WATCH_GRACE);
    let (ready, send) = (async || replies.ready().await, |response| replies.send(response));
    Err(service::observe::observe(&caller, &request, ready, send).await.unwrap_or_else(status))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v3rpc::harness::Harness;
    use grpc::Code;
    use proto::v3electionpb::LeaderKey;
    use std::pin::pin;
    use std::time::Duration;
    use tokio::task::LocalSet;
    use tokio::time::timeout;

    fn candidate(value: &'static str) -> CampaignRequest {
        CampaignRequest { name: "one".into(), lease: 0, value: value.into() }
    }

    #[tokio::test(start_paused = true)]
    async fn leaders_follow_each_other_and_only_the_leader_proclaims() {
        let test = async {
            let mut harness = Harness::new(0);
            let caller = harness.caller.clone();
            let ask = LeaderRequest { name: "one".into() };
            let error = harness.run(leader(ask.clone(), caller.clone())).await.unwrap_err();
            assert_eq!(error.message, "election: no leader");
            let first = harness.run(win(candidate("p1"), caller.clone())).await.unwrap().leader;
            let mut second = pin!(win(candidate("p2"), caller.clone()));
            let waits = timeout(Duration::from_secs(5), harness.go_on(&mut second)).await;
            assert!(waits.is_err(), "somebody leads");
            let word = |leader, value: &'static str| ProclaimRequest { leader, value: value.into() };
            harness.run(proclaim(word(first.clone(), "p1, again"), caller.clone())).await.unwrap();
            let found = harness.run(leader(ask.clone(), caller.clone())).await.unwrap();
            assert_eq!(found.kv.unwrap().value, "p1, again");
            let without_lease = first.clone().map(|leader| LeaderKey { lease: 0, ..leader });
            harness.run(proclaim(word(without_lease, "p1"), caller.clone())).await.unwrap();
            let found = harness.run(leader(ask.clone(), caller.clone())).await.unwrap();
            assert_ne!(found.kv.unwrap().lease, 0, "the key ends with its leader");
            harness.run(resign(ResignRequest { leader: first.clone() }, caller.clone())).await.unwrap();
            harness.go_on(&mut second).await.unwrap();
            let found = harness.run(leader(ask, caller.clone())).await.unwrap();
            assert_eq!(found.kv.unwrap().value, "p2");
            let error = harness.run(proclaim(word(first, "too late"), caller.clone())).await.unwrap_err();
            assert_eq!((error.code, error.message.as_ref()), (Code::Unknown, "election: not leader"));
            let error = harness.run(proclaim(word(None, ""), caller)).await.unwrap_err();
            assert_eq!(error.message, "\"leader\" field must be provided");
        };
        LocalSet::new().run_until(test).await;
    }
}
