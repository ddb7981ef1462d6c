//! Which members the v2 proxy tries, and in which order.

use std::time::Duration;

/// Client URLs of the members. Times are monotonic, from any fixed origin.
#[derive(Debug, Default)]
pub struct Endpoints(Vec<Endpoint>);

#[derive(Debug)]
struct Endpoint {
    url: String,
    available_at: Duration,
}

impl Endpoints {
    /// All of `urls` in random order, so that many proxies spread over the members.
    pub fn shuffled(mut urls: Vec<String>, mut random: impl FnMut() -> u64) -> Self {
        urls.sort_by_cached_key(|_| random());
        Self(urls.into_iter().map(|url| Endpoint { url, available_at: Duration::ZERO }).collect())
    }

    /// The URLs to try for one request.
    pub fn available(&self, now: Duration) -> Vec<String> {
        self.0.iter().filter(|it| it.available_at <= now).map(|it| it.url.clone()).collect()
    }

    /// Skips `url` for `wait`, and returns whether it was available. Requests that were in flight do not extend the wait.
    pub fn fail(&mut self, url: &str, now: Duration, wait: Duration) -> bool {
        let endpoint = self.0.iter_mut().find(|it| it.url == url && it.available_at <= now);
        endpoint.map(|it| it.available_at = now.saturating_add(wait)).is_some()
    }

    /// The time until the next refresh: `interval`, but at most a second without an endpoint, and never a busy loop.
    pub fn refresh_delay(&self, now: Duration, interval: Duration) -> Duration {
        let longest = if self.available(now).is_empty() { Duration::from_secs(1) } else { Duration::MAX };
        interval.clamp(Duration::from_millis(10), longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_endpoint_returns_after_the_wait_of_its_first_failure() {
        let s = Duration::from_secs;
        let mut random = vec![1, 2];
        let mut endpoints = Endpoints::shuffled(vec!["a".into(), "b".into()], || random.pop().unwrap());
        assert!(endpoints.fail("b", s(1), s(5)) && !endpoints.fail("b", s(3), s(5)));
        assert_eq!(endpoints.available(s(5)), ["a"]);
        assert_eq!(endpoints.available(s(6)), ["b", "a"]);
        assert!(endpoints.fail("a", s(4), Duration::MAX));
        assert_eq!([5, 6].map(|now| endpoints.refresh_delay(s(now), s(30))), [s(1), s(30)]);
    }
}
