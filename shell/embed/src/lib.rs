//! One running member in this process: assembles core and shell, drives them, stops them.
//!
//! To embed a member in an application, start with [`Builder`].
//!
//! Layer: the top of the shell's library part. [`start`] binds the listeners, boots the data directory and starts the
//! threads; [`Running`] awaits readiness and shuts down gracefully.
//!
//! Threads (contract C12): one drives the member and its peer connections; one fsyncs the WAL and performs recoveries; one
//! drives the backend's writer; N serve clients and read views. They meet in [`server::shared::LocalMember`] and in their mailboxes.

mod bootstrap;
mod configure;
mod embedded;
mod error;
mod program;
mod running;
pub mod spans;
mod startup_log;
mod stateful_set;
mod tasks;
mod v2_proxy;

pub use bootstrap::founders::discovery::Discovery;
pub use bootstrap::peers::joining::JoinError;
pub use configure::dry_run;
pub use configure::from_config::options as options_from;
pub use configure::options::{Address, Options, V2Api};
pub use configure::security::Security;
pub use embedded::{Builder, Etcd, Extensions};
pub use error::StartError;
pub use os::memory::disable_huge_pages;
pub use program::{read_config_file, run as run_program};
pub use running::{Running, start};
pub use server::driver::Ended;
pub use tasks::corruption::CorruptionChecks;
