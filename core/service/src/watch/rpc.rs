//! The Watch RPC: one stream that carries many watchers.

use super::authorized::{Reader, Rejection};
use super::long::LongResponse;
use super::outlet::{Client, Outlet};
use super::stream::Stream;
use super::{Activity, Responses, WatchHost};
use crate::overload::reserve_watcher;
use crate::{Caller, Detail, Error, api};
use admission::Reservation;
use bytes::Bytes;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

/// Why a Watch RPC has ended.
#[derive(Debug)]
pub enum StreamError<E> {
    /// The member has ended it.
    Member(Error),
    /// The transport has ended it.
    Transport(E),
}

impl<E> StreamError<E> {
    /// As an error of the transport.
    pub fn into_error(self, convert: impl FnOnce(Error) -> E) -> E {
        match self {
            Self::Member(error) => convert(error),
            Self::Transport(error) => error,
        }
    }
}

type TransportError<H> = <<H as WatchHost>::Responses as Responses>::Error;

/// What the stream's task does next.
enum Wakeup<E> {
    Request(Result<Option<Box<WatchRequest>>, E>),
    Room(crate::Result<()>),
    Tick,
}

/// Serves a Watch RPC until it fails or is dropped. `next_request` must lose nothing when its future is dropped, and returns
/// `None` once the client has closed its side. `progress_interval` is `--watch-progress-notify-interval`.
pub async fn serve<H: WatchHost>(
    caller: &Caller<H>,
    responses: H::Responses,
    progress_interval: Duration,
    mut next_request: impl AsyncFnMut() -> Result<Option<WatchRequest>, TransportError<H>>,
) -> Result<Infallible, StreamError<TransportError<H>>> {
    let outlet = Outlet::to_client(responses, &caller.account);
    let stream = Rc::new(Stream::open(caller, outlet).map_err(StreamError::Member)?);
    let period = spread(progress_interval, caller.next_id().0);
    let mut tick = pin!(caller.sleep(period));
    // Handling requests and resuming delivery alternate, so that neither starves the other.
    let (mut is_listening, mut is_turn_of_room, mut requests) = (true, false, 0_u32);
    loop {
        let turn = {
            // Backpressure: requests cause responses, so read the next one only when the client has room.
            let mut request = pin!(async {
                poll_fn(|cx| client(&stream).responses.poll_ready(cx)).await;
                next_request().await
            });
            poll_fn(|cx| match stream.outlet.poll_room(cx) {
                Poll::Ready(room) if is_turn_of_room || room.is_err() => Poll::Ready(Wakeup::Room(room)),
                _ if tick.as_mut().poll(cx).is_ready() => Poll::Ready(Wakeup::Tick),
                room => match if is_listening { request.as_mut().poll(cx) } else { Poll::Pending } {
                    Poll::Ready(request) => {
                        Poll::Ready(Wakeup::Request(request.map(|request| request.map(Box::new))))
                    }
                    Poll::Pending => room.map(Wakeup::Room),
                },
            })
            .await
        };
        is_turn_of_room = !matches!(turn, Wakeup::Room(_));
        // The futures below are boxed, to keep the future of an idle stream small.
        match turn {
            Wakeup::Request(request) => {
                stream.outlet.check().map_err(StreamError::Member)?;
                let Some(request) = request.map_err(StreamError::Transport)? else {
                    // As in etcd the watchers continue.
                    is_listening = false;
                    continue;
                };
                requests = requests.wrapping_add(1);
                Box::pin(handle(&stream, caller, *request, requests)).await;
            }
            Wakeup::Room(room) => {
                room.map_err(StreamError::Member)?;
                Box::pin(send_waiting(&stream)).await.map_err(StreamError::Transport)?;
            }
            Wakeup::Tick => {
                let began = caller.now();
                tick.set(caller.sleep(period));
                client(&stream).borrower.return_credit();
                stream.with_hub(|hub| hub.tick(stream.id));
                caller.observe(Activity::Tick(caller.since(began)));
            }
        }
    }
}

fn client<H: WatchHost>(stream: &Stream<H>) -> &Client<H::Responses> {
    stream.outlet.client().expect("the stream of an RPC has a client")
}

