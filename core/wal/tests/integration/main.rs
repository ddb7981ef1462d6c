//! The WAL through its public interface: under crashes and corruption, and against Go etcd's files.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod bit_flips;
mod common;
mod crash;
mod damage;
mod holes;
mod log;
mod read_back;
mod real;
mod snap;
