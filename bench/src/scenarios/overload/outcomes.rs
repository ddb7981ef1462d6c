//! How the offender's requests ended.

use std::cell::RefCell;
use std::collections::BTreeMap;

use grpc::Code;
use http::HeaderMap;

use crate::harness::status::Status;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Served,
    /// The server protected itself.
    Rejected(String),
    /// Any other error, such as a timeout or a request that the benchmark got wrong.
    Failed(String),
}

impl Outcome {
    /// `None` if the headers have no status.
    pub(super) fn of_grpc(headers: &HeaderMap) -> Option<Outcome> {
        let Status { code, message } = Status::of(headers)?;
        Some(match code {
            Code::Ok => Outcome::Served,
            _ => Outcome::of_error(code == Code::ResourceExhausted, &message),
        })
    }

    /// Takes a whole response of the JSON gateway.
    pub(super) fn of_http_error(response: &str) -> Outcome {
        let message = response.lines().find(|line| line.starts_with('{')).or(response.lines().next());
        Outcome::of_error(response.starts_with("HTTP/1.1 429 "), message.unwrap_or("no response"))
    }

    fn of_error(is_exhausted: bool, message: &str) -> Outcome {
        // Only its text identifies etcd's `too many requests`, which has the code UNKNOWN.
        if is_exhausted || message.contains("too many requests") {
            Outcome::Rejected(message.to_owned())
        } else {
            Outcome::Failed(message.to_owned())
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    pub(super) served: u64,
    /// Or reset.
    pub(super) rejected: u64,
    pub(super) failed: u64,
    /// In flight, or unread, when the load ended.
    pub(super) unfinished: u64,
    pub(super) received_bytes: usize,
    /// How often each of the first few error messages came.
    pub(super) errors: BTreeMap<String, u64>,
}

/// The counts that the offender's tasks share.
#[derive(Default)]
pub(super) struct Counter(RefCell<Counts>);

impl Counter {
    pub(super) fn begin(&self, requests: u64) {
        self.0.borrow_mut().unfinished += requests;
    }

    pub(super) fn receive(&self, bytes: usize) {
        self.0.borrow_mut().received_bytes += bytes;
    }

    /// An error stands for a reset stream or connection. Returns whether the request was served.
    pub(super) fn end(&self, outcome: anyhow::Result<Outcome>) -> bool {
        let mut counts = self.0.borrow_mut();
        counts.unfinished = counts.unfinished.saturating_sub(1);
        let message = match outcome.unwrap_or_else(|error| Outcome::Rejected(format!("reset: {error:#}"))) {
            Outcome::Served => {
                counts.served += 1;
                return true;
            }
            Outcome::Rejected(message) => {
                counts.rejected += 1;
                message
            }
            Outcome::Failed(message) => {
                counts.failed += 1;
                message
            }
        };
        if counts.errors.len() < MESSAGES_MAX || counts.errors.contains_key(&message) {
            *counts.errors.entry(message).or_default() += 1;
        }
        false
    }

    pub(super) fn counts(&self) -> Counts {
        self.0.borrow().clone()
    }
}

const MESSAGES_MAX: usize = 4;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_servers_protection_counts_as_a_rejection() {
        let is_rejected = |code: &str, message: &str| {
            let mut headers = HeaderMap::new();
            headers.insert("grpc-status", code.parse().unwrap());
            headers.insert("grpc-message", message.parse().unwrap());
            matches!(Outcome::of_grpc(&headers), Some(Outcome::Rejected(_)))
        };
        assert!(is_rejected("2", "etcdserver: too many requests"));
        assert!(is_rejected("8", "trying to send message larger than max"));
        assert!(!is_rejected("3", "etcdserver: too many operations in txn request"));
        assert!(!is_rejected("0", ""));
        let gateway = Outcome::of_http_error("HTTP/1.1 429 Too Many Requests\r\n\r\n{\"code\":8}");
        assert_eq!(gateway, Outcome::Rejected("{\"code\":8}".to_owned()));
    }
}
