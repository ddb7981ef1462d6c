//! Watch: one stream carries many watchers. What they are told is decided in the crate `watch`.

use crate::accounting::Messages;
use crate::caller::Caller;
use crate::local::status;
use crate::stats::nanoseconds;
use crate::watches::Stream;
use bytes::Bytes;
use grpc::{Replies, Requests, Status};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use service::overload::WatcherMemory;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

pub(crate) async fn watch(
    mut requests: Requests<WatchRequest>,
    replies: Replies,
    caller: Caller,
) -> Result<(), Status> {
    let limits = &caller.member().limits;
    let message_bytes_max = limits.request_bytes_max + MESSAGE_OVERHEAD_BYTES;
    let stream = Stream::to_client(&caller, replies.clone(), message_bytes_max)?;
    let period = spread(limits.progress_interval, caller.member().next_id().0);
    let mut ticks = interval_at(Instant::now() + period, period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    stream.set_client(caller.account.client().name().clone());
    let mut state = Box::new((WatcherMemory::new(&caller.account), Messages::of("Watch")));
    let mut listens = true;
    loop {
        // Each request is answered, so whoever takes no answers is not read.
        let request = async {
            replies.ready().await;
            requests.next().await
        };
        tokio::select! {
            request = request, if listens => match request? {
                // Boxed, like the next: a stream mostly waits, and keeps no room for what it seldom does.
                Some(request) => {
                    let began = Instant::now();
                    Box::pin(take(&stream, request, &replies, &caller, &mut state)).await?;
                    caller.watch_stats.requests.observe(nanoseconds(began.elapsed()));
                }
                // As in etcd the watchers go on.
                None => listens = false,
            },
            room = stream.room() => {
                room?;
                Box::pin(stream.go_on()).await?;
            }
            _ = ticks.tick() => {
                let began = Instant::now();
                stream.tick();
                caller.watch_stats.progress_ticks.observe(nanoseconds(began.elapsed()));
            }
        }
    }
}

async fn take(
    stream: &Stream,
    request: WatchRequest,
    replies: &Replies,
    caller: &Caller,
    (memory, messages): &mut (WatcherMemory, Messages),
) -> Result<(), Status> {
    let key = match &request.request_union {
        Some(RequestUnion::CreateRequest(create)) => &create.key[..],
        _ => &[],
    };
    if messages.received(caller, key) {
        grpc::quick_turn(&caller.account).await;
    }
    match request.request_union {
        Some(RequestUnion::CreateRequest(request)) => {
            let created = WatchResponse { created: true, ..WatchResponse::default() };
            replies.send(match create(stream, request, caller, memory).await {
                Ok((watch_id, revision)) => {
                    WatchResponse { header: Some(caller.header().at(revision)), watch_id, ..created }
                }
                Err(cancel_reason) => {
                    let header = Some(caller.header().at(stream.revision()));
                    WatchResponse { header, watch_id: -1, canceled: true, cancel_reason, ..created }
                }
            })
        }
        Some(RequestUnion::CancelRequest(request)) => {
            if !stream.cancel(request.watch_id) {
                return Ok(());
            }
            memory.cancelled(request.watch_id);
            let header = Some(caller.header().at(stream.revision()));
            let watch_id = request.watch_id;
            replies.send(WatchResponse { header, watch_id, canceled: true, ..WatchResponse::default() })
        }
        Some(RequestUnion::ProgressRequest(_)) => {
            stream.ask_progress();
            Ok(())
        }
        None => Ok(()),
    }
}

/// Adds a watcher, as [`Stream::create`]; the error is the reason that its client is told.
async fn create(
    stream: &Stream,
    request: WatchCreateRequest,
    caller: &Caller,
    memory: &mut WatcherMemory,
) -> Result<(i64, i64), String> {
    // A slice would keep the connection's whole read buffer.
    let (key, range_end) = (Bytes::copy_from_slice(&request.key), Bytes::copy_from_slice(&request.range_end));
    let request = &WatchCreateRequest { key, range_end, ..request };
    let range = api::watch::range(request)?;
    let denied = |status: Status| api::watch::denied(status.code, &status.message);
    // Before the permission check: a revocation during the wait would be missed.
    let reserved = memory.reserve(caller, request.key.len() + request.range_end.len()).await;
    let reserved = reserved.map_err(status).map_err(denied)?;
    stream.is_for(&caller.permit_watch(request).await.map_err(status).map_err(denied)?);
    let created = stream.create(api::watch::spec(request, range)?).map_err(api::watch::refused)?;
    memory.created(created.0, reserved);
    Ok(created)
}

/// `period` and up to a tenth more, so that streams which began together do not stay so; as in etcd.
fn spread(period: Duration, any: u64) -> Duration {
    period + period / 10 * u32::try_from(any % 100).unwrap_or(0) / 100
}

/// What a message may be longer than the largest request, in bytes, as in etcd.
const MESSAGE_OVERHEAD_BYTES: usize = 512 << 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::advisories_test::{DENIED, guarded};
    use tokio::task::LocalSet;

    #[tokio::test(start_paused = true)]
    async fn cve_2026_73499_who_reads_one_key_watches_one_key() {
        let caller = guarded().await.user("alice");
        let watch = async |range_end: &'static [u8]| {
            let stream = Stream::to_handler(&caller).unwrap();
            let request = WatchCreateRequest {
                key: "a".into(),
                range_end: range_end.into(),
                ..WatchCreateRequest::default()
            };
            create(&stream, request, &caller, &mut WatcherMemory::new(&caller.account)).await
        };
        let watches = async {
            assert!(watch(b"").await.is_ok());
            for range_end in [&b"\0"[..], b"b", b"a\0\0"] {
                let refused = watch(range_end).await.unwrap_err();
                assert!(refused.ends_with(DENIED), "{range_end:?}: {refused}");
            }
        };
        LocalSet::new().run_until(watches).await;
    }
}
