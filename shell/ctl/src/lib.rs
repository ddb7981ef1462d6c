//! `etcdctl`: the command line of a running cluster.
//!
//! Layer: shell, above `client` (RPCs), `cli` (command lines) and `utl` (offline files).
//! Every command of the original is in its table (`tree`).
//! Output is byte for byte that of etcdctl 3.7.5; the deliberate differences are in `docs/internals/differences.md`.

mod alarm;
mod auth;
mod check;
mod commands;
mod compaction;
mod context;
mod del;
mod diff;
mod discovery;
mod doctor;
mod downgrade;
mod elect;
mod endpoint;
mod exec;
mod export;
mod get;
mod import;
mod interrupt;
mod lease;
mod legacy;
mod lock;
mod log;
mod login;
mod ls;
mod make_mirror;
mod member;
mod member_facts;
mod output;
mod print;
mod put;
mod role;
#[cfg(test)]
mod security_test;
mod session;
mod snapshot;
mod standby;
mod top;
mod tree;
mod txn;
mod upkeep;
mod user;
mod v2_backup;
mod version;
mod watch;

use std::process::ExitCode;

/// The commands of this program; see [`mod@cli::outline`].
pub const OUTLINE: &str = cli::outline!(tree::PROGRAM);

/// Runs the command that the arguments of this process ask for. `others` are the outlines of the other programs.
pub fn main(others: &[&str]) -> ExitCode {
    let args = cli::process_args();
    if args == [b"--version"] {
        version::print_all();
        return ExitCode::SUCCESS;
    }
    if let [first, variable] = args.as_slice()
        && first == os::Watchdog::ARGUMENT.as_bytes()
    {
        os::Watchdog::run(variable);
        return ExitCode::SUCCESS;
    }
    if std::env::var_os(legacy::API_VARIABLE).is_some_and(|api| api == "2")
        && let Some(resolved) = v2_backup::resolve(&args)
    {
        return cli::perform(resolved);
    }
    let code = cli::perform(cli::try_resolve(&tree::PROGRAM, args.clone()).unwrap_or_else(legacy::with_hint));
    cli::outline::redirect(&tree::PROGRAM, args, others);
    code
}
