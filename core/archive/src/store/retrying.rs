//! A store that waits out passing errors, for the commands that read an archive.

use crate::store::{Store, StoreError, StoreResult};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use stdx::Instant;

const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long an address that has never responded is tried. It is more likely wrong than down.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(10);

/// The clock of a [`Retrying`] store.
pub trait Waiter: Send + Sync {
    /// The monotonic clock.
    fn now(&self) -> Instant;
    /// Sleeps for `pause` after `error`, which has lasted for `waited` of at most `limit`.
    fn wait(&self, error: &StoreError, pause: Duration, waited: Duration, limit: Duration);
}

/// Repeats listings and reads that fail as unavailable or unreachable, each for up to a time without progress.
pub struct Retrying {
    store: Arc<dyn Store>,
    waiter: Arc<dyn Waiter>,
    limit: Duration,
    has_responded: AtomicBool,
}

impl Retrying {
    /// `limit` may be 0, for a single attempt.
    pub fn new(store: Arc<dyn Store>, waiter: Arc<dyn Waiter>, limit: Duration) -> Self {
        Self { store, waiter, limit, has_responded: AtomicBool::new(false) }
    }

    /// Passes on only the attempt that succeeds.
    fn repeat_listing(
        &self,
        list: impl Fn(&mut dyn FnMut(&str, u64)) -> StoreResult<()>,
        each: &mut dyn FnMut(&str, u64),
    ) -> StoreResult<()> {
        let mut listed = Vec::new();
        self.repeat(|| {
            listed.clear();
            (list(&mut |name, number| listed.push((name.to_owned(), number))), false)
        })?;
        listed.iter().for_each(|(name, number)| each(name, *number));
        Ok(())
    }

    /// `attempt` also returns whether it made progress.
    fn repeat<T>(&self, mut attempt: impl FnMut() -> (StoreResult<T>, bool)) -> StoreResult<T> {
        let (mut since, mut pause) = (self.waiter.now(), PAUSE_MIN);
        loop {
            let (result, has_progressed) = attempt();
            if has_progressed {
                (since, pause) = (self.waiter.now(), PAUSE_MIN);
            }
            let is_unreachable = matches!(result, Err(StoreError::Unreachable(_)));
            let is_known = self.has_responded.fetch_or(!is_unreachable, Ordering::Relaxed) || !is_unreachable;
            let limit = if is_known { self.limit } else { self.limit.min(FIRST_CONTACT_TIMEOUT) };
            let waited = self.waiter.now() - since;
            match result {
                Err(error) if error.is_transient() && waited < limit => {
                    self.waiter.wait(&error, pause.min(limit - waited), waited, limit);
                    pause = (2 * pause).min(PAUSE_MAX);
                }
                other => return other,
            }
        }
    }
}

impl Store for Retrying {
    fn directories(&self) -> StoreResult<Vec<String>> {
        self.repeat(|| (self.store.directories(), false))
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.repeat_listing(|each| self.store.list(directory, after, each), each)
    }

    fn list_times(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.repeat_listing(|each| self.store.list_times(directory, after, each), each)
    }

    fn create(
        &self,
        name: &str,
        size: u64,
        pieces: &mut dyn Iterator<Item = StoreResult<Bytes>>,
    ) -> StoreResult<()> {
        self.store.create(name, size, pieces)
    }

    /// Objects are immutable, so another attempt skips what `each` already has.
    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        let mut delivered = 0_u64;
        self.repeat(|| {
            let (before, mut offset) = (delivered, 0_u64);
            let result = self.store.read(name, &mut |piece| {
                let known = delivered.saturating_sub(offset).min(piece.len() as u64) as usize;
                offset += piece.len() as u64;
                delivered = delivered.max(offset);
                if known < piece.len() { each(&piece[known..]) } else { Ok(()) }
            });
            (result, delivered > before)
        })
    }

    fn read_many(&self, objects: &[(String, u64)]) -> Vec<StoreResult<Bytes>> {
        let mut results: Vec<_> =
            objects.iter().map(|_| Err(StoreError::Unavailable(String::new()))).collect();
        let is_pending = |result: &StoreResult<Bytes>| result.as_ref().is_err_and(StoreError::is_transient);
        // The results hold the error too.
        drop(self.repeat(|| {
            let pending: Vec<_> = (0..objects.len()).filter(|it| is_pending(&results[*it])).collect();
            let read =
                self.store.read_many(&pending.iter().map(|it| objects[*it].clone()).collect::<Vec<_>>());
            // As from a proxy that sends its own page with status 200.
            let checked =
                pending.iter().zip(read).map(|(position, result)| match (&objects[*position], result) {
                    ((name, size), Ok(object)) if object.len() as u64 != *size => {
                        Err(StoreError::Unavailable(format!(
                            "{} bytes arrived for the {size} of {name}",
                            object.len()
                        )))
                    }
                    (_, result) => result,
                });
            let read: Vec<_> = checked.collect();
            let has_progressed = read.iter().any(Result::is_ok);
            pending.into_iter().zip(read).for_each(|(position, result)| results[position] = result);
            (
                results.iter().find(|it| is_pending(it)).map_or(Ok(()), |it| it.clone().map(drop)),
                has_progressed,
            )
        }));
        results
    }

    fn delete(&self, names: &[String]) -> StoreResult<()> {
        self.repeat(|| (self.store.delete(names), false))
    }
}
