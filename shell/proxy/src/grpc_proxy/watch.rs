//! The Watch RPC. The watches of all clients with the same token share one stream to a member.
//!
//! That stream never waits for a client. A watch whose client has no room is *parked*: it keeps only its next revision. Once
//! the client reads again, the watch catches up from the member's history on a stream of the client's own, which is read at
//! the client's pace, and then returns to the shared one.
//!
//! Each revision after a watch's creation gets its own response, even if the proxy had to read it as history.

mod batch;
mod downstream;
mod feeds;
mod progress;
#[cfg(test)]
mod tests;
mod upstream;

pub(super) use upstream::Upstreams;

use super::identity::Identity;
use super::{Proxy, status};
use admission::Rejection;
use bytes::Bytes;
use client::{Client, ServerError};
use downstream::{Downstream, Next};
use grpc::{Code, Context, Replies, Requests, Services, Status};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_request::RequestUnion;
use std::cell::RefCell;
use std::rc::Rc;
use upstream::Upstream;

/// The watch ID of a rejection, and of a progress response for all watches of a stream.
const NO_WATCH: i64 = -1;

pub(super) fn register(services: &mut Services, proxy: &Rc<Proxy>) {
    let proxy = proxy.clone();
    services.stream("etcdserverpb.Watch", "Watch", move |requests, replies, context| {
        serve(proxy.clone(), requests, replies, context)
    });
}

async fn serve(
    proxy: Rc<Proxy>,
    requests: Requests<pb::WatchRequest>,
    replies: Replies,
    context: Context,
) -> Result<(), Status> {
    replies.yield_when_stalled(grpc::WATCH_GRACE);
    let rpc = Rpc {
        caller: proxy.stream_caller(&context)?,
        identity: Identity::of(&context),
        logs_in_for_streams: context.is_from_go(),
        downstream: Downstream::new(replies.account(), proxy.watches.common()),
        catch_up: RefCell::default(),
        proxy,
    };
    // A creation waits for a member; the stream's other watches get their events meanwhile.
    tokio::try_join!(rpc.read(requests), rpc.write(&replies)).map(drop)
}

/// One Watch RPC of a client. Its watches end with it.
struct Rpc {
    proxy: Rc<Proxy>,
    caller: Client,
    identity: Identity,
    /// The client logs in again when this RPC fails with `Unavailable`.
    logs_in_for_streams: bool,
    downstream: Rc<Downstream>,
    /// The latest stream on which its watches have caught up.
    catch_up: RefCell<Option<Rc<Upstream>>>,
}

impl Drop for Rpc {
    fn drop(&mut self) {
        let watches = self.downstream.close();
        self.upstreams().for_each(|upstream| watches.iter().for_each(|watch| upstream.leave(watch)));
    }
}

impl Rpc {
    /// Returns when the client has closed its side. As on a member, its watches continue.
    async fn read(&self, mut requests: Requests<pb::WatchRequest>) -> Result<(), Status> {
        while let Some(request) = requests.next().await? {
            match request.request_union {
                Some(RequestUnion::CreateRequest(request)) => self.create(request).await?,
                Some(RequestUnion::CancelRequest(request)) => self.cancel(request.watch_id),
                Some(RequestUnion::ProgressRequest(_)) => {
                    self.downstream.awaits_progress.set(self.downstream.has_watches());
                    if let Some(upstream) = self.awaited_upstream() {
                        upstream.request_progress(&self.downstream);
                    }
                }
                None => {}
            }
            self.downstream.room_for_request().await;
        }
        Ok(())
    }

    async fn write(&self, replies: &Replies) -> Result<(), Status> {
        loop {
            replies.ready().await;
            let small = self.downstream.pop_small_events()?;
            if !small.is_empty() {
                replies.send_together(small)?;
                continue;
            }
            match self.downstream.next().await? {
                Next::Message(frame) => replies.send(frame)?,
                Next::Cancellation(frame) => {
                    replies.send(frame)?;
                    // The progress request may have waited for this watch.
                    self.repeat_progress_request();
                }
                Next::Resume => self.resume(),
            }
        }
    }

