//! Election: whoever has the oldest key under a name leads, and the key's value is what it proclaims.

use crate::caller::Caller;
use crate::handlers::messages;
use crate::local::status;
use crate::watches::Stream;
use bytes::Bytes;
use grpc::{Code, Replies, Requests, Status};
use mvcc::KeyRange;
use prost::Message;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, ProclaimRequest, ProclaimResponse,
    ResignRequest, ResignResponse,
};
use service::election::permit_read;
use service::queue::{first, plain, prefix_end, prefix_of};
use watch::Wants;

messages! { election:
    proclaim(ProclaimRequest) -> ProclaimResponse;
    resign(ResignRequest) -> ResignResponse;
    leader(LeaderRequest) -> LeaderResponse;
}

/// A stream of one message, as [`crate::lock::lock`].
pub(crate) async fn campaign(
    mut requests: Requests<CampaignRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let request = requests.next().await?.unwrap_or_default();
    let _memory = caller.reserve(2 * request.encoded_len() as u64).await.map_err(status)?;
    replies.send(win(request, caller).await?)
}

async fn win(request: CampaignRequest, caller: Caller) -> Result<CampaignResponse, Status> {
    service::election::campaign(&caller, request).await.map_err(status)
}

/// Tells what the leader proclaims, then what the next one does, and so on.
pub(crate) async fn observe(
    mut requests: Requests<LeaderRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let request = requests.next().await?.unwrap_or_default();
    let prefix = prefix_of(&request.name);
    loop {
        let (header, kv) = match first(&caller, &prefix).await.map_err(plain).map_err(status)? {
            (header, Some(kv)) => (header, kv),
            (header, None) => match wait_for_put(&caller, &prefix, revision_of(header)).await? {
                Some(kv) => (Some(caller.header().at(kv.mod_revision)), kv),
                None => continue,
            },
        };
        permit_read(&caller, &kv).await.map_err(status)?;
        let (key, next) = (kv.key.clone(), revision_of(header) + 1);
        replies.send(LeaderResponse { header, kv: Some(kv) })?;
        follow(&caller, key, next, &replies).await?;
    }
}

/// Sends every put of the leader's key from `revision` on, until it is deleted or its history is gone.
async fn follow(caller: &Caller, key: Bytes, revision: i64, replies: &Replies) -> Result<(), Status> {
    let stream = Stream::to_handler(caller)?;
    stream.watch(KeyRange::Single(key), revision, Wants::default());
    loop {
        let Some((revision, changes)) = next_changes(&stream).await? else { return Ok(()) };
        for (kind, kv) in changes {
            if kind == EventType::Delete {
                return Ok(());
            }
            replies.ready().await;
            permit_read(caller, &kv).await.map_err(status)?;
            replies.send(LeaderResponse { header: Some(caller.header().at(revision)), kv: Some(kv) })?;
        }
    }
}

/// The first pair that is put under `prefix` from `revision` on; `None` if that is compacted.
async fn wait_for_put(caller: &Caller, prefix: &Bytes, revision: i64) -> Result<Option<KeyValue>, Status> {
    let stream = Stream::to_handler(caller)?;
    let range = KeyRange::Span { start: prefix.clone(), end: prefix_end(prefix) };
    stream.watch(range, revision, Wants { no_deletes: true, ..Wants::default() });
    let changes = next_changes(&stream).await?;
    Ok(changes.and_then(|(_, changes)| changes.into_iter().next()).map(|(_, kv)| kv))
}

/// The next changes that a stream is told of, with the revision they go up to; `None` once history is gone.
async fn next_changes(stream: &Stream) -> Result<Option<(i64, Vec<(EventType, KeyValue)>)>, Status> {
    let message = stream.next().await.map_err(|error| Status { code: Code::Unknown, ..error })?;
    let Some(events) = message.content.all_events().map_err(status)? else { return Ok(None) };
    let response = WatchResponse::decode(events)
        .map_err(|error| Status::new(Code::Internal, format!("etcdserver: {error}")))?;
    let changes = response.events.into_iter().filter_map(|event| Some((event.r#type(), event.kv?)));
    Ok(Some((message.revision, changes.collect())))
}

fn revision_of(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::Harness;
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
