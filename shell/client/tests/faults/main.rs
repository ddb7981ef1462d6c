//! The client against scripted servers: what it retries, which endpoint it chooses, and how it keeps leases alive.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod balancing;
mod keep_alive;
mod member;
mod retries;
mod snapshot;
