//! `etcd gateway start` and `etcd grpc-proxy start`: programs between clients and members.
//!
//! Layer: shell, above `cli`, which reads their command lines as those of etcd's tools: flags only, no environment and no file.
//! The gateway forwards bytes and knows nothing of etcd (`forward`); the proxy speaks its API on both sides (`grpc_proxy`).

mod discovery;
mod forward;
mod gateway;
mod grpc_proxy;
mod splice;

use cli::{Command, Program};
use std::process::ExitCode;

/// The first words by which `etcd` is asked for one of these programs.
pub const COMMANDS: [&str; 2] = ["gateway", "grpc-proxy"];

/// The commands of `etcd`; see [`mod@cli::outline`].
pub const OUTLINE: &str = cli::outline!(PROGRAM);

/// Runs the command that the arguments of this process ask for, the first of which is one of [`COMMANDS`].
pub fn main() -> ExitCode {
    // A proxy has no state to save.
    cli::exit_on_stop_signals();
    cli::perform(cli::resolve(&PROGRAM, cli::process_args()))
}

static PROGRAM: Program = Program {
    root: &ROOT,
    has_titles: true,
    hides_global_flags: false,
    groups: &[],
    footer: "",
    rejects_empty_values: false,
};

static ROOT: Command = Command {
    name: "etcd",
    about: "The etcd server",
    commands: &[
        Command {
            name: "gateway",
            about: "TCP proxy that forwards client connections to members",
            commands: &[gateway::START],
            ..Command::EMPTY
        },
        Command {
            name: "grpc-proxy",
            about: "gRPC proxy that caches reads and coalesces watches",
            commands: &[grpc_proxy::START],
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// The service manager may not listen; a proxy that runs is worth more than one that says so.
fn tell_service_manager() {
    tracing::info!("notifying init daemon");
    match os::notify::ready() {
        Ok(_) => tracing::info!("successfully notified init daemon"),
        Err(error) => tracing::error!(%error, "failed to notify systemd for readiness"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_consistent() {
        cli::validate(&PROGRAM);
    }
}
