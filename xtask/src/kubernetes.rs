//! Collects the programs for the driver in `tests/kubernetes` and runs it.

use crate::{conda, dist, process, tools};
use anyhow::ensure;
use std::process::Command;

/// The conda-forge package with kubeadm and kube-apiserver.
pub const PACKAGE: &str = "kubernetes-server=1.34.3";

/// Migrates the cluster of a kube-apiserver from Go etcd `release` to oxetcd and back.
///
/// # Errors
/// When a program cannot be built or installed, or a check fails.
pub fn run(release: &str) -> anyhow::Result<()> {
    let bin = match std::env::var_os("OXETCD_BIN") {
        Some(bin) => std::path::absolute(bin)?,
        None => dist::binaries()?,
    };
    for program in ["etcd", "etcdctl", "etcdutl"] {
        ensure!(bin.join(program).is_file(), "{} has no {program}; check OXETCD_BIN", bin.display());
    }
    eprintln!("kubernetes: building the driver and Go etcd {release}");
    let directory = process::target().join("kubernetes").join(release);
    if directory.exists() {
        std::fs::remove_dir_all(&directory)?;
    }
    std::fs::create_dir_all(&directory)?;
    let (source, driver) = (process::root().join("tests/kubernetes"), directory.join("driver"));
    process::run(process::go(&source).args(["test", "."]))?;
    process::run(process::go(&source).args(["build", "-buildvcs=false", "-o"]).arg(&driver))?;
    let mut command = Command::new(driver);
    for (flag, path) in [
        ("--directory", directory),
        ("--oxetcd", bin),
        ("--go-etcd", tools::go_reference(&format!("etcd-{release}"))?),
        ("--kubeadm", conda::program("kubeadm", PACKAGE)?),
        ("--kube-apiserver", conda::program("kube-apiserver", PACKAGE)?),
        ("--manual", process::root().join("docs/kubernetes.md")),
    ] {
        command.arg(flag).arg(path);
    }
    process::run(command.args(["--release", release]))
}
