//! What an operator observes of a process: its logs, its metrics, and what it has rejected.
//!
//! Layer: shell, above `os`. All are written from the request path, so `./build` optimizes this crate.

pub mod events;
pub mod log;
pub mod metrics;
