//! Programs from Debian's packages, unpacked into `target/tools`. Installing a package would also start its service.

use crate::process;
use anyhow::Context;
use std::path::PathBuf;
use std::process::Command;

/// The root of the files of `package`.
///
/// # Errors
/// When it cannot be fetched.
pub fn unpack(package: &str) -> anyhow::Result<PathBuf> {
    let root = process::target().join("tools").join(format!("debian-{package}"));
    if root.is_dir() {
        return Ok(root);
    }
    eprintln!("fetching Debian's {package}");
    let download = root.with_extension("download");
    let _missing = std::fs::remove_dir_all(&download);
    std::fs::create_dir_all(&download)?;
    process::run(Command::new("apt-get").current_dir(&download).args(["download", "-qq", package]))
        .with_context(|| format!("cannot fetch {package}; run `apt-get update`"))?;
    let file = std::fs::read_dir(&download)?.next().context("apt-get downloaded no package")??.path();
    process::run(Command::new("dpkg-deb").arg("--extract").arg(file).arg(download.join("root")))?;
    std::fs::rename(download.join("root"), &root)?;
    std::fs::remove_dir_all(&download)?;
    Ok(root)
}