/// Handles the stream's request with this `number`.
async fn handle<H: WatchHost>(stream: &Stream<H>, caller: &Caller<H>, request: WatchRequest, number: u32) {
    let (began, responses) = (caller.now(), &client(stream).responses);
    // Thousands of requests may be buffered, so yield to other clients regularly.
    if number.is_multiple_of(REQUESTS_PER_TURN) {
        caller.quick_turn(&caller.account).await;
    }
    let response = |watch_id, revision| WatchResponse {
        header: Some(caller.header().at(revision)),
        watch_id,
        ..WatchResponse::default()
    };
    match request.request_union {
        Some(RequestUnion::CreateRequest(request)) => {
            responses.send(match create(stream, caller, request).await {
                Ok((watch_id, revision)) => WatchResponse { created: true, ..response(watch_id, revision) },
                Err(NotCreated::LoginEnded) => {
                    return stream.outlet.end_login(&stream.with_hub(|hub| hub.cancel_all(stream.id)));
                }
                Err(NotCreated::Cancelled(cancel_reason)) => {
                    let revision = stream.with_hub(|hub| hub.revision());
                    WatchResponse { created: true, canceled: true, cancel_reason, ..response(-1, revision) }
                }
            })
        }
        Some(RequestUnion::CancelRequest(request)) => {
            let watch_id = request.watch_id;
            if let Some(revision) =
                stream.with_hub(|hub| hub.cancel(stream.id, watch_id).then(|| hub.revision()))
            {
                stream.outlet.forget(watch_id);
                responses.send(WatchResponse { canceled: true, ..response(watch_id, revision) });
            }
        }
        Some(RequestUnion::ProgressRequest(_)) => {
            let previous = client(stream).asked_at.replace(Some(began));
            caller.sessions().followers.borrow_mut().requested(stream.id, previous, began);
            stream.with_hub(|hub| hub.ask_progress(stream.id));
        }
        None => {}
    }
    caller.observe(Activity::Request(caller.since(began)));
}

/// What the client is told instead of a new watcher's ID.
enum NotCreated {
    /// With the `cancel_reason`.
    Cancelled(String),
    /// The stream ends, so that the client logs in again.
    LoginEnded,
}

/// As [`Stream::create`].
async fn create<H: WatchHost>(
    stream: &Stream<H>,
    caller: &Caller<H>,
    request: WatchCreateRequest,
) -> Result<(i64, i64), NotCreated> {
    // A slice would keep the connection's whole read buffer.
    let (key, range_end) = (Bytes::copy_from_slice(&request.key), Bytes::copy_from_slice(&request.range_end));
    let request = &WatchCreateRequest { key, range_end, ..request };
    let invalid = |reason: String| {
        caller.describe(Detail::Watcher(
            request,
            Err(&Error::new(types::Code::InvalidArgument, reason.clone())),
        ));
        NotCreated::Cancelled(reason)
    };
    let range = api::watch::range(request).map_err(invalid)?;
    let denied = |error: Error| {
        caller.describe(Detail::Watcher(request, Err(&error)));
        // A stream keeps its first token. One that never worked would not work on a new stream either.
        let has_token_ended =
            error == api::error::INVALID_AUTH_TOKEN || error == api::error::OLD_AUTH_REVISION;
        if has_token_ended
            && caller.logs_in_for_streams
            && stream.with_hub(|hub| hub.has_logged_in(stream.id))
        {
            return NotCreated::LoginEnded;
        }
        NotCreated::Cancelled(api::watch::denied(error.code, &error.message))
    };
    let key_bytes = request.key.len() + request.range_end.len();
    let memory = reserve_watcher(caller, &caller.account, key_bytes).map_err(denied)?;
    let login = caller.permit_watch(request).await.map_err(denied)?;
    match stream.create(Reader::User(login), api::watch::spec(request, range).map_err(invalid)?) {
        Ok((watch_id, revision)) => {
            client(stream).memory.borrow_mut().created(watch_id, memory);
            caller.describe(Detail::Watcher(request, Ok(revision)));
            Ok((watch_id, revision))
        }
        Err(Rejection::Failed(error)) => Err(denied(error)),
        Err(Rejection::LoginEnded) => Err(NotCreated::LoginEnded),
        Err(Rejection::Refused(refused)) => Err(invalid(api::watch::refused(refused))),
    }
}

/// Sends the large revision and the delayed messages that wait in the outlet, then resumes the stream.
async fn send_waiting<H: WatchHost>(stream: &Rc<Stream<H>>) -> Result<(), TransportError<H>> {
    let (Client { responses, borrower, long, sending, .. }, queue) = (client(stream), &stream.outlet.queue);
    loop {
        if let Some(events) = long.take() {
            sending.set(Some(events.watch_id));
            let (mut memory, bytes) = (Reservation::new(&borrower.account), events.reader.piece_bytes_max());
            if memory.wait_for(bytes as u64).await.is_err() {
                memory.force(bytes as u64);
            }
            responses.send_long(LongResponse::new(stream.clone(), events)).await?;
            sending.set(None);
        }
        let Some(delay) = queue.borrow().front().map(|(delay, _)| *delay) else { break };
        stream.host.sleep(delay).await;
        if let Some((_, message)) = queue.borrow_mut().pop_front() {
            stream.outlet.send(&mut Default::default(), stream.id, message, stream.host.header());
        }
    }
    stream.resume();
    Ok(())
}

/// Adds up to 10% of jitter to `period`, as etcd does, so that streams which began together drift apart.
fn spread(period: Duration, any: u64) -> Duration {
    period + period / 10 * u32::try_from(any % 100).unwrap_or(0) / 100
}

/// Requests of one stream after which other clients get a turn.
const REQUESTS_PER_TURN: u32 = 128;
