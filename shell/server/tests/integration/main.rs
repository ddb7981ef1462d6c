//! Tests that need real threads, or a process of their own.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod jwt_memory;
#[path = "../../../os/tests/integration/own_process.rs"]
mod own_process;
mod races;
