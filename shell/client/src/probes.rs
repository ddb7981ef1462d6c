//! Asking several endpoints at once, each through a client of its own.

use crate::{Client, Config};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeSet;

/// Concurrent requests to the endpoints of a cluster, each with a result `T`. They progress while [`Probes::join_next`] or
/// [`Probes::join_all`] is awaited, and are cancelled when this is dropped.
pub struct Probes<'a, T> {
    asked: BTreeSet<String>,
    started_count: usize,
    /// Each yields its position in the order of starts.
    running: FuturesUnordered<BoxFuture<'a, (usize, T)>>,
}

impl<T> Default for Probes<'_, T> {
    fn default() -> Self {
        Self { asked: BTreeSet::new(), started_count: 0, running: FuturesUnordered::new() }
    }
}

impl<'a, T> Probes<'a, T> {
    /// Starts `probe` for each of `endpoints` that has not been named before.
    pub fn ask<'e, F: Future<Output = T> + Send + 'a>(
        &mut self,
        endpoints: impl IntoIterator<Item = &'e String>,
        probe: impl Fn(String) -> F,
    ) {
        for endpoint in endpoints {
            if self.asked.insert(endpoint.clone()) {
                self.start(probe(endpoint.clone()));
            }
        }
    }

    /// Starts a further request, whichever endpoint it goes to.
    pub fn start(&mut self, request: impl Future<Output = T> + Send + 'a) {
        let position = self.started_count;
        self.started_count += 1;
        self.running.push(Box::pin(async move { (position, request.await) }));
    }

    /// The next result to arrive; `None` if no request is in flight.
    pub async fn join_next(&mut self) -> Option<T> {
        self.running.next().await.map(|(_, result)| result)
    }

    /// The results of all requests in flight, in the order in which they were started.
    pub async fn join_all(&mut self) -> Vec<T> {
        let mut results: Vec<_> = self.running.by_ref().collect().await;
        results.sort_by_key(|(position, _)| *position);
        results.into_iter().map(|(_, result)| result).collect()
    }
}

impl Config {
    /// This configuration with `endpoint` as its only endpoint.
    #[must_use]
    pub fn at(&self, endpoint: &str) -> Self {
        Self { endpoints: vec![endpoint.to_owned()], ..self.clone() }
    }
}

impl Client {
    /// Stops reporting failures to connect, for a caller to whom an unreachable member is an ordinary result.
    #[must_use]
    pub fn quiet(self) -> Self {
        self.on_connect_failure(|_, _| {});
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// An endpoint is the number of seconds after which it responds.
    async fn respond(endpoint: String) -> u64 {
        let seconds = endpoint.parse().unwrap();
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        seconds
    }

    #[tokio::test(start_paused = true)]
    async fn each_endpoint_is_asked_once_and_none_waits_for_another() {
        let began = tokio::time::Instant::now();
        let mut probes = Probes::default();
        probes.ask(&["9", "1", "5", "1"].map(String::from), respond);
        assert_eq!(probes.join_next().await, Some(1));
        probes.ask(&["1", "2", "9"].map(String::from), respond);
        probes.start(respond("1".into()));
        assert_eq!(probes.join_all().await, [9, 5, 2, 1]);
        assert_eq!(began.elapsed().as_secs(), 9);
        probes.ask(&["9", "3"].map(String::from), respond);
        assert_eq!(probes.join_all().await, [3]);
        assert_eq!(probes.join_next().await, None);
    }
}
