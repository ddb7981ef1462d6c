//! The shell of a running member: its threads and its RPC handlers.
//!
//! Layer: shell, below `embed`, which configures and starts all this. Every request passes through this crate, so `./build`
//! optimizes it, and not `embed`. [`v3rpc`] handles RPCs on the network threads, [`driver`] runs the Raft, WAL and backend
//! threads, and [`shared`] is the state that both see.

pub mod driver;
pub mod jwt;
pub mod shared;
pub mod v3rpc;
