//! What the request path tells the accounting.

use std::net::SocketAddr;
use std::time::Duration;
use stdx::Instant;

/// A finished unary RPC, or messages on a stream.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sample<'a> {
    /// As [`crate::usage::report::ClientLoad::client`], not escaped.
    pub client: &'a str,
    /// `None` over a unix socket.
    pub address: Option<SocketAddr>,
    /// The RPC, such as `Range`.
    pub method: &'static str,
    /// Its first key; empty if it has none.
    pub key: &'a [u8],
    /// What it does to keys.
    pub kind: Kind,
    /// Of a transaction. They replace `key` in the figures by prefix.
    pub operations: &'a [Operation<'a>],
    /// The size of the request.
    pub received_bytes: u64,
    /// The size of the response.
    pub sent_bytes: u64,
    /// Keys scanned, written, deleted or revoked.
    pub keys: u64,
    /// Zero on streams.
    pub took: Duration,
    /// The memory budget, the rules or an alarm rejected it.
    pub is_rejected: bool,
    /// It ended with any error, or its client gave up. It then counts neither as a read nor as a write.
    pub has_failed: bool,
    /// When it ended, on the member's clock.
    pub now: Instant,
}

/// One range, put or delete of a transaction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Operation<'a> {
    /// Its first key.
    pub key: &'a [u8],
    /// What it does to keys.
    pub kind: Kind,
    /// Its part of the request.
    pub bytes: u64,
    /// Whether it may scan or return keys. Such operations share the cost of the response.
    pub reads_keys: bool,
}

/// What a request does to keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    /// A range or a read-only transaction.
    Read,
    /// A put, a delete or another transaction.
    Write,
    /// Anything else.
    #[default]
    Other,
}

/// What one client holds now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holding {
    /// As [`Sample::client`].
    pub client: String,
    /// Of the memory budget.
    pub memory_bytes: u64,
    /// The part of that which its connections, open RPCs and watchers take even when they are idle.
    pub intake_bytes: u64,
    /// Its watchers.
    pub watchers: u64,
}

/// The state of the memory budget.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Levels {
    /// What all clients hold.
    pub memory_used_bytes: u64,
    /// 0 if there is no budget.
    pub memory_budget_bytes: u64,
    /// In any order; those of the same client add up.
    pub holdings: Vec<Holding>,
}

/// A watch stream that is behind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// As [`Sample::client`].
    pub client: String,
    /// The first key of the watcher that is furthest behind.
    pub key: Vec<u8>,
    /// How many of the stream's watchers are behind.
    pub watchers: u64,
    /// Revisions that the furthest is behind.
    pub lag_revisions: u64,
}
