//! Helper programs that some scenarios need. `cargo xtask` asks which, builds them and passes their paths.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Tools {
    /// A helper program; `cargo xtask` passes those that are needed
    #[arg(long = "tool", value_name = "NAME=PATH", value_parser = parse)]
    paths: Vec<(String, PathBuf)>,
    /// Measures nothing: prints the names of the helper programs that are needed
    #[arg(long)]
    pub(crate) list_tools: bool,
}

impl Tools {
    pub(crate) fn path(&self, name: &str) -> anyhow::Result<&Path> {
        let given = self.paths.iter().rfind(|(known, _)| known == name);
        Ok(&given.with_context(|| format!("{name} is needed: pass --tool {name}=PATH"))?.1)
    }
}

fn parse(text: &str) -> anyhow::Result<(String, PathBuf)> {
    let (name, path) = text.split_once('=').context("expected NAME=PATH")?;
    Ok((name.to_owned(), path.into()))
}

/// The standard output of a command that has to succeed.
pub(crate) fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("start {:?}", command.get_program()))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed: {}", errors.lines().last().unwrap_or_default());
    Ok(String::from_utf8(output.stdout)?)
}

/// etcd's own load generator.
pub(crate) const BENCHMARK: &str = "benchmark";
/// `tests/interop/go/v3.7/cmd/slowfsync`.
pub(crate) const SLOW_FSYNC: &str = "slowfsync";
/// The driver in `tests/kubernetes`, and the programs that it runs.
pub(crate) const KUBERNETES: [&str; 3] = ["kubernetes-driver", "kubeadm", "kube-apiserver"];
/// Takes no path: each server has its own, in its directory.
pub(crate) const ETCDCTL: &str = "etcdctl";
