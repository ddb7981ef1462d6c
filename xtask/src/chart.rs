//! Checks the Helm chart: statically in CI, and under a kubelet with `tests/chart/node.sh`.

mod lint;

pub use lint::ci;

use crate::{conda, debian, dist, kubernetes, process, tools};
use anyhow::Context;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

/// What `cargo xtask chart` runs.
#[derive(clap::Args)]
pub struct Options {
    /// Scenarios of docs/internals/chart-tests.md, such as `scaling` or only `scaling/rendered`; by default all.
    scenarios: Vec<String>,
    /// Tests this image archive of `cargo xtask dist` instead of one with the test build.
    #[arg(long)]
    image: Option<PathBuf>,
    /// How many scenarios run at a time; half as many of those that limit write stalls.
    #[arg(long, default_value_t = 8)]
    jobs: u8,
    /// Opens a shell on the node instead, with kubectl and helm.
    #[arg(long, conflicts_with = "scenarios")]
    shell: bool,
}

/// Runs the scenarios on a Kubernetes node of their own.
///
/// # Errors
/// When a program cannot be built or fetched, or a check fails.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let image =
        options.image.as_ref().map_or_else(dist::test_image, |image| Ok(std::path::absolute(image)?))?;
    let (directory, mut programs) = (process::target().join("chart"), Vec::new());
    for name in ["kubeadm", "kubelet", "kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
        programs.push((name, conda::pinned(name, kubernetes::PACKAGE)?));
    }
    let containerd = debian::unpack("containerd")?.join("usr/bin");
    programs
        .extend(["containerd", "containerd-shim-runc-v2", "ctr"].map(|name| (name, containerd.join(name))));
    programs.extend([
        ("kubectl", conda::pinned("kubectl", "kubernetes-client=1.34.3")?),
        ("coredns", conda::pinned("coredns", "coredns=1.8.4")?),
        ("helm", helm()?),
        ("runc", debian::unpack("runc")?.join("usr/sbin/runc")),
        ("busybox", debian::unpack("busybox-static")?.join("bin/busybox")),
        ("previous-etcd", crate::runbooks::last_release()?.join("etcd")),
        ("go-etcd", tools::go_reference("etcd-3.6.5")?),
        ("go-etcd-3.5", tools::go_reference("etcd-3.5")?),
        ("go-etcdctl-3.5", tools::go_reference("etcdctl-3.5")?),
    ]);
    let _missing = std::fs::remove_dir_all(&directory);
    std::fs::create_dir_all(directory.join("bin"))?;
    programs.iter().try_for_each(|(name, path)| symlink(path, directory.join("bin").join(name)))?;
    symlink(debian::unpack("containernetworking-plugins")?.join("usr/lib/cni"), directory.join("cni"))?;
    std::fs::copy(&image, directory.join("oxetcd.tar"))
        .with_context(|| format!("cannot read {}", image.display()))?;
    let mut node = Command::new(process::root().join("tests/chart/node.sh"));
    node.arg(&directory);
    if options.shell {
        node.args(["env", "--chdir"]).arg(process::root()).arg("bash");
    } else {
        node.arg(tools::go_program("chart")?).arg("--root").arg(process::root());
        node.arg(format!("--jobs={}", options.jobs)).args(["--last-release", crate::runbooks::LAST_RELEASE]);
        node.arg(format!("--image=localhost/oxetcd:{}", dist::etcd_tag()?)).args(&options.scenarios);
    }
    process::run(&mut node)
        .with_context(|| format!("the logs are in {}", directory.join("log").display()))?;
    // The volumes take about 12 GB.
    Ok(std::fs::remove_dir_all(directory.join("state"))?)
}

fn helm() -> anyhow::Result<PathBuf> {
    conda::pinned("helm", "kubernetes-helm=4.2.0")
}
