//! Boot and recovery: turns a data directory into a [`crate::Member`], and repairs it if necessary.
//!
//! It imports `member`, and not `offline`.

mod attachments;
pub mod boot;
pub(crate) mod checksums;
pub(crate) mod fence_review;
pub(crate) mod fence_validity;
pub(crate) mod force_new_cluster;
pub(crate) mod foreign_database;
pub(crate) mod foreign_wal;
pub(crate) mod history;
pub(crate) mod index_file;
pub(crate) mod inspect;
pub(crate) mod loss_record;
pub mod lost_wal;
pub(crate) mod membership_repair;
mod open_backend;
pub(crate) mod paths;
pub mod recorded;
pub(crate) mod rejoin;
pub(crate) mod repair;
pub(crate) mod restore;
pub(crate) mod skew;
pub(crate) mod standby;
pub(crate) mod unreadable;
pub(crate) mod v2_keys;
pub(crate) mod v2_recovery;
pub(crate) mod verify_database;
