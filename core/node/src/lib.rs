//! One member without I/O: values in, values out.
//!
//! Layer: the top of core's machinery. A driver starts a [`Runtime`] with a [`BootConfig`] and its [`Links`]. From then on everything
//! is [`Runtime::handle`] with an [`Input`], [`Runtime::poll`] for an [`Output`], and [`Runtime::poll_event`] for an [`Event`].
//!
//! The runtime boots a [`Node`], which joins three state machines (contract C12): *Raft* ([`raft::Raft`]), *WAL* (`log.rs`: segments
//! and .snap files) and *apply* (`apply_stage.rs`). The fourth, the backend's writer, is driven on its own, because its fsyncs must
//! not hold up the WAL.
//!
//! A proposal comes as [`Input::Request`], and Raft appends it. When the WAL is idle, everything that has queued becomes one
//! [`Output::Wal`]. Its return commits the batch, and apply changes the state. Then [`Output::Publish`] shows the change and
//! [`Output::Replies`] acknowledges it, in this order (contract C5).

mod backoff;
mod config;
mod error;
mod event;
mod inline;
mod io;
mod member;
mod offline;
mod recovery;
mod runtime;
mod snapshot_stream;
pub mod standby;

pub use backoff::Backoff;
pub use config::{BootConfig, Joining, Links, Timing};
pub use error::{BootError, Fatal, ForceObstacle, WalError};
pub use event::{Event, RepairSource, SnapshotInstall};
pub use inline::InlineDriver;
pub use io::{
    BackendEvent, End, Failure, Input, OutgoingSnapshot, Output, Recovery, Reply, Submission, View,
};
pub use member::Node;
pub use member::carry_over::CarryOver;
pub use member::durability::log::Retention;
pub use member::durability::log_retention::{CatchUpLimits, ReleaseReason};
pub use member::durability::wal_repair::LiveWal;
pub use member::durability::wal_turn::WalTurn;
pub use member::integrity::corruption::{Contradiction, PeerHash, minority};
pub use member::integrity::history::{Difference, HashRequest, HashResults, HistoryEvent};
pub use member::integrity::scrub::{ScrubPace, ScrubProgress, Scrubber};
pub use member::internal::auto_compaction::HistoryKept;
pub use member::queues::Queues;
pub use member::requests::early_reads::EarlyReads;
pub use member::supervisor::{Condition, Standing};
pub use offline::backup::{BackupConfig, backup, lacks_v2_store};
pub use offline::from_snapshot::{
    Copied, RestoreConfig, RestoreError, Restored, is_sealed_database, restore_database, restore_snapshot,
};
pub use offline::migrate::{
    MigrateError, STORAGE_VERSION_MIN, STORAGE_VERSION_STORED, migrate, set_storage_version,
};
pub use offline::replay::{Contents, Replay, ReplayError, position_of};
pub use offline::stored_keys::{StoredKeys, StoredKeysError, writes_only_in_wal};
pub use offline::survey::{survey, survey_wal, survey_with_topology};
pub use offline::{offline_check, preflight, salvage, unfinished};
pub use recovery::boot::force_new_cluster::forget_forcing;
pub use recovery::boot::v2_keys::V2Keys;
pub use recovery::boot::{BootInfo, Booted, boot, renew};
pub use recovery::database::checksums::checksums_path;
pub use recovery::database::sent_ahead::advance_to_received;
pub use recovery::database::verify_database::{VerifiedDatabase, verify_database, verify_received};
pub use recovery::repair::{Repair, RepairEvent, RepairStep};
pub use recovery::wal_loss::lost_wal;
pub use recovery::{recorded, start};
pub use runtime::Runtime;
pub use snapshot_stream::{HeldChunks, ReceiveError, SnapshotReceiver, SnapshotSender};
