//! The content of the audit log (`docs/audit.md`): which requests get a line, and what it says.
//!
//! Layer: core, above `service`. The shell opens a [`Record`] for each request and tells it what happens. The record writes its
//! line when it is dropped, so also after a cancellation. What a write has changed comes from apply, as an [`apply::Receipt`].
//!
//! Invariant: each receipt is in the line of its request, or has one of its own if no request waits for it.

mod auditor;
mod fields;
mod methods;
mod outcome;
mod put_claims;
mod ranges;
mod record;
#[cfg(test)]
mod tests;

pub use auditor::{Auditor, Level, Sink};
pub use methods::Method;
pub use record::{PutRecord, Record, Sender};
