//! The replicated state machine: applies committed entries in order, and produces their responses.
//!
//! `applier/` has one file per kind of request. The other modules hold the data and the decisions that it uses, and none
//! of them imports the [`Applier`].
//!
//! Layer: above `mvcc` and `membership`. What an entry does depends on the Raft log and on
//! replicated state alone; the few exceptions are named where they occur (contract C23): the quota check, whose result
//! changes a response and never the state.
//!
//! [`Applier::apply`] never waits for the disk: effects go into the backend buffer together with the consistent index
//! (contract C5), and [`Applier::publish`] makes them visible. Three families of outcome are kept apart: a [`Refusal`]
//! is a result, the same on every member; an [`Error`] means that this member cannot go on and stops it; a bug panics.

mod access;
mod alarm;
mod alarm_gate;
mod answer;
mod applier;
pub mod auth;
mod auth_event;
mod auth_request;
mod compare;
mod counts;
mod deferred;
mod deletion;
mod effect;
mod entry;
mod error;
mod flat_txn;
mod in_progress;
mod inspect;
pub mod lease;
mod lease_store;
mod lenient;
mod nested;
mod pending_response;
mod private_entry;
mod put;
mod quota;
mod range_guard;
mod read_txn;
mod receipt;
mod release_marker;
mod response;
mod response_body;
mod revocation;
mod rules;
pub mod seal;
pub mod standby;
mod steps;
mod summary;
mod txn;
mod txn_access;
pub mod v2;
mod written;

pub use access::{Access, authorise};
pub use alarm::Alarm;
pub use answer::{Answer, Refusal, Reply};
pub use applier::{Applier, Options, Outlook, Restored, View};
pub use auth_event::AuthEvent;
pub use counts::{Counts, Outcomes, RequestKind};
pub use deferred::{Deferred, DeferredResponse, DeferredResponses};
pub use effect::{Effect, TokensOf};
pub use entry::{Payload, change_of, decode_payload};
pub use error::{Error, Result};
pub use inspect::Inspection;
pub use lease_store::Leases;
pub use nested::{NestedError, TXN_LEVELS_MAX, TxnEncoder, merge_txn_field};
pub use pending_response::PendingResponse;
pub use private_entry::PrivateEntry;
pub use quota::{LEASE_GRANT_COST, Quota, announces_compaction, has_only_nested_puts, put_cost, txn_cost};
pub use read_txn::{ReadTxn, read_txn};
pub use receipt::{Action, Applied, ChangedKeys, Receipt, Receipts};
pub use release_marker::{MarkerSpan, release_marker};
pub use response_body::ResponseBody;
pub use revocation::Revocation;
pub use rules::clients::client_differences;
pub use rules::{forgets_learners, newest_known_before, release_differences};
pub use summary::{Summary, summarize, summarize_txn};
pub use v2::writes_v2_key;
pub use written::Written;
