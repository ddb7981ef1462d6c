//! Election's Observe: what the leader proclaims, then what the next leader does, and so on.

use crate::election::permit_read;
use crate::queue::{first, plain, prefix_end, prefix_of};
use crate::watch::{Feed, WatchHost};
use crate::{Caller, Error, Result};
use prost::Message;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use proto::v3electionpb::{LeaderRequest, LeaderResponse};

/// Hands each proclamation to `send` once the client is `ready`. The first error of `send` ends the stream and is returned.
///
/// # Errors
/// Those of a read, also when the caller loses its permission.
pub async fn observe<E>(
    caller: &Caller<impl WatchHost>,
    request: &LeaderRequest,
    ready: impl AsyncFn(),
    mut send: impl FnMut(LeaderResponse) -> std::result::Result<(), E>,
) -> Result<E> {
    let prefix = prefix_of(&request.name);
    let mut proclaim = async |header, kv: KeyValue| {
        ready().await;
        permit_read(caller, &kv).await?;
        Ok::<_, Error>(send(LeaderResponse { header, kv: Some(kv) }).err())
    };
    loop {
        let (header, kv) = match first(caller, &prefix).await.map_err(plain)? {
            (header, Some(kv)) => (header, kv),
            (header, None) => {
                let puts = WatchCreateRequest {
                    key: prefix.clone(),
                    range_end: prefix_end(&prefix),
                    start_revision: revision_of(header),
                    filters: vec![FilterType::Nodelete as i32],
                    ..WatchCreateRequest::default()
                };
                let changes = next_changes(&Feed::open(caller, &puts).await.map_err(plain)?).await?;
                let Some((_, kv)) = changes.and_then(|(_, changes)| changes.into_iter().next()) else {
                    continue;
                };
                (Some(caller.header().at(kv.mod_revision)), kv)
            }
        };
        let (key, start_revision) = (kv.key.clone(), revision_of(header) + 1);
        if let Some(error) = proclaim(header, kv).await? {
            return Ok(error);
        }
        let own = WatchCreateRequest { key, start_revision, ..WatchCreateRequest::default() };
        let feed = Feed::open(caller, &own).await.map_err(plain)?;
        'leadership: while let Some((revision, changes)) = next_changes(&feed).await? {
            for (kind, kv) in changes {
                if kind == EventType::Delete {
                    break 'leadership;
                }
                if let Some(error) = proclaim(Some(caller.header().at(revision)), kv).await? {
                    return Ok(error);
                }
            }
        }
    }
}

/// The next events, with the revision that they reach; `None` if the history is compacted.
async fn next_changes(feed: &Feed<impl WatchHost>) -> Result<Option<(i64, Vec<(EventType, KeyValue)>)>> {
    let message = feed.next().await.map_err(plain)?;
    let Some(events) = message.content.all_events()? else { return Ok(None) };
    let response = WatchResponse::decode(events).map_err(Error::internal)?;
    let changes = response.events.into_iter().filter_map(|event| Some((event.r#type(), event.kv?)));
    Ok(Some((message.revision, changes.collect())))
}

fn revision_of(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}
