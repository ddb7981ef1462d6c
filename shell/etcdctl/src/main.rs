//! The `etcdctl` program.

use std::process::ExitCode;

fn main() -> ExitCode {
    utl::cli::exit_on_stop_signals();
    ctl::main()
}
