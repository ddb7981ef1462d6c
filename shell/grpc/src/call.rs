//! One unary RPC: from its first DATA to its trailers.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, ready};

use admission::{Account, Charge};
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use net::{Code, LocalFuture, Status};
use tokio::time::Sleep;

use crate::accounts::Ending;
use crate::activity::{Activity, OpenCall, Outgoing, Partial, Unsent};
use crate::frame::{Assembler, Frame};
use crate::gzip::{self, Encoding};
use crate::reply::Reply;
use crate::services::{Context, Kind, Method};
use crate::stats::Began;
use crate::status::{self, GRPC_STATUS};
use crate::stream::StreamCall;

/// The sending half of an RPC's stream, which ends with a status however the RPC goes.
pub(crate) struct Responder {
    stream: SendResponse<Outgoing>,
    content_type: HeaderValue,
    encoding: Encoding,
    call: OpenCall,
}

impl Responder {
    pub(crate) fn new(
        stream: SendResponse<Outgoing>,
        content_type: HeaderValue,
        call: OpenCall,
    ) -> Responder {
        Responder { stream, content_type, encoding: Encoding::Identity, call }
    }

    /// The responder of an RPC whose messages are in `encoding`.
    pub(crate) fn encoded(self, encoding: Encoding) -> Responder {
        Responder { encoding, ..self }
    }

    /// Headers, one DATA frame, trailers.
    fn message(self, frame: Frame) {
        note_departure(self.send_message(frame));
    }

    fn send_message(mut self, frame: Frame) -> Result<(), h2::Error> {
        let mut data = self.open()?;
        data.send_data(Outgoing::new(frame, self.call), false)?;
        data.send_trailers(trailers_of(Code::Ok))
    }

    /// Sends the headers of a response that has messages.
    pub(crate) fn open(&mut self) -> Result<SendStream<Outgoing>, h2::Error> {
        let mut head = self.head(StatusCode::OK);
        if self.encoding == Encoding::Gzip {
            head.headers_mut().insert(GRPC_ENCODING, GZIP);
        }
        self.stream.send_response(head, false)
    }

    /// Ready when the client has cancelled the RPC or disconnected. Must be polled from the RPC's task.
    pub(crate) fn poll_cancelled(&mut self, cx: &mut std::task::Context<'_>) -> Poll<()> {
        self.stream.poll_reset(cx).map(drop)
    }

    /// Sends a trailers-only response with `status`.
    pub(crate) fn status(self, status: Ending<'_>) {
        self.refusal(StatusCode::OK, status);
    }

    /// As [`Responder::status`], for a request in an unsupported encoding. Adds `grpc-accept-encoding`.
    pub(crate) fn unknown_encoding(mut self, status: Ending<'_>) {
        let mut head = self.head(StatusCode::OK);
        head.headers_mut().insert(GRPC_ACCEPT_ENCODING, GZIP);
        status.write_to(head.headers_mut());
        note_departure(self.stream.send_response(head, true).map(drop));
    }

    /// As [`Responder::status`], with an HTTP status for requests that are not valid gRPC.
    pub(crate) fn refusal(mut self, http_status: StatusCode, status: Ending<'_>) {
        let mut head = self.head(http_status);
        status.write_to(head.headers_mut());
        note_departure(self.stream.send_response(head, true).map(drop));
    }

    fn head(&self, http_status: StatusCode) -> http::Response<()> {
        let mut headers = HeaderMap::with_capacity(3);
        headers.insert(header::CONTENT_TYPE, self.content_type.clone());
        let mut head = http::Response::new(());
        *head.status_mut() = http_status;
        *head.headers_mut() = headers;
        head
    }
}

/// Trailers that carry `code` alone.
fn trailers_of(code: Code) -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert(GRPC_STATUS, status::header_value(code));
    trailers
}

/// Logs a failed send at debug level, since it only means that the client has disconnected.
pub(crate) fn note_departure(result: Result<(), h2::Error>) {
    if let Err(error) = result {
        tracing::debug!(%error, "client disconnected before the response");
    }
}

/// An RPC as it arrives.
pub(crate) struct Incoming {
    pub(crate) body: RecvStream,
    pub(crate) responder: Responder,
    pub(crate) context: Context,
    pub(crate) message: MessageLimits,
    pub(crate) activity: Rc<Activity>,
    /// The memory of the RPC itself, charged to its client.
    pub(crate) charge: Charge,
}

/// The encoding and size limit of an RPC's request messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MessageLimits {
    pub(crate) encoding: Encoding,
    /// Largest message, in bytes, compressed or not.
    pub(crate) bytes_max: usize,
}