    async fn create(&self, mut request: pb::WatchCreateRequest) -> Result<(), Status> {
        if request.key.is_empty() {
            request.key = Bytes::from_static(b"\0");
        }
        let is_range = match &request.range_end[..] {
            [] | [0] => true,
            end => end > &request.key[..],
        };
        let header = if request.start_revision < 0 {
            Err("etcdserver: mvcc: required revision has been compacted".to_owned())
        } else if !is_range {
            // Go's proxy gives no reason.
            Err(String::new())
        } else if self.downstream.account().is_flooding() {
            Err(Rejection::Memory.to_string())
        } else {
            self.authorize(&request).await?
        };
        match header.and_then(|header| self.downstream.create(&request, header)) {
            Ok(watch) => self.shared().join(watch),
            Err(cancel_reason) => self.downstream.respond(pb::WatchResponse {
                header: Some(pb::ResponseHeader::default()),
                watch_id: NO_WATCH,
                created: true,
                canceled: true,
                cancel_reason,
                ..Default::default()
            }),
        }
        Ok(())
    }

    /// Asks a member whether the client may read the range now: it may join a watch that was authorized long ago. Returns
    /// the member's header, or the reason to reject the watch.
    async fn authorize(
        &self,
        request: &pb::WatchCreateRequest,
    ) -> Result<Result<pb::ResponseHeader, String>, Status> {
        let (key, range_end) = (request.key.clone(), request.range_end.clone());
        let count = pb::RangeRequest {
            key,
            range_end,
            serializable: true,
            count_only: true,
            limit: 1,
            ..Default::default()
        };
        match self.caller.range(self.proxy.namespace.range(&count)).await {
            Ok(response) => Ok(Ok(response.header.unwrap_or_default())),
            Err(error) => match status(error.clone()) {
                // Clients retry a stream, but not a rejected watch.
                failure @ Status { code: Code::Unavailable, .. } => Err(failure),
                // As on a member: the token has worked for an earlier watch.
                failure
                    if (error.is_invalid_token() || error.is(ServerError::OldAuthRevision))
                        && self.logs_in_for_streams
                        && self.downstream.has_watches() =>
                {
                    Err(Status { code: Code::Unavailable, ..failure })
                }
                _ => Ok(Err(error.to_string())),
            },
        }
    }

    fn cancel(&self, id: i64) {
        let Some(watch) = self.downstream.remove(id) else { return };
        self.upstreams().for_each(|upstream| upstream.leave(&watch));
        let header = Some(pb::ResponseHeader::default());
        self.downstream.respond(pb::WatchResponse {
            header,
            watch_id: id,
            canceled: true,
            ..Default::default()
        });
    }

    /// Finds a stream for each parked watch.
    fn resume(&self) {
        let parked = self.downstream.take_parked();
        if !parked.behind.is_empty() {
            let mut own = self.catch_up.borrow_mut();
            *own = own.take().filter(|upstream| upstream.is_open()).or_else(|| {
                self.proxy.watches.catch_up(&self.identity, &self.caller, &self.downstream, parked.is_suspect)
            });
            let upstream = own.clone().unwrap_or_else(|| self.shared());
            parked.behind.into_values().for_each(|watch| upstream.join(watch));
        }
        parked.caught_up.into_values().for_each(|watch| self.shared().join(watch));
        self.repeat_progress_request();
    }

    fn repeat_progress_request(&self) {
        if let Some(upstream) = self.awaited_upstream() {
            upstream.repeat_progress_request(&self.downstream);
        }
    }

    /// Only the shared stream responds to a progress request, once it has all watches of the client.
    fn awaited_upstream(&self) -> Option<Rc<Upstream>> {
        self.downstream.awaits_progress.get().then(|| self.proxy.watches.find(&self.identity)).flatten()
    }

    fn shared(&self) -> Rc<Upstream> {
        self.proxy.watches.shared(&self.identity, &self.caller)
    }

    /// The streams that may have its watches.
    fn upstreams(&self) -> impl Iterator<Item = Rc<Upstream>> {
        [self.proxy.watches.find(&self.identity), self.catch_up.borrow().clone()].into_iter().flatten()
    }
}
