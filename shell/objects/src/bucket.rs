//! An archive in an S3 bucket. `object_store` builds, signs and parses requests; `transport` sends and retries them.

mod connection;
mod download;
mod failure;
mod issuer;
mod response;
mod runtime;
mod transport;
mod upload;

pub(crate) use failure::Failure;
pub(crate) use issuer::Issuer;
pub(crate) use transport::{Service, Transport};

use crate::location::{Bucket, is_relative_name};
use crate::object::{self, Pieces, Size};
use archive::{Store, StoreError, StoreResult};
use bytes::Bytes;
use download::Download;
use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ListResult, ObjectStoreExt};
use runtime::{Pending, Runtime};
use std::collections::VecDeque;

/// Requests in flight for one call of `read_many` or `delete`.
const CONCURRENCY: usize = 16;
/// For continuation tokens and upload IDs: `object_store` panics on an overlong URL.
const TOKEN_LEN_MAX: usize = 8 << 10;

pub(crate) struct BucketStore {
    client: AmazonS3,
    runtime: Runtime,
    bucket: Bucket,
    uploads: upload::State,
}

impl BucketStore {
    pub fn open(bucket: &Bucket, env: &[(String, String)]) -> Result<Self, String> {
        Ok(Self {
            client: crate::s3::client(bucket, crate::s3::Env(env))?,
            runtime: Runtime::start().map_err(|error| format!("cannot start the S3 client: {error}"))?,
            bucket: bucket.clone(),
            uploads: upload::State::default(),
        })
    }

    /// Starts a request for the object `name`.
    fn start<T, F>(&self, name: &str, request: impl FnOnce(AmazonS3, Path) -> F) -> Pending<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let key = Path::parse([&self.bucket.prefix, name].concat()).ok().filter(|_| is_relative_name(name));
        let request = key.map(|key| request(self.client.clone(), key));
        self.runtime.spawn(async { request.ok_or(Failure::from("not a valid object name"))?.await })
    }

    fn error(&self, action: &str, name: &str, failure: &Failure) -> StoreError {
        let Bucket { name: bucket, prefix, .. } = &self.bucket;
        failure.clone().into_error(&format!("cannot {action} s3://{bucket}/{prefix}{}", name.escape_debug()))
    }

    fn read_error(&self, name: &str, failure: &Failure) -> StoreError {
        if failure.is_missing_object() {
            StoreError::NotFound(name.to_owned())
        } else {
            self.error("read", name, failure)
        }
    }

    fn name_of<'a>(&self, key: &'a Path) -> Option<&'a str> {
        key.as_ref().strip_prefix(&self.bucket.prefix).filter(|name| is_relative_name(name))
    }

    fn pages(
        &self,
        prefix: &str,
        mut options: PaginatedListOptions,
        each: &mut dyn FnMut(ListResult),
    ) -> StoreResult<()> {
        loop {
            let (client, request, keys) =
                (self.client.clone(), options.clone(), [&self.bucket.prefix, prefix].concat());
            let page =
                self.runtime.spawn(async move { Ok(client.list_paginated(Some(&keys), request).await?) });
            let mut page = page.wait().map_err(|failure| self.error("list", prefix, &failure))?;
            // `object_store` removes the final slash of a folder marker. So a marker can seem to be out of order, and it
            // is listed again after itself.
            let last = match &page.result.objects[..] {
                _ if options.delimiter.is_some() => None,
                [.., before, last] if last.size == 0 && last.location < before.location => None,
                [only] if only.size == 0 => None,
                objects => objects.last().map(|last| last.location.to_string()),
            };
            page.result.objects.retain(|object| Some(object.location.as_ref()) != options.offset.as_deref());
            each(page.result);
            let Some(token) = page.page_token.filter(|token| !token.is_empty()) else { return Ok(()) };
            let advances = match &last {
                Some(key) => last > options.offset && key.len() <= TOKEN_LEN_MAX,
                None => options.page_token.as_ref() != Some(&token) && token.len() <= TOKEN_LEN_MAX,
            };
            if !advances {
                return Err(self.error("list", prefix, &Failure::Malformed));
            }
            // The last key is preferred: with a token from SeaweedFS 4.09, the listing silently ends early.
            (options.page_token, options.offset) = (last.is_none().then_some(token), last);
        }
    }
}

impl Store for BucketStore {
    fn directories(&self) -> StoreResult<Vec<String>> {
        let mut names = Vec::new();
        self.pages(
            "",
            PaginatedListOptions { delimiter: Some("/".into()), ..Default::default() },
            &mut |page| {
                names.extend(
                    page.common_prefixes.iter().filter_map(|key| self.name_of(key)).map(str::to_owned),
                );
            },
        )?;
        Ok(names)
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        let prefix = object::prefix_of(directory)?;
        // SeaweedFS skips a directory that start-after names, so start a little earlier, and only inside the prefix.
        let start = after.trim_end_matches('/').strip_suffix(|_| true).unwrap_or_default();
        let is_inside = start.len() > prefix.len() && start.starts_with(&prefix);
        let offset = is_inside.then(|| [&self.bucket.prefix, start].concat());
        self.pages(&prefix, PaginatedListOptions { offset, ..Default::default() }, &mut |page| {
            for object in &page.objects {
                if let Some(name) =
                    self.name_of(&object.location).filter(|name| *name > after && name.starts_with(&prefix))
                {
                    each(name, object.size);
                }
            }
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
            .map(|name| self.start(name, |client, key| async move { Ok(client.delete(&key).await?) }));
        concurrently(deletes).zip(names).try_for_each(|(result, name)| match result {
            Err(failure) if !failure.is_missing_object() => Err(self.error("delete", name, &failure)),
            _ => Ok(()),
        })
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
