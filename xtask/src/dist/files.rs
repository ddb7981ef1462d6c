//! Staging and archiving of files, with modes and metadata that do not depend on the build machine.

use crate::process;
use anyhow::Context;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

const CHECKSUMS: &str = "SHA256SUMS";

pub(super) fn chmod(path: &Path, mode: u32) -> anyhow::Result<()> {
    Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
}

/// Creates a directory and its missing parents, whatever the umask.
pub(super) fn mkdir(path: &Path) -> anyhow::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    path.parent().map(mkdir).transpose()?;
    fs::create_dir(path).with_context(|| format!("cannot create {}", path.display()))?;
    chmod(path, 0o755)
}

/// Makes `path` an empty directory.
pub(super) fn empty(path: PathBuf) -> anyhow::Result<PathBuf> {
    if path.exists() {
        fs::remove_dir_all(&path)?;
    }
    mkdir(&path).map(|()| path)
}

pub(super) fn write(path: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    path.parent().map(mkdir).transpose()?;
    fs::write(path, content).with_context(|| format!("cannot write {}", path.display()))?;
    chmod(path, 0o644)
}

pub(super) fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// The names in a directory, sorted.
pub(super) fn names(directory: &Path) -> anyhow::Result<Vec<OsString>> {
    let entries = fs::read_dir(directory).with_context(|| format!("cannot list {}", directory.display()))?;
    let mut names = entries.map(|entry| Ok(entry?.file_name())).collect::<anyhow::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

/// Copies a file, or merges a directory into `to`.
pub(super) fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    if from.is_dir() {
        return names(from)?.iter().try_for_each(|name| copy(&from.join(name), &to.join(name)));
    }
    write(to, read(from)?)?;
    chmod(to, if from.metadata()?.permissions().mode() & 0o100 == 0 { 0o644 } else { 0o755 })
}

/// Archives the contents of `root`, compressed as the name of `archive` says.
pub(super) fn tar(root: &Path, archive: &Path, epoch: u64) -> anyhow::Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", &format!("--mtime=@{epoch}")]);
    process::run(tar.arg("-caf").arg(archive).arg("-C").arg(root).args(names(root)?))
}

/// Replaces a file by its `.gz`.
pub(super) fn gzip(path: &Path) -> anyhow::Result<()> {
    process::run(Command::new("gzip").arg("-9n").arg(path))
}

pub(super) fn sha256(path: &Path) -> anyhow::Result<String> {
    let line = process::output(Command::new("sha256sum").stdin(fs::File::open(path)?))?;
    Ok(line.chars().take(64).collect())
}

/// Lists every file of `directory` for `sha256sum -c`.
pub(super) fn write_checksums(directory: &Path) -> anyhow::Result<()> {
    let listed =
        names(directory)?.into_iter().filter(|name| name != CHECKSUMS && directory.join(name).is_file());
    write(
        &directory.join(CHECKSUMS),
        process::output(Command::new("sha256sum").current_dir(directory).args(listed))?,
    )
}
