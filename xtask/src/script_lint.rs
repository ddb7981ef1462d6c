//! Checks shell scripts with ShellCheck, the GitHub workflows with actionlint, and the dashboard with Biome and TypeScript.

use crate::prerequisites::{MICROMAMBA, NPM, SHELLCHECK};
use crate::{conda, process};
use std::process::Command;

/// Git pathspecs. The two that are excluded predate the check.
const SCRIPTS: [&str; 6] = [
    "*.sh",
    ".ci/install",
    ".cargo/rustc-wrapper",
    "packaging/debian/p*",
    ":!tests/e2e/src/cluster.sh",
    ":!*/dns_cluster.sh",
];

/// The dashboard's page, with the configuration of its checks.
const DASHBOARD: &str = "shell/etcdhttp/dashboard";
/// An npm package and the command that it provides. Neither has a dependency that is not pinned, and neither writes a file.
const DASHBOARD_CHECKS: [(&str, &[&str]); 2] = [
    ("@biomejs/biome@2.6.13", &["biome", "ci", "--error-on-warnings"]),
    ("typescript@7.1.2", &["tsc", "--checkJs", "--noEmit"]),
];

/// Runs all linters.
///
/// # Errors
/// Their findings.
pub fn run() -> anyhow::Result<()> {
    if SHELLCHECK.allows("the check of shell scripts")? {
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
    let mut cc = Command::new("cc");
    process::run(cc.current_dir(process::root()).args([
        "-fsyntax-only",
        "-Wall",
        "-Wextra",
        "-Werror",
        "tests/chart/pause.c",
    ]))?;
    if process::is_installed("actionlint") || MICROMAMBA.allows("the check of workflows")? {
        process::run(
            Command::new(conda::program("actionlint", "actionlint=1.7.12")?).current_dir(process::root()),
        )?;
    }
    if NPM.allows("the check of the dashboard")? {
        for (package, command) in DASHBOARD_CHECKS {
            let mut npm = Command::new("npm");
            npm.current_dir(process::root().join(DASHBOARD));
            process::run(
                npm.args(["exec", "--yes", "--ignore-scripts", "--package", package, "--"]).args(command),
            )?;
        }
    }
    Ok(())
}
