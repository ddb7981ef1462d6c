//! Collects the programs for the scripts in `tests/patroni` and runs them.

use crate::{conda, process, tools};
use anyhow::{Context, ensure};
use std::path::PathBuf;
use std::process::Command;

/// Migrates the cluster of two Patroni nodes from Go etcd 3.5 to oxetcd, then kills the primary. Then fails over on
/// the v3 API, with a cluster from `etcdutl init` and auth.
///
/// # Errors
/// When a program cannot be built or installed, or a check fails.
pub fn run() -> anyhow::Result<()> {
    let bin = match std::env::var_os("OXETCD_BIN") {
        Some(bin) => std::path::absolute(bin)?,
        None => process::build(&["--bin=etcd", "--bin=etcdctl", "--bin=etcdutl"])?,
    };
    let (etcd, postgres) = (bin.join("etcd"), postgres_directory()?);
    ensure!(etcd.is_file(), "{} does not exist; check OXETCD_BIN", etcd.display());
    let script = |name: &str| Command::new(process::root().join("tests/patroni").join(name));
    process::run(script("run.sh").args([&tools::go_reference("etcd-3.5")?, &etcd, &postgres]))?;
    process::run(script("etcd3.sh").args([&tools::go_reference("etcd-3.7")?, &bin, &postgres]))
}

/// The directory of the server programs, which Debian keeps out of `PATH`.
fn postgres_directory() -> anyhow::Result<PathBuf> {
    let debian = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let directories = debian.map(|release| release.path().join("bin")).chain(std::env::split_paths(&path));
    let installed = directories.filter_map(|bin| bin.join("postgres").canonicalize().ok()).max();
    let postgres = installed.map_or_else(|| conda::program("postgres", "postgresql=17"), Ok)?;
    Ok(postgres.parent().context("postgres is in no directory")?.to_owned())
}
