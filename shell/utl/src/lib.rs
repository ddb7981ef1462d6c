//! `etcdutl`: work on the files of a stopped member. `etcdctl` runs a few of these commands too.
//!
//! Layer: shell.
//! Commands that look at a database file open it for reading only, where Go etcd writes to what it hashes. Those that
//! make or change files do it by jobs of core, and report success only when everything is durable.

mod analyze;
mod backup;
mod cert;
mod check;
mod check_rules;
mod database;
mod defrag;
mod get;
mod hashkv;
mod log;
mod member_file;
mod migrate;
mod new_directory;
mod preflight;
mod print;
mod restore;
mod salvage;
#[cfg(test)]
mod sample;
mod sealed;
mod status;
mod stored_keys;
mod tree;
mod variables;
mod verify;
mod version;

pub use backup::backup as backup_directory;
pub use defrag::defragment_directory;
pub use restore::{FLAGS as SNAPSHOT_RESTORE_FLAGS, restore as snapshot_restore};
pub use sealed::warn_if_sealed;
pub use status::status as snapshot_status;

use std::process::ExitCode;

/// The commands of this program; see [`mod@cli::outline`].
pub const OUTLINE: &str = cli::outline!(tree::PROGRAM);

/// Runs the command that the arguments of this process ask for. `others` are the outlines of the other programs.
pub fn main(others: &[&str]) -> ExitCode {
    os::memory::disable_huge_pages();
    let code = cli::perform(cli::resolve(&tree::PROGRAM, cli::process_args()));
    cli::outline::redirect(&tree::PROGRAM, cli::process_args(), others);
    code
}
