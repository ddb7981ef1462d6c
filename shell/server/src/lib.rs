//! The shell of a running member: its threads, its RPC handlers and its peer transport.
//!
//! Layer: shell, below `embed`, which configures and starts all this. Every request passes through this crate, so `./build`
//! optimizes it, and not `embed`. Each module uses only those before it: [`jwt`], [`rafthttp`], [`shared`], [`v3rpc`], [`driver`].

pub mod driver;
pub mod jwt;
pub mod rafthttp;
pub mod shared;
pub mod v3rpc;
