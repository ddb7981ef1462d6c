//! The WAL and snapshots: writing them, bounding them, and sending them to peers.

pub(crate) mod index_file;
pub(crate) mod log;
pub(crate) mod log_retention;
pub(crate) mod persistence;
pub(crate) mod received_index;
pub(crate) mod reclaiming_disk;
pub(crate) mod small_file;
pub(crate) mod transfer;
pub(crate) mod wal_budget;
pub(crate) mod wal_repair;
pub(crate) mod wal_turn;