/// A unary RPC in progress. As a future it runs until the RPC has ended, for whatever reason.
pub(crate) struct UnaryCall {
    method: Rc<Method>,
    body: RecvStream,
    /// Taken when the response is sent.
    responder: Option<Responder>,
    stage: Stage,
    deadline: Option<tokio::time::Instant>,
    /// Exists once an RPC with a deadline has to wait.
    timer: Option<Pin<Box<Sleep>>>,
    activity: Rc<Activity>,
    /// When the handler began. Before that the RPC is not counted, as in etcd.
    began: Option<Began>,
    charge: Charge,
}

#[expect(clippy::large_enum_variant, reason = "a box would cost every RPC an allocation")]
enum Stage {
    Receiving {
        assembler: Assembler,
        partial: Partial,
        /// Complete, and waiting for room on the connection.
        message: Option<Bytes>,
        context: Option<Context>,
    },
    Running(LocalFuture<Result<Reply, Status>>),
    /// The response counts as unsent already, so this stage must not wait for room: it would wait for itself.
    Compressing(LocalFuture<Result<Reply, Status>>),
}

/// The client has cancelled the RPC or disconnected, so no response is needed.
struct Cancelled;

impl UnaryCall {
    pub(crate) fn new(method: Rc<Method>, incoming: Incoming) -> UnaryCall {
        let Incoming { body, responder, context, message, activity, charge } = incoming;
        UnaryCall {
            began: None,
            method,
            body,
            deadline: context.deadline.map(tokio::time::Instant::from_std),
            responder: Some(responder),
            stage: Stage::Receiving {
                assembler: Assembler::new(message.bytes_max, message.encoding),
                partial: Partial::of(activity.clone(), charge.account().clone()),
                message: None,
                context: Some(context),
            },
            timer: None,
            activity,
            charge,
        }
    }

    /// Receives and runs as far as possible. Once this is ready the RPC has ended.
    pub(crate) fn poll_run(&mut self, cx: &mut std::task::Context<'_>) -> Poll<()> {
        let outcome = match ready!(self.poll_outcome(cx)) {
            Ok(outcome) => outcome,
            Err(Cancelled) => {
                self.count_end(Code::Cancelled);
                return Poll::Ready(());
            }
        };
        self.answer(outcome);
        Poll::Ready(())
    }

    fn count_end(&mut self, code: Code) {
        if let Some(began) = self.began.take() {
            self.method.stats.end(began, code);
        }
    }

    fn answer(&mut self, outcome: Result<Reply, Status>) {
        let Some(responder) = self.responder.take() else { return };
        match outcome {
            Ok(Reply::Whole(frame)) => {
                self.count_end(Code::Ok);
                // `compressed` has already counted the response to a gzip request.
                if responder.encoding == Encoding::Identity {
                    self.method.stats.sent().count_bytes(frame.message_len());
                }
                responder.message(frame);
            }
            Ok(Reply::Long(message)) => {
                if responder.encoding == Encoding::Identity {
                    self.method.stats.sent().count_bytes(message.left());
                }
                let charge = Charge::intake(self.charge.account().clone(), self.charge.bytes());
                let began = self.began.take().expect("a handler has answered");
                let (call, activity) = ((self.method.clone(), began), self.activity.clone());
                let rest =
                    StreamCall::of_long_answer(call, message, responder, self.deadline, activity, charge);
                os::unwind::spawn_local(rest);
            }
            Err(status) => {
                if matches!(&self.stage, Stage::Receiving { partial, .. } if partial.was_rejected()) {
                    self.method.stats.count_rejected(status.code);
                }
                self.count_end(status.code);
                let (account, path) = (self.charge.account(), self.method.stats.path());
                responder.status(self.activity.accounts.ending(account, path, &status));
            }
        }
    }

