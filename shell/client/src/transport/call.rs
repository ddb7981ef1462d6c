//! One attempt at an RPC: an HTTP/2 stream.

use super::activity::InFlight;
use super::connection::{Connection, Slot};
use super::framing::{self, Deframer};
use super::status::{self, Failure};
use crate::error::Error;
use bytes::Bytes;
use h2::client::ResponseFuture;
use h2::{Reason, RecvStream, SendStream};
use http::HeaderValue;
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::task::{Poll, ready};
use std::time::Duration;
use tonic::Code;

/// What an attempt sends.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub path: &'static str,
    /// The first message, [framed](super::framed).
    pub frame: Bytes,
    /// Whether further messages may follow.
    pub is_bidirectional: bool,
    pub token: Option<HeaderValue>,
    /// Makes the member reject the RPC, before it processes it, while it has no leader.
    pub requires_leader: bool,
    pub timeout: Option<Duration>,
    pub receive_bytes_max: usize,
}

/// An attempt in flight. Dropping it cancels the RPC. Waiting for the next message or piece is cancel-safe.
#[derive(Debug)]
pub(crate) struct Call {
    requests: Arc<Mutex<SendStream<Bytes>>>,
    response: Response,
    deframer: Deframer,
    /// How much the server may send ahead of the reader.
    pub window_bytes: usize,
    in_flight: InFlight,
    _slot: Slot,
}

#[derive(Debug)]
enum Response {
    Awaited(ResponseFuture),
    Open(RecvStream),
    Ended(Result<(), Failure>),
}

/// The further messages of a bidirectional RPC. Dropping it tells the server that no more follow.
#[derive(Debug)]
pub(crate) struct RequestStream {
    stream: Arc<Mutex<SendStream<Bytes>>>,
    /// `h2` wakes only one waiting sender.
    turn: tokio::sync::Mutex<()>,
}

impl Request {
    /// An anonymous unary request without a timeout.
    pub(crate) fn new(path: &'static str, frame: Bytes, receive_bytes_max: usize) -> Self {
        let (is_bidirectional, token, requires_leader, timeout) = Default::default();
        Self { path, frame, is_bidirectional, token, requires_leader, timeout, receive_bytes_max }
    }

    pub(crate) fn message_len(&self) -> usize {
        framing::message_len(&self.frame)
    }

    fn head(&self, origin: &http::Uri) -> http::Result<http::Request<()>> {
        /// A label of the server's request metrics.
        static API_VERSION: LazyLock<String> =
            LazyLock::new(|| format!("{}.{}", types::ETCD_VERSION.major, types::ETCD_VERSION.minor));
        let mut uri = origin.clone().into_parts();
        uri.path_and_query = Some(PathAndQuery::from_static(self.path));
        let mut head = http::Request::post(uri)
            .header(http::header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"))
            .header(http::header::TE, HeaderValue::from_static("trailers"))
            .header(http::header::USER_AGENT, HeaderValue::from_static(USER_AGENT))
            .header("client-api-version", HeaderValue::from_static(&API_VERSION));
        if let Some(token) = &self.token {
            head = head.header("token", token);
        }
        if self.requires_leader {
            head = head.header("hasleader", HeaderValue::from_static("true"));
        }
        if let Some(timeout) = self.timeout {
            head = head.header("grpc-timeout", timeout_text(timeout));
        }
        head.body(())
    }
}

const USER_AGENT: &str = concat!("oxetcd-client/", env!("CARGO_PKG_VERSION"));

/// Formats a `grpc-timeout` header: at most eight digits and a unit, rounded up.
fn timeout_text(timeout: Duration) -> String {
    const VALUE_MAX: u128 = 99_999_999;
    let units = [('u', 1_000), ('m', 1_000_000), ('S', 1_000_000_000), ('H', 3_600_000_000_000)];
    let values = units.map(|(unit, nanos)| (timeout.as_nanos().div_ceil(nanos), unit));
    let (value, unit) = values.into_iter().find(|(value, _)| *value <= VALUE_MAX).unwrap_or((VALUE_MAX, 'H'));
    format!("{value}{unit}")
}

impl Call {
    /// Queues `request` on `connection`.
    pub(crate) fn start(mut connection: Connection, slot: Slot, request: &Request) -> Result<Self, Failure> {
        let head = request.head(&connection.origin).map_err(|error| {
            Failure::responded(Error::Status { code: Code::Internal, message: error.to_string() })
        })?;
        let (response, mut requests) =
            connection.sender.send_request(head, false).map_err(|error| Failure::not_processed(&error))?;
        // If the stream has ended already, the response tells why.
        let _ended = requests.send_data(request.frame.clone(), !request.is_bidirectional);
        Ok(Self {
            requests: Arc::new(Mutex::new(requests)),
            response: Response::Awaited(response),
            deframer: Deframer::new(request.receive_bytes_max),
            window_bytes: connection.window_bytes(),
            in_flight: connection.activity.begin_rpc(),
            _slot: slot,
        })
    }

