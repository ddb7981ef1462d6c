//! What `etcdutl` does with a stopped member's directory or a snapshot file.

pub(crate) mod backup;
pub(crate) mod from_snapshot;
pub(crate) mod migrate;
pub mod offline_check;
pub mod preflight;
pub(crate) mod replay;
pub mod salvage;
pub(crate) mod stored_keys;
pub(crate) mod survey;
pub mod unfinished;
