//! The shell of a running member: its threads, its RPC handlers and its peer transport.
//!
//! Layer: shell, below `embed`, which configures and starts all this. Every request passes through this crate, so `./build`
//! optimizes it, and not `embed`. [`v3rpc`] handles RPCs on the network threads, [`driver`] runs the Raft, WAL and backend
//! threads, [`shared`] is the state that both see, and [`rafthttp`] talks to the peers.

pub mod driver;
pub mod jwt;
pub mod rafthttp;
pub mod shared;
pub mod v3rpc;
