//! What an operator observes of a process: its logs and its metrics.
//!
//! Layer: shell, above `os`. Both are written from the request path, so `./build` optimizes this crate.

pub mod log;
pub mod metrics;
