//! Streaming RPCs.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::method::{Shape, once, repeatable};
use crate::pool::Health;
use crate::retry;
use crate::rpc::{BoxFuture, decoded};
use crate::transport::{Call, Failure, RequestStream, framed};
use http::HeaderValue;
use prost::Message;
use std::marker::PhantomData;
use std::sync::Arc;

/// A bidirectional streaming RPC with requests `Q` and responses `R`.
#[derive(Debug)]
pub struct Exchange<Q, R> {
    sender: Sender<Q>,
    answers: Answers<R>,
}

/// The sending half of an [`Exchange`]. Dropping it tells the server that no more requests follow.
#[derive(Debug)]
pub struct Sender<Q> {
    requests: RequestStream,
    of: PhantomData<fn(Q)>,
}

// A message is queued whole or not at all.
impl<Q> std::panic::UnwindSafe for Sender<Q> {}
impl<Q> std::panic::RefUnwindSafe for Sender<Q> {}

/// The responses of a streaming RPC. Dropping it ends the RPC.
#[derive(Debug)]
pub struct Answers<R> {
    opened: Opened,
    of: PhantomData<fn() -> R>,
}

#[derive(Debug)]
struct Opened {
    call: Call,
    health: Arc<Health>,
}

impl Client {
    /// Begins an exchange with its first request, which a server may wait for before it sends anything. A member that has no
    /// leader rejects it, or ends it later.
    ///
    /// Waits without limit for a connection and for the response to begin.
    pub(crate) async fn exchange<Q: Message, R>(
        &self,
        path: &'static str,
        first: &Q,
        token: Option<HeaderValue>,
    ) -> Result<Exchange<Q, R>> {
        // Callers reopen a stream themselves, because they know where to resume.
        let opened = self.reach(once(path).shaped(Shape::Exchange), framed(first), token, None, open).await?;
        let sender = Sender { requests: opened.call.request_stream(), of: PhantomData };
        Ok(Exchange { sender, answers: Answers { opened, of: PhantomData } })
    }

    /// Starts a server-streaming RPC. By default it needs no leader, so that a snapshot can be saved after quorum is lost.
    pub(crate) async fn download<Q: Message, R>(&self, path: &'static str, message: Q) -> Result<Answers<R>> {
        let (method, frame) = (repeatable(path).shaped(Shape::Download), framed(&message));
        let opened =
            self.with_token(None, |token| self.reach(method, frame.clone(), token, None, open)).await?;
        Ok(Answers { opened, of: PhantomData })
    }

    /// Whether a watch or keep-alive stream that has ended with `error` is worth reopening.
    pub fn may_reopen_after(&self, error: &Error) -> bool {
        retry::is_transient(error, self.pool.len())
    }
}

fn open(mut call: Call, health: Arc<Health>) -> BoxFuture<'static, std::result::Result<Opened, Failure>> {
    Box::pin(async move { call.accepted().await.map(|()| Opened { call, health }) })
}

impl<Q: Message, R: Message + Default> Exchange<Q, R> {
    /// Sends one more request; if the RPC has ended, [`Exchange::receive`] tells why.
    pub async fn send(&self, message: Q) {
        self.sender.send(message).await;
    }

    /// As [`Exchange::send`], without waiting for flow control. The caller bounds what it has queued.
    pub(crate) fn push(&self, message: &Q) {
        self.sender.requests.push(framed(message));
    }

    /// Makes new RPCs prefer other endpoints, because this one has not responded in time.
    pub(crate) fn distrust(&self) {
        self.answers.opened.health.fail();
    }

    /// Separates the directions, so that waiting to send does not stop receiving.
    pub fn split(self) -> (Sender<Q>, Answers<R>) {
        (self.sender, self.answers)
    }

    /// Sends no more, and returns the remaining responses.
    pub fn finish(self) -> Answers<R> {
        self.answers
    }

    /// Returns the next response. Cancel-safe: dropping the future loses no message.
    ///
    /// # Errors
    /// The status that ended the RPC, or `Unavailable` if the server ended it with status OK.
    pub async fn receive(&mut self) -> Result<R> {
        self.answers.receive().await?.ok_or_else(|| Error::unavailable("the server closed the stream"))
    }
}

impl<Q: Message> Sender<Q> {
    /// Sends one more request; if the RPC has ended, [`Answers::receive`] tells why.
    pub async fn send(&self, message: Q) {
        self.requests.send(framed(&message)).await;
    }
}

impl<R: Message + Default> Answers<R> {
    /// Returns the next response, or `None` after the last. Cancel-safe.
    ///
    /// # Errors
    /// The error status that ended the RPC, or `Internal` for a response that cannot be decoded.
    pub async fn receive(&mut self) -> Result<Option<R>> {
        match self.opened.call.message().await {
            Ok(message) => message.map(decoded).transpose(),
            Err(failure) => {
                if retry::shows_trouble(&failure) {
                    self.opened.health.fail();
                }
                Err(failure.error)
            }
        }
    }
}
