//! The `etcdutl` program.

use std::process::ExitCode;

fn main() -> ExitCode {
    cli::exit_on_stop_signals();
    utl::main(&[ctl::OUTLINE, proxy::OUTLINE])
}
