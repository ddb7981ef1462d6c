//! One member without I/O: values in, values out.
//!
//! Layer: the top of core's machinery. [`boot`](boot::boot) reads a data directory and makes a [`Member`] and a
//! [`backend::Writer`]; from then on everything is [`Member::handle`] with an [`Input`] and [`Member::poll_output`].
//!
//! Three stages, each a state machine, none a thread (contract C12): *consensus* ([`raft::Raft`]), *log*
//! (`log.rs`: segments and .snap files) and *apply* (`apply_stage.rs`). A shell may drive all of them
//! from one thread, as it does for a sole voter, where a put then costs one sync and no hand-over inside the member.
//! The fourth machine, the backend's writer, is driven on its own because its syncs must not hold up the log.
//!
//! The way of a proposal: [`Input::Propose`] appends it in consensus; when the log is idle everything that queued
//! becomes one batch and one [`Output::PerformLog`]; its completion commits the batch; apply changes the state, then
//! [`Output::Publish`] shows it and [`Output::Replies`] answers, in this order (contract C5).

mod alarms;
mod apply_stage;
mod auto_compaction;
mod auto_maintenance;
mod backup;
mod batching;
pub mod boot;
mod carry_over;
mod changes;
mod checksums;
mod commit_updates;
mod corruption;
mod early_reads;
mod event;
mod failover;
mod force_new_cluster;
mod forwarded;
mod from_snapshot;
mod internal_proposals;
mod io;
mod leases;
mod log;
pub mod lost_wal;
mod member;
mod membership_repair;
mod migrate;
pub mod offline_check;
mod outbox;
mod paths;
mod persistence;
pub mod preflight;
mod proposals;
mod publisher;
mod quarantine;
mod reads;
mod repair;
mod replay;
mod replica;
mod restore;
mod scrub;
mod shutdown;
mod slow_disk;
mod survey;
mod ticker;
mod transfer;
mod v2_keys;
mod v2_recovery;
mod verify_database;
mod wal_budget;
mod wal_repair;
mod write_batch;

pub use auto_compaction::HistoryKept;
pub use backup::{BackupConfig, backup};
pub use boot::{BootConfig, BootError, BootInfo, Booted, Joining, boot, renew};
pub use carry_over::{CarryOver, CarryOver as Heritage};
pub use checksums::checksums_path;
pub use corruption::{Contradiction, PeerHash, minority};
pub use early_reads::EarlyReads;
pub use event::{Event, SnapshotInstall};
pub use from_snapshot::{Copied, RestoreConfig, RestoreError, Restored, restore_database, restore_snapshot};
pub use io::{
    BackendEvent, Failure, Input, Note, OutgoingSnapshot, Output, Policy, Reply, Settings, Timing, View,
};
pub use log::Retention;
pub use member::Member;
pub use migrate::{MigrateError, STORAGE_VERSION_MIN, STORAGE_VERSION_STORED, migrate, set_storage_version};
pub use repair::{Repair, RepairStep};
pub use replay::{Replay, ReplayError, position_of};
pub use scrub::{ScrubPace, ScrubProgress, Scrubber};
pub use survey::{survey, survey_wal, survey_with_topology};
pub use v2_keys::V2Keys;
pub use verify_database::{VerifiedDatabase, verify_database, verify_received};
pub use wal_repair::LiveWal;
