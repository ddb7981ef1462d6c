//! How clients share a member: one memory budget, rate limits, turns on the CPU (contract C29), and quotas by [`prefix`].
//!
//! Layer: core, below the transport and the request path, which both charge the same [`Account`].
//!
//! Memory is either *reserved* before it is allocated, which may wait ([`Reservation`]), or *charged* because it exists
//! already ([`Charge`]). Both count against the client's share, so a client that is charged much can reserve nothing.
//! Bytes that several streams send count once ([`SharedMemory`]).
//!
//! Connections, RPCs, received requests and watchers are the *intake*. Waiting would not free it, so it has an allowance of
//! its own, beyond which it is rejected. A herd of reads then causes no rejection, and many watchers delay no read.

mod account;
mod balance;
mod bypass;
mod client_rules;
mod clients;
mod fair_queue;
mod limits;
mod pool;
pub mod prefix;
mod queue;
mod rate;
mod reservation;
mod shared;
mod socket;
mod write_window;

pub use account::{Account, Charge};
pub use balance::Imbalance;
pub use client_rules::{ClientRule, ClientRules, RateLimitsError};
pub use clients::{Client, Clients, Origin};
pub use fair_queue::FairQueue;
pub use limits::ClientUsage;
pub use pool::{BUDGET_BYTES_MIN, MemoryBudget};
pub use reservation::{Hold, Incoming, Reservation};
pub use shared::{SharedHold, SharedMemory};
pub use socket::{BlockedOutput, SocketCharge};
pub use write_window::QueuedWrite;

/// Why a request is not admitted. Nothing of it has been proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The client has used up its share of the memory budget.
    #[error("etcdserver: too many requests")]
    Memory,
    /// The client exceeds its rate limit.
    #[error("etcdserver: too many requests")]
    Rate,
    /// No client's share is large enough for the request.
    #[error(
        "etcdserver: the request needs more than the {share} bytes of memory that one request may use of \
         --memory-budget-bytes={budget}; request less at a time, or raise the budget"
    )]
    TooLarge {
        /// The most that a request can get.
        share: u64,
        /// The whole budget.
        budget: u64,
    },
    /// The cluster has too many leases for this client to add one.
    #[error(
        "etcdserver: too many leases: {leases} of --max-leases={limit} exist; reuse or revoke leases, or raise the limit"
    )]
    Leases {
        /// How many exist.
        leases: u64,
        /// The limit.
        limit: u64,
    },
    /// The rules file blocks the client.
    #[error("etcdserver: this client is blocked by the member's rules file; ask the cluster's operator")]
    Blocked,
    /// A prefix is over its quota. The client's error continues with the figures.
    #[error("etcdserver: prefix quota exceeded")]
    Quota,
}

impl Rejection {
    /// The values of [`Rejection::reason`].
    pub(crate) const REASONS: [&str; 6] = ["memory", "rate", "too_large", "leases", "blocked", "quota"];

    /// A label for metrics and the server log.
    pub fn reason(self) -> &'static str {
        Self::REASONS[self.position()]
    }

    pub(crate) fn position(self) -> usize {
        match self {
            Self::Memory => 0,
            Self::Rate => 1,
            Self::TooLarge { .. } => 2,
            Self::Leases { .. } => 3,
            Self::Blocked => 4,
            Self::Quota => 5,
        }
    }
}
