//! A backup target with latency and limited bandwidth.

use super::threads::block_on;
use crate::backup::target::Objects;
use crate::cluster::SECOND_NS;
use crate::cluster::api::host::SimHost;
use archive::{SegmentName, Store, StoreResult, TimelineName};
use bytes::Bytes;
use service::Clock;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// What one name adds to a listing.
const LISTED_BYTES: u64 = 300;

/// The network between a site and the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Distance {
    /// The least time of a request.
    latency_ms: u64,
    megabits_per_second: u64,
}

impl Distance {
    pub const NEARBY: Self = Self { latency_ms: 10, megabits_per_second: 1000 };
    pub const REGIONAL: Self = Self { latency_ms: 80, megabits_per_second: 100 };
    pub const SLOW: Self = Self { latency_ms: 450, megabits_per_second: 20 };
}

pub struct Target {
    pub objects: Arc<Objects>,
    pub distance: Distance,
    /// Requests hang until then.
    pub hangs_until: AtomicU64,
}

/// The last Raft index of the segment with this name.
fn end_of(name: &str) -> Option<u64> {
    let timeline = TimelineName::parse(name.split('/').next()?)?;
    Some(SegmentName::parse(timeline, name, 0)?.to.link.index)
}

/// One process's client of the target. Its requests share the bandwidth.
#[derive(Clone)]
pub struct Bucket {
    target: Arc<Target>,
    busy_until: Arc<AtomicU64>,
    /// The highest Raft index of a segment that a listing has returned.
    listed: Arc<AtomicU64>,
}

impl Bucket {
    pub fn new(target: &Arc<Target>, listed: Arc<AtomicU64>) -> Self {
        Self { target: target.clone(), busy_until: Arc::default(), listed }
    }

    /// Sends a request. `serve` returns the response and its size. An upload takes effect when the request ends, and
    /// anything else halfway, so that the response is out of date when it arrives.
    fn request<T: Send + 'static>(
        &self,
        uploaded_bytes: Option<u64>,
        serve: impl FnOnce(&Objects) -> (T, u64) + Send + 'static,
    ) -> T {
        let bucket = self.clone();
        block_on(async move |host| {
            let least_ns = bucket.target.distance.latency_ms * 1_000_000;
            let latency_ns = least_ns + host.world.below(least_ns / 5);
            let hang_ns = bucket.target.hangs_until.load(Relaxed).saturating_sub(host.now().as_nanos());
            let outward_ns = if uploaded_bytes.is_some() { latency_ns } else { latency_ns / 2 };
            bucket.travel(&host, hang_ns + outward_ns, uploaded_bytes.unwrap_or(0)).await;
            let (response, bytes) = serve(&bucket.target.objects);
            bucket.travel(&host, latency_ns - outward_ns, bytes).await;
            response
        })
    }

    async fn travel(&self, host: &SimHost, delay_ns: u64, bytes: u64) {
        let transfer_ns = 8 * bytes * SECOND_NS / (self.target.distance.megabits_per_second * 1_000_000);
        let ends_at = self.busy_until.load(Relaxed).max(host.now().as_nanos()) + transfer_ns;
        self.busy_until.store(ends_at, Relaxed);
        host.sleep(Duration::from_nanos(ends_at - host.now().as_nanos() + delay_ns)).await;
    }
}

impl Store for Bucket {
    fn directories(&self) -> StoreResult<Vec<String>> {
        self.request(None, |objects| (objects.directories(), LISTED_BYTES))
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        let (directory, after) = (directory.to_owned(), after.to_owned());
        let names = self.request(None, move |objects| {
            let mut names = Vec::new();
            let result =
                objects.list(&directory, &after, &mut |name, size| names.push((name.to_owned(), size)));
            let bytes = LISTED_BYTES * names.len() as u64;
            (result.map(|()| names), bytes)
        })?;
        for (name, size) in names {
            self.listed.fetch_max(end_of(&name).unwrap_or(0), Relaxed);
            each(&name, size);
        }
        Ok(())
    }

    fn list_times(&self, _: &str, _: &str, _: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        unreachable!("no member restores by time")
    }

    fn create(
        &self,
        name: &str,
        size: u64,
        pieces: &mut dyn Iterator<Item = StoreResult<Bytes>>,
    ) -> StoreResult<()> {
        let (name, pieces) = (name.to_owned(), pieces.collect::<Vec<_>>());
        self.request(Some(size), move |objects| (objects.create(&name, size, &mut pieces.into_iter()), 0))
    }

    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        let name = name.to_owned();
        let (content, result) = self.request(None, move |objects| {
            let mut content = Vec::new();
            let result = objects.read(&name, &mut |piece| {
                content.extend_from_slice(piece);
                Ok(())
            });
            let bytes = content.len() as u64;
            ((content, result), bytes)
        });
        each(&content).and(result)
    }

    /// Concurrently, as the clients of real buckets do.
    fn read_many(&self, wanted: &[(String, u64)]) -> Vec<StoreResult<Bytes>> {
        if wanted.is_empty() {
            return Vec::new();
        }
        let (wanted, bytes) = (wanted.to_vec(), wanted.iter().map(|(_, size)| size).sum());
        self.request(None, move |objects| (objects.read_many(&wanted), bytes))
    }

    fn delete(&self, names: &[String]) -> StoreResult<()> {
        let names = names.to_vec();
        self.request(None, move |objects| (objects.delete(&names), 0))
    }
}
