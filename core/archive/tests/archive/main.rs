//! Archivers and restores on a real member in virtual time, over a store in memory.
#![allow(clippy::unwrap_used)]

mod alerts;
mod ancestry;
mod archiving;
mod clocks;
#[path = "../../../node/tests/integration/common.rs"]
mod common;
mod histories;
mod object_times;
mod ownership;
mod plaintext;
mod promotion;
mod release_markers;
mod restoring;
mod rollback;
mod standby;
mod world;
