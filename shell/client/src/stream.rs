//! Calls whose sides send one message after another.

use crate::client::{BoxFuture, Client, decoded, encoded, request, require_leader};
use crate::connections::{Connection, Connections, Slot};
use crate::credentials::Token;
use crate::error::{Error, Result};
use crate::forward::Raw;
use http::uri::PathAndQuery;
use prost::Message;
use std::marker::PhantomData;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic_prost::ProstCodec;

/// How many requests may wait for the transport.
const REQUESTS_WAITING_MAX: usize = 4;

/// A call in which the client goes on asking.
#[derive(Debug)]
pub struct Exchange<Q, R> {
    requests: mpsc::Sender<Raw>,
    answers: Answers<R>,
    of: PhantomData<fn(Q)>,
}

/// The sending half of an [`Exchange`]. Dropping it tells the server that no more requests follow.
#[derive(Debug)]
pub struct Sender<Q> {
    requests: mpsc::Sender<Raw>,
    of: PhantomData<fn(Q)>,
}

/// What a server sends in one call. Dropping it ends the call.
#[derive(Debug)]
pub struct Answers<R> {
    opened: Opened,
    of: PhantomData<fn() -> R>,
}

#[derive(Debug)]
struct Opened {
    messages: Streaming<Raw>,
    connection: Connection,
    connections: Arc<Connections>,
    _slot: Slot,
}

impl Client {
    /// Begins an exchange with its first request. A member that has no leader refuses it, or ends it later.
    ///
    /// Waits for the first sign of the server, and for a connection as long as it takes.
    pub(crate) async fn exchange<Q, R>(
        &self,
        path: &'static str,
        first: Q,
        token: &Token,
    ) -> Result<Exchange<Q, R>>
    where
        Q: Message,
    {
        let (requests, receiver) = mpsc::channel(REQUESTS_WAITING_MAX);
        // A server may say nothing before it has something to answer.
        requests.try_send(encoded(&first)).expect("a new channel has room");
        let opened = self.open(path, Box::new(ReceiverStream::new(receiver)), token, true).await?;
        Ok(Exchange { requests, answers: Answers { opened, of: PhantomData }, of: PhantomData })
    }

    /// Asks once for many messages.
    pub(crate) async fn download<Q, R>(&self, path: &'static str, message: Q) -> Result<Answers<R>>
    where
        Q: Message,
    {
        let message = encoded(&message);
        let opened = self.with_token(None, |token| {
            let message = tokio_stream::once(message.clone());
            // What a member has can be saved without a leader, above all when there will never be one again.
            async move { self.open(path, Box::new(message), &token, false).await }
        });
        Ok(Answers { opened: opened.await?, of: PhantomData })
    }

    /// The same for all messages, and behind a pointer: see [`Client::call_encoded`]. With `needs_leader` the call ends when its
    /// member sees no leader.
    fn open<'a>(
        &'a self,
        path: &'static str,
        messages: Box<dyn Stream<Item = Raw> + Send + Unpin>,
        token: &'a Token,
        needs_leader: bool,
    ) -> BoxFuture<'a, Result<Opened>> {
        Box::pin(async move {
            let (connection, slot) = self.connections.get_with_slot().await;
            let mut request = request(messages, token);
            if self.requires_leader.unwrap_or(needs_leader) {
                require_leader(&mut request);
            }
            let opened = match self.ready(&connection).await {
                Ok(mut grpc) => grpc
                    .streaming(request, PathAndQuery::from_static(path), ProstCodec::<Raw, Raw>::default())
                    .await
                    .map_err(Error::from),
                Err(error) => Err(error),
            };
            match opened {
                Ok(response) => {
                    let connections = Arc::clone(&self.connections);
                    Ok(Opened { messages: response.into_inner(), connection, connections, _slot: slot })
                }
                Err(error) => {
                    if error.is_unavailable() {
                        self.connections.give_up(&connection);
                    }
                    Err(error)
                }
            }
        })
    }
}

impl<Q: Message, R: Message + Default> Exchange<Q, R> {
    /// Sends one more request; if the call has ended, [`Exchange::receive`] tells why.
    pub async fn send(&self, message: Q) {
        let _ = self.requests.send(encoded(&message)).await;
    }

    /// Separates the directions, so that waiting to send does not stop receiving.
    pub fn split(self) -> (Sender<Q>, Answers<R>) {
        (Sender { requests: self.requests, of: PhantomData }, self.answers)
    }

    /// Sends no more; what is still answered comes out of what is returned.
    pub fn finish(self) -> Answers<R> {
        self.answers
    }

    /// The next message. May be dropped while it waits: nothing is lost then.
    ///
    /// # Errors
    /// Why the call has ended, an end in order included.
    pub async fn receive(&mut self) -> Result<R> {
        match self.answers.receive().await? {
            Some(message) => Ok(message),
            None => Err(Error::unavailable("the server closed the stream")),
        }
    }
}

impl<Q: Message> Sender<Q> {
    /// Sends one more request; if the RPC has ended, [`Answers::receive`] tells why.
    pub async fn send(&self, message: Q) {
        let _ = self.requests.send(encoded(&message)).await;
    }
}

impl<R: Message + Default> Answers<R> {
    /// The next message; `None` behind the last. May be dropped while it waits.
    ///
    /// # Errors
    /// Why the call has ended early.
    pub async fn receive(&mut self) -> Result<Option<R>> {
        let Some(message) = self.opened.receive().await? else { return Ok(None) };
        decoded(vec![message]).map(Some)
    }
}

impl Opened {
    async fn receive(&mut self) -> Result<Option<Raw>> {
        match self.messages.message().await {
            Ok(message) => Ok(message),
            Err(status) => {
                let error = Error::from(status);
                if error.is_unavailable() {
                    self.connections.give_up(&self.connection);
                }
                Err(error)
            }
        }
    }
}
