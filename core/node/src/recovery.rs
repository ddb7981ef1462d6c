//! Boot and recovery: turns a data directory into a [`crate::Node`], and repairs it if necessary.
//!
//! It imports `member`, and not `offline`.

pub mod boot;
pub(crate) mod database;
pub(crate) mod fence;
pub(crate) mod paths;
pub mod recorded;
pub(crate) mod repair;
pub mod start;
pub(crate) mod wal_loss;