    fn poll_outcome(
        &mut self,
        cx: &mut std::task::Context<'_>,
    ) -> Poll<Result<Result<Reply, Status>, Cancelled>> {
        if !matches!(self.stage, Stage::Receiving { message: None, .. }) {
            // Discard DATA frames after the message, each of which would hold memory in `h2`. Their flow control window
            // is not released.
            while let Poll::Ready(Some(Ok(_))) = self.body.poll_data(cx) {}
        }
        if matches!(self.stage, Stage::Running(_)) && self.method.may_pause.get() {
            ready!(self.activity.poll_room(cx));
        }
        loop {
            let (assembler, partial, message, context) = match &mut self.stage {
                Stage::Running(handler) => match (ready!(handler.as_mut().poll(cx)), &self.responder) {
                    (Ok(reply), Some(Responder { encoding: Encoding::Gzip, .. })) => {
                        let account = self.charge.account().clone();
                        let compression =
                            compressed(reply, self.method.clone(), self.activity.clone(), account);
                        self.stage = Stage::Compressing(Box::pin(compression));
                        continue;
                    }
                    (outcome, _) => return Poll::Ready(Ok(outcome)),
                },
                Stage::Compressing(compression) => return compression.as_mut().poll(cx).map(Ok),
                Stage::Receiving { assembler, partial, message, context } => {
                    (assembler, partial, message, context)
                }
            };
            // Receive even under backpressure: otherwise `h2` would buffer the bytes, without any accounting.
            let received = match message.take() {
                Some(received) => received,
                None => match ready!(poll_message(&mut self.body, assembler, partial, cx)) {
                    Ok(Ok(received)) => received,
                    Ok(Err(status)) => return Poll::Ready(Ok(Err(status))),
                    Err(Cancelled) => return Poll::Ready(Err(Cancelled)),
                },
            };
            let message_bytes = received.len();
            if !self.method.is_exempt.get() && self.activity.poll_room(cx).is_pending() {
                *message = Some(received);
                return match partial.grow_to(message_bytes.max(partial.bytes())) {
                    Ok(()) => Poll::Pending,
                    Err(status) => Poll::Ready(Ok(Err(status))),
                };
            }
            let context = context.take().expect("a call receives one message");
            let Kind::Unary(handler) = &self.method.kind else {
                unreachable!("a unary call has a unary method");
            };
            let span = self.method.span(&context.headers);
            let answer = match handler(received, context, self.charge.account().clone()) {
                Ok(answer) => answer,
                Err(status) => return Poll::Ready(Ok(Err(status))),
            };
            self.charge.set(self.charge.bytes() + message_bytes.min(CHARGED_REQUEST_BYTES_MAX) as u64);
            self.method.stats.received().count_bytes(message_bytes);
            self.activity.has_written.update(|has_written| has_written || self.method.keeps_responses.get());
            self.began = Some(self.method.stats.begin(span));
            self.stage = Stage::Running(answer);
        }
    }
}

/// Receives the one message of a unary RPC.
fn poll_message(
    body: &mut RecvStream,
    assembler: &mut Assembler,
    partial: &mut Partial,
    cx: &mut std::task::Context<'_>,
) -> Poll<Result<Result<Bytes, Status>, Cancelled>> {
    loop {
        let piece = match ready!(body.poll_data(cx)) {
            None => return Poll::Ready(Ok(Err(assembler.ended()))),
            Some(Err(_)) => return Poll::Ready(Err(Cancelled)),
            Some(Ok(piece)) => piece,
        };
        let piece_bytes = piece.len();
        assembler.push(piece);
        // Once the message is complete, the stream's flow control window need not be released.
        if let Some(message) = assembler.next().transpose() {
            return Poll::Ready(Ok(message));
        }
        let expected = partial.expect(assembler.announced_bytes());
        if let Err(status) = expected.and_then(|()| partial.grow_to(assembler.held_bytes())) {
            return Poll::Ready(Ok(Err(status)));
        }
        // Fails only for more than was received.
        let _released = body.flow_control().release_capacity(piece_bytes);
    }
}

/// `reply`, compressed if there is memory for that. It counts as unsent from the start, which bounds how many are built at once.
async fn compressed(
    reply: Reply,
    method: Rc<Method>,
    activity: Rc<Activity>,
    account: Rc<Account>,
) -> Result<Reply, Status> {
    method.stats.sent().count_bytes(reply.message_len());
    let (frame, _memory, _unsent) = match reply {
        Reply::Whole(frame) => {
            let unsent = Unsent::new(activity, frame.message_len());
            (frame, None, unsent)
        }
        // The compressed length precedes the message, so the message must be built whole.
        Reply::Long(message) => {
            let Some(memory) = message.reserve_compression(&account) else {
                return Ok(Reply::Long(message));
            };
            let unsent = Unsent::new(activity, message.left());
            (message.collect(&account).await?, Some(memory), unsent)
        }
    };
    gzip::compress(frame, crate::quick_turn(&account)).await.map(Reply::Whole)
}

impl Future for UnaryCall {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut std::task::Context<'_>) -> Poll<()> {
        let call = self.get_mut();
        if call.poll_run(cx).is_ready() {
            return Poll::Ready(());
        }
        let Some(responder) = &mut call.responder else {
            return Poll::Ready(());
        };
        if responder.poll_cancelled(cx).is_ready() {
            call.count_end(Code::Cancelled);
            return Poll::Ready(());
        }
        if let Some(deadline) = call.deadline {
            let timer = call.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
            if timer.as_mut().poll(cx).is_ready() {
                call.answer(Err(Status::deadline_exceeded()));
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }
}

/// The most that the transport charges for a request. The handler reserves the memory of a larger one.
const CHARGED_REQUEST_BYTES_MAX: usize = 4 << 10;
/// The header that says how the messages of an RPC are encoded.
pub(crate) const GRPC_ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const GRPC_ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
const GZIP: HeaderValue = HeaderValue::from_static("gzip");