    /// Returns the sending half of a bidirectional RPC. Call it only once.
    pub(crate) fn request_stream(&self) -> RequestStream {
        RequestStream { stream: self.requests.clone(), turn: tokio::sync::Mutex::default() }
    }

    /// Waits for the response to begin. Fails if the server has rejected the RPC.
    pub(crate) async fn accepted(&mut self) -> Result<(), Failure> {
        if let Response::Awaited(response) = &mut self.response {
            self.response = match response.await.map(http::Response::into_parts) {
                Ok((head, body)) => status::of_headers(head.status, &head.headers)
                    .map_or(Response::Open(body), Response::Ended),
                Err(error) => Response::Ended(Err(self.failure(&error, false))),
            };
        }
        if let Response::Ended(Err(failure)) = &self.response { Err(failure.clone()) } else { Ok(()) }
    }

    /// The next message; `None` once the RPC has ended with status OK.
    pub(crate) async fn message(&mut self) -> Result<Option<Bytes>, Failure> {
        self.read(Deframer::message).await
    }

    /// The length of the next message, as soon as its prefix is there.
    pub(crate) async fn length(&mut self) -> Result<Option<usize>, Failure> {
        self.read(Deframer::length).await
    }

    /// The next piece of a message, and whether it is the last.
    pub(crate) async fn piece(&mut self) -> Result<Option<(Bytes, bool)>, Failure> {
        self.read(Deframer::piece).await
    }

    /// The one message of a unary response, once its status is there too.
    pub(crate) async fn only_message(&mut self) -> Result<Bytes, Failure> {
        let message = self.message().await?.ok_or_else(Self::no_message)?;
        self.end().await.map(|()| message)
    }

    /// Waits for the status after the last message.
    pub(crate) async fn end(&mut self) -> Result<(), Failure> {
        match self.length().await? {
            None => Ok(()),
            Some(_) => Err(Self::violation("the server sent more than one response")),
        }
    }

    pub(crate) fn no_message() -> Failure {
        Self::violation("the server sent no response")
    }

    fn violation(message: &str) -> Failure {
        Failure::responded(Error::Status { code: Code::Internal, message: message.to_owned() })
    }

    async fn read<T>(
        &mut self,
        take: fn(&mut Deframer) -> crate::Result<Option<T>>,
    ) -> Result<Option<T>, Failure> {
        self.accepted().await?;
        loop {
            if let Some(found) = take(&mut self.deframer).map_err(Failure::responded)? {
                return Ok(Some(found));
            }
            let body = match &mut self.response {
                Response::Open(body) => body,
                Response::Ended(outcome) => return outcome.clone().map(|()| None),
                Response::Awaited(_) => unreachable!("the response has begun"),
            };
            let trailers = match body.data().await {
                Some(Ok(chunk)) => {
                    // It fails only for a stream that has ended.
                    let _ended = body.flow_control().release_capacity(chunk.len());
                    self.deframer.push(chunk);
                    continue;
                }
                Some(Err(error)) => Err(error),
                None => body.trailers().await,
            };
            self.response = Response::Ended(self.outcome(trailers));
        }
    }

    fn outcome(&self, trailers: Result<Option<http::HeaderMap>, h2::Error>) -> Result<(), Failure> {
        status::of_trailers(&trailers.map_err(|error| self.failure(&error, true))?.unwrap_or_default())?;
        if !self.deframer.is_between_messages() {
            return Err(Failure::broken(Code::Internal, "the response ended within a message"));
        }
        Ok(())
    }

    fn failure(&self, error: &h2::Error, has_response: bool) -> Failure {
        if error.is_io() && self.in_flight.0.has_missed_ping.load(Ordering::Acquire) {
            return Failure::broken(Code::Unavailable, "keepalive ping failed to receive ACK within timeout");
        }
        status::of_http2(error, has_response)
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        // Otherwise `h2` resets a stream that has not ended when its last handle is dropped.
        if Arc::strong_count(&self.requests) > 1 {
            self.requests.lock().send_reset(Reason::CANCEL);
        }
    }
}

impl RequestStream {
    /// Queues a [framed](super::framed) message at once. If the RPC has ended, its [`Call`] tells why.
    pub(crate) fn push(&self, frame: Bytes) {
        let _ended = self.stream.lock().send_data(frame, false);
    }

    /// As [`RequestStream::push`], once the server's flow control has let the earlier messages through.
    pub(crate) async fn send(&self, frame: Bytes) {
        let _turn = self.turn.lock().await;
        poll_fn(|cx| {
            let mut stream = self.stream.lock();
            stream.reserve_capacity(1);
            while stream.capacity() == 0 && matches!(ready!(stream.poll_capacity(cx)), Some(Ok(_))) {}
            Poll::Ready(())
        })
        .await;
        self.push(frame);
    }
}

impl Drop for RequestStream {
    fn drop(&mut self) {
        let _ended = self.stream.lock().send_data(Bytes::new(), true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timeout_has_at_most_eight_digits_and_is_never_shortened() {
        let timeouts = [Duration::from_nanos(1001), Duration::from_secs(100), Duration::MAX];
        assert_eq!(timeouts.map(timeout_text), ["2u", "100000m", "99999999H"]);
    }
}
