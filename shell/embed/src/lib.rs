//! One running member in this process: assembles core and shell, drives them, stops them.
//!
//! Programs that want a member as a part of themselves begin with [`Builder`].
//!
//! Layer: the top of the shell's library part. [`start`] binds the listeners, boots the data directory and starts the
//! threads; [`Running`] awaits readiness and stops in order.
//!
//! Threads (contract C12): one drives the member, with the log's syncs inline, so that a put of one client costs one sync
//! and two hand-overs; one drives the backend's writer; N serve the network and read views. They meet in
//! [`v3rpc::Member`] and in the mailboxes of the net threads.

mod apply_metrics;
mod auth_log;
mod backend_log;
mod backend_thread;
mod backup;
mod changes;
mod corruption;
mod data_dir;
mod defragment;
mod descriptors;
mod discovery;
pub mod dry_run;
mod embedded;
mod event_log;
mod fail_points;
mod fence;
mod from_config;
mod heap_thread;
mod heartbeats;
mod joining;
mod lifecycle;
mod maintenance_log;
mod measured_disk;
mod node_log;
mod options;
mod overload;
mod peers;
mod program;
mod raft_loop;
mod rejoin;
mod repair;
mod running;
mod scrub_thread;
mod security;
mod srv_discovery;
mod startup_log;
mod url_discovery;
mod v2_proxy;
mod v2_tasks;
mod wal_thread;

pub use corruption::CorruptionChecks;
pub use discovery::Discovery;
pub use embedded::{Builder, Etcd, Extensions};
pub use from_config::options as options_from;
pub use joining::JoinError;
pub use options::{Address, Options};
pub use program::{read_config_file, run as run_program};
pub use running::{Ended, Running, StartError, start};
pub use security::Security;
