//! Raft through its public interface.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod edges;
mod events;
mod golden;
mod hostile;
mod pipeline;
mod sole_voter;
mod wire;
