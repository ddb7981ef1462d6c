//! Members that run inside the test's process.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod embedded;
mod overload;
#[path = "../../../os/tests/integration/own_process.rs"]
mod own_process;
mod panics;
