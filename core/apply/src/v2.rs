//! The v2 store as a part of the state machine. Every member applies its entries, with or without `--enable-v2`.
//!
//! The store is not in the backend: it is durable as the payload of a Raft snapshot plus the WAL after it (contract C27).

mod mirror;
mod replay;
pub(crate) mod request;
mod shared;
mod state;

pub use mirror::reconcile;
pub use replay::Replay;
pub use request::{ALIGN, writes_v2_key};
pub use shared::{Awaited, Outcome, Shared};
pub(crate) use state::State;
