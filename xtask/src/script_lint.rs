//! Checks shell scripts with ShellCheck and the GitHub workflows with actionlint.

use crate::{conda, process, tools};
use std::process::Command;

/// Git pathspecs. The two that are excluded predate the check.
const SCRIPTS: [&str; 4] = ["*.sh", "packaging/debian/p*", ":!*/book_cluster.sh", ":!*/dns_cluster.sh"];

/// Runs both linters.
///
/// # Errors
/// Their findings.
pub fn run() -> anyhow::Result<()> {
    if tools::has("shellcheck", "the check of shell scripts")? {
        let scripts =
            process::output(Command::new("git").current_dir(process::root()).arg("ls-files").args(SCRIPTS))?;
        let mut shellcheck = Command::new("shellcheck");
        process::run(
            shellcheck
                .current_dir(process::root())
                .args(["-x", "--source-path=SCRIPTDIR"])
                .args(scripts.lines()),
        )?;
    }
    if process::is_installed("actionlint") || tools::has("micromamba", "the check of workflows")? {
        process::run(
            Command::new(conda::program("actionlint", "actionlint=1.7.12")?).current_dir(process::root()),
        )?;
    }
    Ok(())
}
