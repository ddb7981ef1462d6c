//! The database file through its public interface: against a model, under crashes and corruption, and against bbolt's files.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod checksums;
mod common;
mod crash;
mod damage;
mod density;
mod diagnose;
mod model;
mod reference;
