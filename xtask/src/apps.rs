//! Collects the programs for the driver in `tests/interop/src/bin/apps` and runs it.

use crate::{conda, process, tools};
use anyhow::ensure;
use std::process::Command;

/// Migrates the cluster of Vault, Traefik and CoreDNS from Go etcd `release` to oxetcd, then kills its leader.
///
/// # Errors
/// When a program cannot be built or installed, or a check fails.
pub fn run(release: &str) -> anyhow::Result<()> {
    let bin = match std::env::var_os("OXETCD_BIN") {
        Some(bin) => std::path::absolute(bin)?,
        None => process::build(&["--bin=etcd"])?,
    };
    ensure!(bin.join("etcd").is_file(), "{} has no etcd; check OXETCD_BIN", bin.display());
    let programs = [
        process::build(&["--bin=apps"])?.join("apps"),
        tools::go_reference(&format!("etcd-{release}"))?,
        conda::pinned("vault", "vault=2.0.1")?,
        conda::pinned("traefik", "traefik=3.7.1")?,
        conda::pinned("coredns", "coredns=1.8.4")?,
    ];
    // With only loopback, the applications reach no other host, whatever their defaults are.
    let mut isolated = Command::new("unshare");
    isolated.args(["--net", "--map-root-user", "sh", "-c", r#"ip link set lo up && exec "$@""#, "sh"]);
    process::run(isolated.args(programs).env("OXETCD_BIN", bin))
}
