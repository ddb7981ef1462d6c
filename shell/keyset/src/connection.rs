//! Blocking RPCs to a cluster, with retries.

use crate::Stream;
use crate::pages::{At, PAGE_BYTES_MAX};
use crate::rejection::{Rejection, explain};
use cli::{Failure, Progress, code, warn};
use client::{Client, Config, Error, ServerError};
use extapi::usage::text::escape;
use proto::etcdserverpb as pb;
use std::cell::RefCell;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// A cluster that has responded at least once.
pub struct Connection {
    client: Client,
    /// Accepts no response above [`PAGE_BYTES_MAX`].
    page_client: Client,
    /// Taken by `drop`.
    runtime: Option<Runtime>,
    retry_timeout: Duration,
    /// The cause of the last retry. It is not shown again.
    warned_of: RefCell<Option<Error>>,
}

impl Connection {
    /// Checks, without retries, that the cluster can be reached and accepts the credentials. Later RPCs are retried for
    /// `retry_timeout`. The check reads below `prefix`.
    ///
    /// # Errors
    /// The cause and its remedy, with [`code::BAD_CONNECTION`].
    pub fn open(config: Config, prefix: &[u8], retry_timeout: Duration) -> Result<Self, Failure> {
        let connect = |config| {
            let client = Client::new(config).map_err(Failure::arguments)?;
            client.on_connect_failure(|endpoint, cause| {
                Progress::erase();
                warn(format!("Warning: cannot connect to {endpoint}: {cause}"));
            });
            Ok::<_, Failure>(client)
        };
        let receive_bytes_max = config.receive_bytes_max.min(PAGE_BYTES_MAX);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let connection = Self {
            page_client: connect(Config { receive_bytes_max, ..config.clone() })?,
            client: connect(config)?,
            runtime: Some(runtime.map_err(|error| Failure::error(format!("cannot start: {error}")))?),
            retry_timeout,
            warned_of: RefCell::default(),
        };
        let probe =
            pb::RangeRequest { key: [prefix, b"\0"].concat().into(), count_only: true, ..Default::default() };
        match connection.block_on(connection.page_client.range(probe)) {
            // The user may still have permission for the keys that matter.
            Err(error)
                if !error.is(ServerError::PermissionDenied)
                    && Rejection::of(&error) != Rejection::Throttled =>
            {
                Err(Failure { code: code::BAD_CONNECTION, message: explain(&error) })
            }
            _ => Ok(connection),
        }
    }

    /// The keys under `prefix`.
    ///
    /// # Errors
    /// The first page cannot be read.
    pub fn keys(&self, prefix: &[u8], at: At) -> Result<Stream<'_>, Failure> {
        let mut has_begun = false;
        Stream::paged(prefix, at, move |request| {
            let (client, revision) = (self.reader_of(request.limit as usize), request.revision);
            let error = match self.send(Rejection::Transient, async || client.range(request.clone()).await) {
                Ok(response) => {
                    has_begun = true;
                    return Ok(Some(response));
                }
                Err(error) => error,
            };
            Err(Failure::error(match error.server_error() {
                _ if Rejection::of(&error) == Rejection::TooLarge && request.limit > 1 => return Ok(None),
                Some(ServerError::Compacted) if has_begun => format!(
                    "revision {revision} was compacted while it was being read; rerun the command, or keep more history \
                     with the cluster's --auto-compaction-retention"
                ),
                Some(ServerError::Compacted) => {
                    format!("revision {revision} has been compacted; choose a later one")
                }
                Some(ServerError::FutureRevision) => {
                    format!("the cluster has not reached revision {revision}; choose an earlier one")
                }
                Some(ServerError::PermissionDenied) => {
                    format!("{error}; the user needs read permission on the whole prefix")
                }
                _ => explain(&error),
            }))
        })
    }

    /// Performs a transaction that only reads, one key in each operation.
    pub(crate) fn look_up(&self, request: &pb::TxnRequest) -> Result<pb::TxnResponse, Error> {
        let client = self.reader_of(request.success.len());
        self.send(Rejection::Transient, async || client.txn(request.clone()).await)
    }

    /// Performs a transaction that writes. It is not repeated if it may have been applied.
    pub(crate) fn commit(&self, request: &pb::TxnRequest) -> Result<pb::TxnResponse, Error> {
        self.send(Rejection::Throttled, async || self.page_client.txn(request.clone()).await)
    }

    pub(crate) fn is_lease_alive(&self, id: i64) -> Result<bool, Error> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let response =
            self.send(Rejection::Transient, async || self.page_client.lease_time_to_live(request).await)?;
        Ok(response.ttl >= 0)
    }

    /// Pauses before a retry. Returns false instead if the timeout has passed since `failing_since`.
    pub(crate) fn pause(&self, error: &Error, failing_since: Instant) -> bool {
        let failing_for = failing_since.elapsed();
        if failing_for >= self.retry_timeout {
            return false;
        }
        if self.warned_of.replace(Some(error.clone())).as_ref() != Some(error) {
            Progress::erase();
            warn(format!("Warning: {}; retrying", escape(error.to_string().as_bytes())));
        }
        // In the runtime, so that the clients reconnect meanwhile.
        self.block_on(async {
            tokio::time::sleep(failing_for.clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)).await
        });
        true
    }

    /// Retries `rpc` while it is throttled, or fails as `retried`.
    fn send<T>(&self, retried: Rejection, rpc: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
        let mut failing_since = None;
        loop {
            match self.block_on(rpc()) {
                Err(error)
                    if [retried, Rejection::Throttled].contains(&Rejection::of(&error))
                        && self.pause(&error, *failing_since.get_or_insert_with(Instant::now)) => {}
                result => return result,
            }
        }
    }

    /// The client for a read of so many `keys`. One key is read whatever its size.
    fn reader_of(&self, keys: usize) -> &Client {
        if keys == 1 { &self.client } else { &self.page_client }
    }

    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.as_ref().expect("only drop takes the runtime").block_on(future)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // A DNS lookup may still be waiting.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(1);
