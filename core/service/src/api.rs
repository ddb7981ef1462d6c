//! The client API's rules: what a request must look like, how it becomes a proposal, how an outcome becomes a response.
//!
//! [`error`] holds etcd's status codes and messages. This module does no I/O: services validate with [`check`], submit the
//! result of [`proposal()`], and encode with [`Header`]. A write is checked in this order before its proposal (contract
//! C14): quota, fields, identity, size, backlog.

pub mod check;
pub mod downgrade;
pub mod error;
mod proposal;
mod respond;
mod txn_message;
pub mod watch;

pub use apply::auth::Identity;
pub use error::ApiError;
pub use proposal::{Command, proposal};
pub use respond::Header;
pub use txn_message::TxnMessage;
