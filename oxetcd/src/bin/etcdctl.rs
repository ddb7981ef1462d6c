//! The `etcdctl` program.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::exit_on_stop_signals();
    ctl::main(&[utl::OUTLINE, proxy::OUTLINE])
}
