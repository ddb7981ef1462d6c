//! A `LeaseKeepAlive` stream that fails over to another member.

use crate::client::Client;
use crate::error::{Error, Result};
use crate::pool::RETRY_PAUSE;
use crate::stream::Exchange;
use proto::etcdserverpb as pb;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};
use types::ServerError;

const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
/// Silence after which another stream is opened. clientv3 repeats a renewal at this interval.
const REOPEN_DELAY: Duration = Duration::from_millis(500);
/// How many streams may wait for their first response. The delay before the next one doubles with each.
const OPENING_MAX: usize = 4;

type Stream = Exchange<pb::LeaseKeepAliveRequest, pb::LeaseKeepAliveResponse>;

/// Renews leases on request, each request with one response.
///
/// When its stream fails or falls silent, it opens another and repeats the requests that lack a response. A silent stream is
/// kept until another one responds, so a late response from a slow cluster still counts.
#[derive(Debug)]
pub struct Renewals {
    client: Client,
    /// The leases whose responses are due, with the time of the request. `stream` has been sent all of them.
    pending: VecDeque<(i64, Instant)>,
    stream: Option<Stream>,
    /// New streams, each with the first pending request.
    opening: JoinSet<Result<(Stream, pb::LeaseKeepAliveResponse)>>,
    newest: Option<AbortHandle>,
    /// When to open another stream, if requests are pending then.
    open_at: Instant,
}

impl Client {
    /// A stream of renewals for any number of leases. To keep one lease alive, [`Client::keep_alive`] is simpler.
    pub fn renewals(&self) -> Renewals {
        let (pending, stream, opening, newest) = Default::default();
        Renewals { client: self.clone(), pending, stream, opening, newest, open_at: Instant::now() }
    }
}

impl Renewals {
    /// Asks for a renewal of lease `id`. The caller bounds [`Renewals::pending`].
    pub fn request(&mut self, id: i64) {
        let now = Instant::now();
        if self.pending.is_empty() {
            self.open_at = if self.stream.is_some() { now + REOPEN_DELAY } else { now };
        }
        self.pending.push_back((id, now));
        if let Some(stream) = &self.stream {
            stream.push(&pb::LeaseKeepAliveRequest { id });
        }
    }

    /// How many requests lack a response.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns the next response and the time of its request. The lease lasts at least for its TTL from that time. Cancel-safe.
    ///
    /// # Errors
    /// Any error that a new stream would not fix, and `etcdserver: no leader` for a client [that requires
    /// one](Client::with_require_leader). The requests stay pending, and the next call tries again.
    pub async fn next(&mut self) -> Result<(pb::LeaseKeepAliveResponse, Instant)> {
        loop {
            let received = tokio::select! {
                biased;
                received = receive(&mut self.stream) => received,
                Some(opened) = self.opening.join_next() => match opened {
                    Ok(opened) => opened.map(|(stream, response)| self.adopt(stream, response)),
                    Err(_aborted) => continue,
                },
                () = sleep_until(self.open_at), if !self.pending.is_empty() => {
                    self.open();
                    continue;
                }
            };
            match received {
                Ok(response) => {
                    if let Some(asked_at) = self.settle(response.id) {
                        return Ok((response, asked_at));
                    }
                }
                Err(error) => self.note_failure(error)?,
            }
        }
    }

    fn open(&mut self) {
        self.stream.iter().for_each(Stream::distrust);
        if !self.opening.is_empty() {
            self.client.pool.give_up_on_suspects();
        }
        if self.opening.len() >= OPENING_MAX {
            // The older ones have the better chance in a slow cluster.
            self.newest.iter().for_each(AbortHandle::abort);
        }
        self.open_at = Instant::now() + REOPEN_DELAY * (1 << self.opening.len().min(OPENING_MAX - 1));
        let (client, request) = (self.client.clone(), pb::LeaseKeepAliveRequest { id: self.pending[0].0 });
        self.newest = Some(self.opening.spawn(async move {
            let (client, request) = (&client, &request);
            let first_renewal = |token| async move {
                let mut stream: Stream = client.exchange(KEEP_ALIVE, request, token).await?;
                stream.receive().await.map(|response| (stream, response))
            };
            client.with_token(None, first_renewal).await
        }));
    }

    /// Moves to `stream`, which has responded to the first pending request.
    fn adopt(&mut self, stream: Stream, response: pb::LeaseKeepAliveResponse) -> pb::LeaseKeepAliveResponse {
        self.pending.iter().skip(1).for_each(|&(id, _)| stream.push(&pb::LeaseKeepAliveRequest { id }));
        self.stream = Some(stream);
        response
    }

    /// Takes the oldest request for lease `id`; returns its time.
    fn settle(&mut self, id: i64) -> Option<Instant> {
        let position = self.pending.iter().position(|(pending, _)| *pending == id)?;
        // Abort the other streams: a late response on one could be matched to a newer request, and overstate the remaining TTL.
        self.opening = JoinSet::new();
        self.open_at = Instant::now() + REOPEN_DELAY;
        self.pending.remove(position).map(|(_, asked_at)| asked_at)
    }

    fn note_failure(&mut self, error: Error) -> Result<()> {
        self.open_at = self.open_at.min(Instant::now() + RETRY_PAUSE);
        let fails_fast = self.client.requires_leader == Some(true) && error.is(ServerError::NoLeader);
        if fails_fast || !self.client.may_reopen_after(&error) { Err(error) } else { Ok(()) }
    }
}

/// The next response on `stream`, which is dropped if it fails. Without a stream it waits for ever.
async fn receive(stream: &mut Option<Stream>) -> Result<pb::LeaseKeepAliveResponse> {
    let Some(open) = stream else { return std::future::pending().await };
    open.receive().await.inspect_err(|_| *stream = None)
}
