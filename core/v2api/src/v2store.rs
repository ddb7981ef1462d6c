//! The v2 store of etcd 3.5: a tree of keys with TTLs, its event history, its watchers and its snapshot JSON.
//!
//! Keys and values are arbitrary bytes, and times are Unix nanoseconds. Nothing here recurses over the tree, so a key may
//! have any depth. The local time `now` only feeds the `ttl` field of events: keys expire by `SYNC` entries alone.

mod error;
mod event;
pub mod json;
mod path;
mod recent_events;
mod request;
mod snapshot;
mod stats;
mod store;
#[cfg(test)]
mod tests;
mod timestamp;
mod tree;
mod watchers;

pub use error::{Code, Error};
pub use event::{Action, Change, Event, Node};
pub use path::clean_path;
pub use request::Request;
pub use snapshot::SnapshotError;
pub use store::Store;
pub use timestamp::format_time;
pub use watchers::{Watcher, Watchers};
