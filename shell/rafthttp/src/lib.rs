//! Members to members: the peer protocol of etcd, which Go calls rafthttp.
//!
//! Layer: shell, below `server`.
//!
//! A [`Transport`] lives on one thread of its own, with everything about other members: their streams, queues and
//! connections. What it hears goes to the member as [`node::Input`]; what the member says comes in through a mailbox. So a
//! slow or dead peer holds up neither the member nor the other peers, and what waits for one is bounded.
//!
//! Each member dials both streams to every other one and reads what that one writes into the answer. What has no stream
//! goes by a POST of its own, and a snapshot always does.
//!
//! Source: etcd's rafthttp, as `docs/internals/formats/peer-protocol.md` has it.

mod addressee;
mod append_stats;
#[cfg(test)]
mod bytes_test;
mod client;
mod frames;
mod headers;
mod outbox;
mod page_transfer;
mod peer;
mod peer_api;
mod peer_releases;
mod pipeline;
mod prober;
mod snapshots;
#[cfg(test)]
mod stalls_test;
mod stats;
mod streams;
#[cfg(test)]
mod transfers_test;
mod transport;
mod v2_probe;

pub use addressee::{confirm_addressee, reject_misdirected};
pub use append_stats::{Latency, PeerAppends};
pub use client::{Client, Dialing, Error};
pub use headers::{CLUSTER_ID, Identity};
pub use peer_api::{HOLD, PeerVersion, WAITING, lowest_release};
pub use peer_releases::PeerReleases;
pub use stats::{OnePeer, PeerStats, PeerTransfers};
pub use transport::{Deliver, PeerTimeouts, Settings, ToPeers, Transport, serves};
pub use v2_probe::report_v2_store;
