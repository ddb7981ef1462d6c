//! `etcdutl`: work on the files of a stopped member, and what both command-line tools share.
//!
//! Layer: shell.
//! Commands that look at a database file open it for reading only, where the original writes to what it hashes. Those that
//! make or change files do it by jobs of core, and report success only when everything is durable.

mod analyze;
mod backup;
mod cert;
mod check;
mod database;
mod defrag;
mod endpoints;
mod get;
mod hashkv;
mod log;
mod login;
mod migrate;
mod new_directory;
mod preflight;
mod print;
pub mod range_flags;
pub mod responses;
mod restore;
mod salvage;
#[cfg(test)]
mod sample;
mod sealed;
mod security;
mod status;
mod tree;
mod verify;
mod version;

pub use backup::backup as backup_directory;
pub use defrag::defragment_directory;
pub use endpoints::{endpoints, without_passwords};
pub use login::credentials;
pub use restore::{FLAGS as SNAPSHOT_RESTORE_FLAGS, restore as snapshot_restore};
pub use sealed::warn_if_sealed;
pub use security::Security;
pub use status::status as snapshot_status;

use std::process::ExitCode;

/// Runs the command that the arguments of this process ask for.
pub fn main() -> ExitCode {
    os::memory::disable_huge_pages();
    cli::perform(cli::resolve(&tree::PROGRAM, cli::process_args()))
}
