//! The server log through its public interface.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod lines;
mod rotation;
