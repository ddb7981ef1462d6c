//! Programs from conda-forge, installed by micromamba into `target/tools`.

use crate::process;
use anyhow::ensure;
use std::path::PathBuf;
use std::process::Command;

/// `program` from `PATH`, or else from `package`, given as `name=version`.
///
/// # Errors
/// When it is in neither place and cannot be installed.
pub fn program(program: &str, package: &str) -> anyhow::Result<PathBuf> {
    if process::is_installed(program) { Ok(program.into()) } else { pinned(program, package) }
}

/// The path of `program` in `package`, whatever `PATH` has.
///
/// # Errors
/// When it cannot be installed.
pub fn pinned(program: &str, package: &str) -> anyhow::Result<PathBuf> {
    let prefix = process::target().join("tools").join(package.replace('=', "-"));
    let path = prefix.join("bin").join(program);
    if !path.exists() {
        ensure!(
            process::is_installed("micromamba"),
            "install micromamba, which fetches `{program}` from conda-forge"
        );
        eprintln!("installing {package} from conda-forge");
        let mut create = Command::new("micromamba");
        process::run(
            create
                .args(["create", "-qy", "--override-channels", "-c", "conda-forge", package, "-p"])
                .arg(prefix),
        )?;
    }
    Ok(path)
}
