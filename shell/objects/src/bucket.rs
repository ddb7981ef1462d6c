//! An archive in a bucket. `object_store` builds, signs and parses requests; `transport` sends and retries them.

mod client;
mod connection;
mod download;
mod failure;
mod foreign_keys;
mod issuer;
mod listing;
pub(crate) mod response;
mod runtime;
mod settings;
mod stall;
mod timeout;
mod transport;
mod upload;

pub(crate) use client::{Api, Client};
pub(crate) use failure::Failure;
pub(crate) use issuer::{Credential, Issuer};
pub(crate) use settings::{Env, Settings, no_retries, read_credentials};
use std::time::Duration;
pub(crate) use timeout::Timeout;
pub(crate) use transport::Transport;

use crate::location::{Bucket, is_relative_name};
use crate::object::{Pieces, Size};
use bytes::Bytes;
use download::Download;
use object_store::path::Path;
use runtime::{Pending, Runtime};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use vfs::archive_store::{Store, StoreError, StoreResult};

/// Requests in flight for one call of `read_many` or `delete`.
const CONCURRENCY: usize = 16;
/// For continuation tokens and upload IDs: `object_store` panics on an overlong URL.
const TOKEN_LEN_MAX: usize = 8 << 10;

pub(crate) struct BucketStore {
    client: Arc<dyn Client>,
    runtime: Runtime,
    bucket: Bucket,
    uploads: upload::State,
    /// Whether the server was seen to list from the beginning although it was given a start.
    ignores_start: AtomicBool,
    timeout: Timeout,
    /// Held by a request that checks whether the server still responds.
    probe: Arc<tokio::sync::Mutex<()>>,
}

impl BucketStore {
    pub fn new(bucket: &Bucket, client: Arc<dyn Client>, timeout: Timeout) -> Result<Self, String> {
        Ok(Self {
            client,
            runtime: Runtime::start().map_err(|error| format!("cannot start the storage client: {error}"))?,
            bucket: bucket.clone(),
            uploads: upload::State::default(),
            ignores_start: AtomicBool::new(false),
            timeout,
            probe: Arc::default(),
        })
    }

    /// Starts a request for the object `name`.
    fn start<T, F>(&self, name: &str, request: impl FnOnce(Arc<dyn Client>, Path) -> F) -> Pending<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let key = Path::parse([&self.bucket.prefix, name].concat()).ok().filter(|_| is_relative_name(name));
        let request = key.map(|key| request(self.client.clone(), key));
        self.runtime.spawn(async { request.ok_or(Failure::from("not a valid object name"))?.await })
    }

    fn error(&self, action: &str, name: &str, failure: &Failure) -> StoreError {
        let Bucket { cloud, name: bucket, prefix, .. } = &self.bucket;
        failure.clone().into_error(&format!(
            "cannot {action} {}://{bucket}/{prefix}{}",
            cloud.scheme(),
            name.escape_debug()
        ))
    }

    fn read_error(&self, name: &str, failure: &Failure) -> StoreError {
        if failure.is_missing_object() {
            StoreError::NotFound(name.to_owned())
        } else {
            self.error("read", name, failure)
        }
    }
}

impl Store for BucketStore {
    fn directories(&self) -> StoreResult<Vec<String>> {
        self.list_level("", &mut |_, _| {})
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.list_objects(directory, after, &mut |name, object| each(name, object.size))
    }

    fn list_times(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.list_objects(directory, after, &mut |name, object| {
            each(name, object.last_modified.timestamp_micros().try_into().unwrap_or(0));
        })
    }

    fn create(&self, name: &str, size: u64, pieces: Pieces<'_>) -> StoreResult<()> {
        self.upload(name, Size::Exact(size), pieces)
    }

    fn create_at_most(&self, name: &str, size_max: u64, pieces: Pieces<'_>) -> StoreResult<()> {
        self.upload(name, Size::AtMost(size_max), pieces)
    }

    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        let failed = |failure| self.read_error(name, &failure);
        let mut download = self.start(name, Download::start).wait().map_err(failed)?;
        loop {
            let next =
                self.runtime.spawn(async move { Ok(download.next().await?.map(|piece| (piece, download))) });
            let Some((piece, rest)) = next.wait().map_err(failed)? else { return Ok(()) };
            each(&piece)?;
            download = rest;
        }
    }

    fn read_many(&self, objects: &[(String, u64)]) -> Vec<StoreResult<Bytes>> {
        let mut reads = concurrently(objects.iter().map(|&(ref name, size)| {
            self.start(
                name,
                |client, key| async move { Download::start(client, key).await?.whole(size).await },
            )
        }));
        // After an outage, the remaining objects fail without each waiting for its own timeout.
        let mut outage = None;
        let results = objects.iter().map_while(|(name, _)| {
            let result = outage.clone().or_else(|| reads.next())?;
            if matches!(
                result,
                Err(Failure::Timeout(_)
                    | Failure::Unreachable(_)
                    | Failure::Network(_)
                    | Failure::Credentials { .. })
            ) {
                outage = Some(result.clone());
            }
            Some(result.map_err(|failure| self.read_error(name, &failure)))
        });
        results.collect()
    }

    fn delete(&self, names: &[String]) -> StoreResult<()> {
        let deletes = names
            .iter()
            .map(|name| self.start(name, |client, key| async move { client.delete_object(&key).await }));
        concurrently(deletes).zip(names).try_for_each(|(result, name)| match result {
            Err(failure) if !failure.is_missing_object() => Err(self.error("delete", name, &failure)),
            _ => Ok(()),
        })
    }

    fn is_stalled(&self, waited: Duration) -> bool {
        self.has_stalled(waited)
    }
}

/// The results of `requests` in order, with up to [`CONCURRENCY`] started ahead.
fn concurrently<T: 'static>(
    mut requests: impl Iterator<Item = Pending<T>>,
) -> impl Iterator<Item = Result<T, Failure>> {
    let mut in_flight = VecDeque::new();
    std::iter::from_fn(move || {
        in_flight.extend(requests.by_ref().take(CONCURRENCY - in_flight.len()));
        in_flight.pop_front().map(Pending::wait)
    })
}
