//! Rate limits: the value of `--client-rate-limits`, and one client's token bucket.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use stdx::Instant;

/// Requests per second by client, written as `user:NAME=N,cn:NAME=N,IP=N,user:*=N,cn:*=N,*=N`. Each client that a `*`
/// matches has its own limit; 0 is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RateLimits(BTreeMap<String, u32>);

/// An item of `--client-rate-limits` that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid item {item:?} in --client-rate-limits: {remedy}")]
pub struct RateLimitsError {
    item: String,
    remedy: &'static str,
}

impl FromStr for RateLimits {
    type Err = RateLimitsError;

    fn from_str(text: &str) -> Result<Self, RateLimitsError> {
        let mut limits = BTreeMap::new();
        for item in text.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty()) {
            let invalid = |remedy| RateLimitsError { item: item.to_owned(), remedy };
            let (client, rate) =
                item.rsplit_once('=').ok_or_else(|| invalid("write CLIENT=N, such as user:bob=100"))?;
            let rate =
                rate.trim().parse().map_err(|_| invalid("N is a whole number of requests per second"))?;
            let client = canonical(client.trim()).ok_or_else(|| {
                invalid("CLIENT is user:NAME, cn:NAME, an IP address, unix, user:*, cn:* or *")
            })?;
            if limits.insert(client, rate).is_some() {
                return Err(invalid("list each client once"));
            }
        }
        Ok(Self(limits))
    }
}

/// The name that the client has in [`crate::Clients`].
fn canonical(client: &str) -> Option<String> {
    if let Ok(address) = client.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Some(address.to_canonical().to_string());
    }
    match client.split_once(':').map(|(kind, name)| (kind.trim().to_ascii_lowercase(), name.trim())) {
        Some((kind, name)) if (kind == "user" || kind == "cn") && !name.is_empty() => {
            Some(format!("{kind}:{name}"))
        }
        _ => matches!(client, "*" | "unix").then(|| client.to_owned()),
    }
}

impl RateLimits {
    /// The limit of the client with this name.
    pub(crate) fn per_second(&self, client: &str) -> Option<u32> {
        let patterns = match client.split_once(':') {
            // A certificate's CN is a user under `--client-cert-auth`.
            Some(("cn", name)) => vec![format!("user:{name}"), "cn:*".to_owned(), "user:*".to_owned()],
            Some(("user", _)) => vec!["user:*".to_owned()],
            _ => Vec::new(),
        };
        let mut candidates = [client].into_iter().chain(patterns.iter().map(String::as_str)).chain(["*"]);
        candidates.find_map(|name| self.0.get(name).copied()).filter(|rate| *rate > 0)
    }

    /// Whether an item is about this certificate, or all of them.
    pub(crate) fn names(&self, certificate: &str) -> bool {
        self.0.contains_key(certificate) || self.0.contains_key("cn:*")
    }
}

/// A token bucket that holds one second of requests.
#[derive(Debug)]
pub(crate) struct RateLimiter {
    interval: Duration,
    /// When the bucket is full again.
    full_at: AtomicU64,
}

impl RateLimiter {
    pub fn new(per_second: u32) -> Self {
        Self { interval: BURST / per_second, full_at: AtomicU64::new(0) }
    }

    pub fn admit(&self, now: Instant) -> bool {
        let take = |full_at| {
            let full_at = Instant::from_nanos(full_at).max(now) + self.interval;
            (full_at - now <= BURST).then_some(full_at.as_nanos())
        };
        self.full_at.try_update(Relaxed, Relaxed, take).is_ok()
    }

    pub fn is_full(&self, now: Instant) -> bool {
        self.full_at.load(Relaxed) <= now.as_nanos()
    }
}

const BURST: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_item_counts() {
        let text = " *=1, user:*=2,User: bob = 3\r\n,CN:api=0,cn:a=b=4,[::ffff:192.0.2.1]=5,2001:DB8::1=6,";
        let limits: RateLimits = text.parse().unwrap();
        let expected = [
            ("unix", Some(1)),
            ("user:eve", Some(2)),
            ("user:bob", Some(3)),
            ("cn:bob", Some(3)),
            ("cn:api", None),
            ("cn:a=b", Some(4)),
            ("192.0.2.1", Some(5)),
            ("2001:db8::1", Some(6)),
        ];
        for (client, rate) in expected {
            assert_eq!(limits.per_second(client), rate, "{client}");
        }
        assert_eq!("".parse::<RateLimits>().unwrap().per_second("user:bob"), None);
    }

    #[test]
    fn a_bad_item_is_named_with_its_remedy() {
        for (text, remedy) in [
            ("100", "write CLIENT=N"),
            ("bob=1", "CLIENT is user:NAME"),
            ("user:=1", "CLIENT is user:NAME"),
            ("*=-1", "whole number"),
            ("*=1.5", "whole number"),
            ("*=1,*=2", "once"),
        ] {
            let error = text.parse::<RateLimits>().unwrap_err().to_string();
            assert!(error.contains(remedy) && error.contains(text.rsplit(',').next().unwrap()), "{error}");
        }
    }

    #[test]
    fn a_client_gets_a_burst_of_one_second_and_then_its_rate() {
        let limiter = RateLimiter::new(100);
        assert_eq!((0..1000).filter(|_| limiter.admit(Instant::ZERO)).count(), 100);
        assert_eq!(
            (1..=10_000).filter(|ms| limiter.admit(Instant::from_nanos(ms * 1_000_000))).count(),
            1000
        );
        assert_eq!((0..1000).filter(|_| limiter.admit(Instant::ZERO + 100 * BURST)).count(), 100);
    }
}
