//! One RPC through all its attempts: the deadline, the token, the choice of endpoint and the retries.

use crate::client::Client;
use crate::diagnosis::LastFailure;
use crate::error::{Error, Result};
use crate::method::{Method, Shape};
use crate::pool::{Health, Pick, RETRY_PAUSE};
use crate::retry::{self, Attempt, Leader, Next};
use crate::transport::{Call, Failure, Request, framed};
use bytes::Bytes;
use http::HeaderValue;
use prost::Message;
use std::pin::Pin;
use std::sync::Arc;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::Code;

/// A future behind a pointer, so that its code is compiled once and not in every program that awaits it.
pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Reads the response, or the start of a stream. A failure within this function can be retried; a later one cannot.
pub(crate) type Read<T> = fn(Call, Arc<Health>) -> BoxFuture<'static, std::result::Result<T, Failure>>;

impl Client {
    /// Makes a unary RPC.
    pub(crate) async fn call<Q: Message, R: Message + Default>(
        &self,
        method: Method,
        request: Q,
    ) -> Result<R> {
        decoded(self.call_encoded(method, framed(&request)).await?)
    }

    fn call_encoded(&self, method: Method, frame: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(self.call_with(method, frame, read_unary))
    }

    /// Makes an RPC within [`crate::Config::call_timeout`], logging in as needed.
    pub(crate) async fn call_with<T>(&self, method: Method, frame: Bytes, read: Read<T>) -> Result<T> {
        let deadline = self.config.call_timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let attempts =
            self.with_token(deadline, |token| self.reach(method, frame.clone(), token, deadline, read));
        match deadline {
            Some(deadline) => timeout_at(deadline, attempts).await.unwrap_or(Err(Error::DeadlineExceeded)),
            None => attempts.await,
        }
    }

    /// Makes attempts until one succeeds or [`retry::decide`] gives up. The server learns of `deadline`; the caller enforces it.
    pub(crate) async fn reach<T>(
        &self,
        method: Method,
        frame: Bytes,
        token: Option<HeaderValue>,
        deadline: Option<Instant>,
        read: Read<T>,
    ) -> Result<T> {
        let mut request = self.request(method, frame, token)?;
        let mut tried = Vec::new();
        let mut last = LastFailure { diagnosis: self.pool.diagnosis(), failure: None };
        for number in 1.. {
            let pick = self.pool.pick(method.shape != Shape::Short, &tried).await;
            let (endpoint, health) = (pick.endpoint.clone(), pick.health.clone());
            let is_first_there = !tried.contains(&endpoint);
            let leader = self.leader_requirement(method, is_first_there);
            request.requires_leader = leader != Leader::NotRequired;
            request.timeout = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
            let outcome = attempt(pick, method, &request, read).await;
            last.failure = None;
            let failure = match outcome {
                Ok(response) => return Ok(response),
                Err(failure) => failure,
            };
            if retry::shows_trouble(&failure) {
                health.fail();
                tried.extend(is_first_there.then(|| endpoint.clone()));
            }
            if is_timeout(&failure.error, deadline) {
                return Err(Error::DeadlineExceeded);
            }
            let (endpoints, has_untried) = (self.pool.len(), self.pool.has_untried(&tried));
            let (is_repeatable, tried) = (method.is_repeatable, tried.len());
            match retry::decide(Attempt {
                failure: &failure,
                number,
                is_repeatable,
                leader,
                endpoints,
                tried,
                has_untried,
            }) {
                Next::Fail => return Err(failure.error),
                Next::Retry => {}
                Next::RetryAfterPause => {
                    // An `etcdserver:` error is not reported as a connection failure.
                    let error = failure.error;
                    last.failure = (!error.is_from_member()).then(|| (endpoint, error.to_string()));
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
        unreachable!("the attempts are bounded")
    }

    fn request(&self, method: Method, frame: Bytes, token: Option<HeaderValue>) -> Result<Request> {
        let request = Request::new(method.path, frame, self.config.receive_bytes_max);
        let (size, limit) = (request.message_len(), self.config.send_bytes_max);
        let is_bidirectional = method.shape == Shape::Exchange;
        if size > limit && !is_bidirectional {
            let message = format!("trying to send message larger than max ({size} vs. {limit})");
            return Err(Error::Status { code: Code::ResourceExhausted, message });
        }
        Ok(Request { token, is_bidirectional, ..request })
    }

    fn leader_requirement(&self, method: Method, is_first_there: bool) -> Leader {
        // A watch or keep-alive at a member that is cut off would otherwise just fall silent.
        if self.requires_leader.unwrap_or(method.shape == Shape::Exchange) {
            Leader::ByCaller
        } else if method.needs_leader && is_first_there && self.pool.len() > 1 {
            Leader::ToChooseEndpoint
        } else {
            Leader::NotRequired
        }
    }
}

async fn attempt<T>(
    pick: Pick,
    method: Method,
    request: &Request,
    read: Read<T>,
) -> std::result::Result<T, Failure> {
    let Pick { connection, slot, health, .. } = pick;
    let mut call = Call::start(connection, slot, request)?;
    // Blocking RPCs and streams such as Observe may be silent for long, so their delay says nothing about the member's health.
    if matches!(method.shape, Shape::Short | Shape::Paced | Shape::Exchange) {
        health.observe(call.accepted(), request.timeout).await?;
    }
    read(call, health).await
}

/// Caller, proxy and server watch the same deadline. The error is the same whichever of them sees it pass first.
fn is_timeout(error: &Error, deadline: Option<Instant>) -> bool {
    let Some(deadline) = deadline else { return false };
    match error {
        Error::Status { code: Code::DeadlineExceeded, .. } => true,
        Error::Status { code: Code::Cancelled, .. } => Instant::now() >= deadline,
        _ => false,
    }
}

pub(crate) fn read_unary(
    mut call: Call,
    _: Arc<Health>,
) -> BoxFuture<'static, std::result::Result<Bytes, Failure>> {
    Box::pin(async move { call.only_message().await })
}

pub(crate) fn decoded<R: Message + Default>(message: Bytes) -> Result<R> {
    R::decode(message).map_err(|error| malformed(&error))
}

pub(crate) fn malformed(error: &prost::DecodeError) -> Error {
    Error::Status { code: Code::Internal, message: error.to_string() }
}
