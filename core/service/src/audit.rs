//! The content of the audit log (`docs/internals/formats/audit.md`): which requests get a line, and what it says.
//!
//! The shell opens a [`Record`] for each request and tells it what happens. The record writes its
//! line when it is dropped, so also after a cancellation. What a write has changed comes from apply, as an [`apply::Receipt`].
//!
//! Invariant: each receipt is in the line of its request, or has one of its own if no request waits for it, unless the
//! [`Filter`] excludes it. Entries that the member skips lie in a gap.

mod action;
mod auditor;
mod fields;
mod filter;
mod long_line;
mod methods;
mod outcome;
mod put_claims;
mod ranges;
mod record;
#[cfg(test)]
mod tests;

pub use auditor::{Auditor, Level, Line};
pub use filter::Filter;
pub use long_line::LongLine;
pub use methods::Method;
pub use record::{PutRecord, Record, Sender};
