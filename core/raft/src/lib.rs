//! Raft without I/O. It returns what to persist, what to send and what is committed.
//!
//! Layer: above `proto` and `types`. It has no clock (the caller ticks), no randomness of its own (the caller gives a
//! seed) and no storage (the caller persists what [`Persist`] says and reports back). It behaves as Go's raft library
//! of etcd 3.7 does, message for message, so that members of both kinds can be in one cluster; where it differs on
//! purpose is written in `docs/internals/decisions/0006-own-raft-core-beside-gos.md`, and a test compares the two step by step.
//!
//! The parts: [`Raft`] with the rules of terms (`raft.rs`), elections (`election.rs`), the leader's work
//! (`leader.rs`) and the follower's (`follower.rs`); the log and what of it is in memory (`log.rs`); the members and
//! what is known of each (`tracker.rs`, `progress.rs`); linearizable reads (`read_index.rs`); leaders of another history (`fork.rs`); the return of a member that has lost
//! its log (`recovery.rs`, `lost_log.rs`, `pair.rs`, `blank.rs`).
//!
//! Order of one round: inputs change the state in memory. [`Raft::take_messages`] are messages that may leave at once.
//! [`Raft::take_persist`] is what must become durable; its [`Completion`] carries the responses that depend on it, a
//! leader's vote for itself and its own acknowledgements among them, so nothing counts before it is durable (contract
//! C3). Committed entries come out of [`Raft::take_committed`], in order, and only up to the locally durable index.
//! Members use [`Raft::enable_pipelining`], which batches messages and lifts that limit.
//!
//! Configurations are changed by one member at a time. Joint configurations have their place in the format and in
//! `tracker.rs`, and are rejected: etcd never makes one.

mod blank;
mod bootstrap;
mod config;
pub mod describe;
mod election;
mod event;
mod follower;
mod fork;
mod late_votes;
mod leader;
mod log;
mod lost_log;
mod message;
mod missed_change;
mod pair;
mod pipeline;
mod progress;
mod raft;
mod read_index;
mod recovery;
mod tracker;

pub use blank::Admission;
pub use bootstrap::{Peer, bootstrap};
pub use config::{Completion, Config, DiskRead, Error, Persist, ReadState, Restored, Role, Status};
pub use event::{Cause, Event, EventKind};
pub use fork::{AppliedEntries, ForkGuard, entries_of, has_request};
pub use lost_log::Participation;
pub use progress::{InflightLimits, Inflights, Progress, ProgressState};
pub use raft::Raft;
pub use recovery::{LogRecovery, Past, SendersList};
