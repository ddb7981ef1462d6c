//! One member without I/O: values in, values out.
//!
//! Layer: the top of core's machinery. A driver opens a [`Runtime`], which boots a [`Member`] and a [`backend::Writer`];
//! from then on everything is [`Runtime::handle`] with an [`Input`] and [`Runtime::poll`].
//!
//! Three stages, each a state machine, none a thread (contract C12): *Raft* ([`raft::Raft`]), *WAL*
//! (`log.rs`: segments and .snap files) and *apply* (`apply_stage.rs`). A shell may drive all of them
//! from one thread, as it does for a sole voter, where a put then costs one fsync and no thread hop inside the member.
//! The fourth machine, the backend's writer, is driven on its own because its fsyncs must not hold up the WAL.
//!
//! The way of a proposal: [`Input::Propose`] appends it in Raft; when the WAL is idle everything that queued
//! becomes one batch and one [`Output::PerformLog`]; its completion commits the batch; apply changes the state, then
//! [`Output::Publish`] shows it and [`Output::Replies`] replies, in this order (contract C5).

mod backoff;
mod member;
mod offline;
mod recovery;
mod runtime;
mod snapshot_stream;
pub mod standby;

pub use backoff::Backoff;
pub use member::Member;
pub use member::carry_over::CarryOver;
pub use member::durability::log::Retention;
pub use member::durability::log_retention::{CatchUpLimits, ReleaseReason};
pub use member::durability::wal_repair::LiveWal;
pub use member::durability::wal_turn::WalTurn;
pub use member::event::{Event, SnapshotInstall};
pub use member::features::Features;
pub use member::integrity::corruption::{Contradiction, PeerHash, minority};
pub use member::integrity::history::{Difference, HashRequest, HashResults, HistoryEvent};
pub use member::integrity::scrub::{ScrubPace, ScrubProgress, Scrubber};
pub use member::internal::auto_compaction::HistoryKept;
pub use member::io::{
    BackendEvent, Failure, Input, Note, OutgoingSnapshot, Output, Policy, Reply, Settings, Timing, View,
};
pub use member::queues::Queues;
pub use member::requests::early_reads::EarlyReads;
pub use member::supervisor::Condition;
pub use offline::backup::{BackupConfig, backup, lacks_v2_store};
pub use offline::from_snapshot::{
    Copied, RestoreConfig, RestoreError, Restored, is_sealed_database, restore_database, restore_snapshot,
};
pub use offline::migrate::{
    MigrateError, STORAGE_VERSION_MIN, STORAGE_VERSION_STORED, migrate, set_storage_version,
};
pub use offline::offline_check;
pub use offline::preflight;
pub use offline::replay::{Contents, Replay, ReplayError, position_of};
pub use offline::salvage;
pub use offline::stored_keys::{StoredKeys, StoredKeysError};
pub use offline::survey::{survey, survey_wal, survey_with_topology};
pub use offline::unfinished;
pub use recovery::boot;
pub use recovery::boot::force_new_cluster::forget_forcing;
pub use recovery::boot::v2_keys::V2Keys;
pub use recovery::boot::{BootConfig, BootError, BootInfo, Booted, Joining, Newcomer, boot, renew};
pub use recovery::database::checksums::checksums_path;
pub use recovery::database::sent_ahead::advance_to_received;
pub use recovery::database::verify_database::{VerifiedDatabase, verify_database, verify_received};
pub use recovery::recorded;
pub use recovery::repair::{Repair, RepairEvent, RepairStep};
pub use recovery::start;
pub use recovery::wal_loss::lost_wal;
pub use runtime::{Action, Completion, End, Recovery, RepairSource, Runtime, RuntimeEvent, Standing};
pub use snapshot_stream::{HeldChunks, ReceiveError, SnapshotReceiver, SnapshotSender};
