//! Whole members on a disk in memory.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod apply;
mod common;
mod member;
mod recovery;
