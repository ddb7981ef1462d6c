//! Checks the lock files against the RustSec database with cargo-audit, which fetches it. Not a part of `cargo xtask ci`.

use crate::{conda, process};
use std::process::Command;

const LOCK_FILES: [&str; 2] = ["Cargo.lock", "tests/interop/rust-client/Cargo.lock"];

/// Runs `cargo audit` with `arguments` on each lock file.
///
/// # Errors
/// When the database cannot be fetched, or a locked crate has a known vulnerability.
pub fn run(arguments: &[String]) -> anyhow::Result<()> {
    let audit = conda::program("cargo-audit", "cargo-audit=0.22.1")?;
    LOCK_FILES.iter().try_for_each(|file| {
        process::run(
            Command::new(&audit).current_dir(process::root()).args(["audit", "--file", file]).args(arguments),
        )
    })
}
