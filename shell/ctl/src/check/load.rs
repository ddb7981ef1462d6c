//! Many clients that write keys.

use crate::interrupt::Interrupt;
use crate::session::Session;
use cli::{Failure, Progress};
use client::Client;
use proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use stdx::prng::Prng;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

/// What is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    /// Clients, each with a connection and one request at a time.
    pub clients: usize,
    /// Requests in all; nothing is begun any more after `time_max`.
    pub puts: u64,
    /// Requests are begun no faster than this.
    pub puts_per_second: u64,
    pub time_max: Duration,
    /// Of the random part of a key.
    pub key_bytes: usize,
    pub value_bytes: usize,
}

/// No limit for [`Load::puts_per_second`].
pub(super) const AS_FAST_AS_POSSIBLE: u64 = 1_000_000_000;
/// No limit for [`Load::time_max`]: a year.
pub(super) const AS_LONG_AS_IT_TAKES: Duration = Duration::from_secs(365 * 24 * 3600);

/// What came of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcome {
    /// Requests that succeeded.
    pub puts: u64,
    /// How often each error came.
    pub errors: BTreeMap<String, u64>,
    /// From the first request to the last answer.
    pub elapsed: Duration,
    /// Of the slowest request that succeeded.
    pub slowest_seconds: f64,
    pub sum_seconds: f64,
    pub sum_squares: f64,
}

impl Outcome {
    pub(super) fn puts_per_second(&self) -> f64 {
        self.puts as f64 / self.elapsed.as_secs_f64().max(f64::EPSILON)
    }

    /// The standard deviation of the times that requests took.
    pub(super) fn deviation_seconds(&self) -> f64 {
        if self.puts == 0 {
            return 0.0;
        }
        let mean = self.sum_seconds / self.puts as f64;
        (self.sum_squares / self.puts as f64 - mean * mean).max(0.0).sqrt()
    }

    fn add(&mut self, answer: Result<pb::PutResponse, client::Error>, took: Duration) {
        match answer {
            Ok(_) => {
                let seconds = took.as_secs_f64();
                self.puts += 1;
                self.slowest_seconds = self.slowest_seconds.max(seconds);
                self.sum_seconds += seconds;
                self.sum_squares += seconds * seconds;
            }
            Err(error) => *self.errors.entry(error.to_string()).or_default() += 1,
        }
    }

    fn merge(&mut self, other: Self) {
        self.puts += other.puts;
        self.slowest_seconds = self.slowest_seconds.max(other.slowest_seconds);
        self.sum_seconds += other.sum_seconds;
        self.sum_squares += other.sum_squares;
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
    }
}

/// Writes keys below `prefix` until all is done, the time is up, or a signal wants an end. Must be called in a runtime.
pub(super) async fn run(session: &Session, prefix: &str, load: Load) -> Result<Outcome, Failure> {
    let next = Arc::new(AtomicU64::new(0));
    let start = Instant::now();
    let seed = os::entropy::next_u64().map_err(Failure::error)?;
    let mut workers = JoinSet::new();
    for number in 0..load.clients {
        let rng = Prng::new(seed.wrapping_add(number as u64));
        let worker = Worker { client: session.new_client()?, next: next.clone(), start, rng };
        workers.spawn(worker.run(prefix.to_owned(), load));
    }
    let watching = next.clone();
    let progress = tokio::spawn(async move {
        let mut progress = Progress::new("writing");
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let (begun, elapsed) = (watching.load(Ordering::Relaxed), start.elapsed());
            let by_time = elapsed.as_millis() as u64 * load.puts / load.time_max.as_millis().max(1) as u64;
            progress.show(begun.max(by_time), load.puts);
        }
    });
    let mut outcome = Outcome::default();
    let mut interrupt = Interrupt::new()?;
    loop {
        tokio::select! {
            done = workers.join_next() => match done {
                Some(done) => outcome.merge(done.map_err(Failure::error)?),
                None => break,
            },
            // Nothing more is begun; the caller deletes what was written.
            () = interrupt.wait() => next.store(load.puts, Ordering::Relaxed),
        }
    }
    progress.abort();
    // The line is erased when the task has ended.
    let _ = progress.await;
    outcome.elapsed = start.elapsed();
    Ok(outcome)
}

struct Worker {
    client: Client,
    /// The number of the next request of any client.
    next: Arc<AtomicU64>,
    start: Instant,
    rng: Prng,
}

impl Worker {
    async fn run(mut self, prefix: String, load: Load) -> Outcome {
        let mut outcome = Outcome::default();
        let value = bytes::Bytes::from(vec![b'v'; load.value_bytes]);
        loop {
            let number = self.next.fetch_add(1, Ordering::Relaxed);
            let since_start = Duration::from_secs_f64(number as f64 / load.puts_per_second as f64);
            if number >= load.puts || since_start.max(self.start.elapsed()) >= load.time_max {
                return outcome;
            }
            sleep_until(self.start + since_start).await;
            let key = self.key(&prefix, load.key_bytes);
            let request = pb::PutRequest { key, value: value.clone(), ..Default::default() };
            let began = Instant::now();
            let answer = self.client.put(request).await;
            outcome.add(answer, began.elapsed());
        }
    }

    fn key(&mut self, prefix: &str, len: usize) -> bytes::Bytes {
        let mut key = prefix.as_bytes().to_vec();
        while key.len() < prefix.len() + len {
            key.extend(format!("{:016x}", self.rng.next_u64()).bytes());
        }
        key.truncate(prefix.len() + len);
        key.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_of_several_clients_are_one() {
        let mut outcome = Outcome { elapsed: Duration::from_secs(2), ..Default::default() };
        for millis in [[100, 300], [200, 400]] {
            let mut part = Outcome::default();
            for millis in millis {
                part.add(Ok(Default::default()), Duration::from_millis(millis));
            }
            part.add(Err(client::Error::DeadlineExceeded), Duration::ZERO);
            outcome.merge(part);
        }
        assert_eq!((outcome.puts, outcome.puts_per_second(), outcome.slowest_seconds), (4, 2.0, 0.4));
        assert!((outcome.deviation_seconds() - 0.0125f64.sqrt()).abs() < 1e-9);
        assert_eq!(outcome.errors, BTreeMap::from([("context deadline exceeded".to_owned(), 2)]));
    }
}
