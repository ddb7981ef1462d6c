//! Collects the programs for the driver in `tests/kubernetes` and runs it.

use crate::{conda, dist, process, tools};
use anyhow::{Context, ensure};
use std::path::Path;
use std::process::Command;

/// The conda-forge package with kubeadm. Its kube-apiserver is too old for all but the chart's test, so `tests/kubernetes/apiserver` pins
/// a newer one.
pub const PACKAGE: &str = "kubernetes-server=1.34.3";

/// Migrates the cluster of a kube-apiserver from Go etcd `release` to oxetcd and back. The default is the release that
/// kubeadm installs. With `uses_standby` it moves between sites instead.
///
/// # Errors
/// When a program cannot be built or installed, or a check fails.
pub fn run(release: Option<String>, uses_standby: bool) -> anyhow::Result<()> {
    let kubeadm = conda::program("kubeadm", PACKAGE)?;
    let release = release.map_or_else(|| release_installed_by(&kubeadm), Ok)?;
    eprintln!("kubernetes: building Go etcd {release} and the driver");
    let go_etcd = tools::go_reference(&format!("etcd-{release}"))?;
    let bin = match std::env::var_os("OXETCD_BIN") {
        Some(bin) => std::path::absolute(bin)?,
        None => dist::binaries()?,
    };
    for program in ["etcd", "etcdctl", "etcdutl"] {
        ensure!(bin.join(program).is_file(), "{} has no {program}; check OXETCD_BIN", bin.display());
    }
    let directory = process::target().join("kubernetes").join(&release);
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
        ("--go-etcd", go_etcd),
        ("--kubeadm", kubeadm),
        ("--kube-apiserver", tools::go_program("kube-apiserver")?),
        ("--manual", process::root().join("docs/kubernetes.md")),
    ] {
        command.arg(flag).arg(path);
    }
    command.args(uses_standby.then_some("--standby"));
    let minor: Vec<&str> = release.split('.').take(2).collect();
    process::run(command.args(["--release", &minor.join(".")]))
}

/// The release in the tag of the etcd image that `kubeadm` installs.
fn release_installed_by(kubeadm: &Path) -> anyhow::Result<String> {
    // Without a Kubernetes version, kubeadm looks up the newest one on the internet.
    let version = process::output(Command::new(kubeadm).args(["version", "--output=short"]))?;
    let list = ["config", "images", "list", "--kubernetes-version", version.trim()];
    let images = process::output(Command::new(kubeadm).args(list))?;
    let release = images.lines().find_map(|image| image.split_once("/etcd:")?.1.split('-').next());
    Ok(release.with_context(|| format!("kubeadm lists no etcd image:\n{images}"))?.to_owned())
}
