//! Runs `tests/model`: the exhaustive search over Raft and the rules of recovery.

use crate::process;
use std::process::Command;

/// Builds the model, and searches what `arguments` ask for.
///
/// # Errors
/// When the build fails, or a property is violated.
pub fn run(arguments: &[String]) -> anyhow::Result<()> {
    process::run(Command::new(process::build(&["--bin=raft-model"])?.join("raft-model")).args(arguments))
}

/// The short search.
///
/// # Errors
/// As [`run`].
pub fn ci() -> anyhow::Result<()> {
    run(&[])
}
