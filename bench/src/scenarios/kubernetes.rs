//! A real kube-apiserver creates objects. The driver in `tests/kubernetes` runs it and the members (`benchmark.go`).

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};

use crate::harness::figures::OPERATIONS_PER_SECOND;
use crate::harness::process::Pid;
use crate::harness::run::Run;
use crate::harness::tools::KUBERNETES;
use crate::harness::usage::Usage;

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    let [driver, kubeadm, api_server] = KUBERNETES.map(|name| run.tools.path(name));
    let mut command = Command::new(driver?);
    for (flag, path) in [
        ("--benchmark", run.program.path.as_path()),
        ("--directory", run.shared.path()),
        ("--kubeadm", kubeadm?),
        ("--kube-apiserver", api_server?),
    ] {
        command.arg(flag).arg(path);
    }
    command.arg("--release=3.7").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut driver = command.spawn().context("start the Kubernetes driver")?;
    let measured = measure(run, &mut driver);
    let status = driver.wait()?;
    ensure!(status.success(), "the Kubernetes driver failed: {status}");
    measured
}

/// Closes the driver's input, which makes it stop its servers and exit.
fn measure(run: &mut Run<'_>, driver: &mut Child) -> anyhow::Result<()> {
    let (mut input, output) = driver.stdin.take().zip(driver.stdout.take()).context("both are pipes")?;
    let mut lines = BufReader::new(output).lines();
    let mut next_line = || anyhow::Ok(lines.next().context("the Kubernetes driver has exited")??);
    let members: Vec<i32> = serde_json::from_str(&next_line()?)?;
    let members = members.into_iter().map(Pid::new).collect::<anyhow::Result<Vec<_>>>()?;
    let objects = usize::try_from(run.extent.many.div_ceil(500))?;
    let before = Usage::of(&members)?;
    writeln!(input, "{objects}")?;
    let seconds: f64 = next_line()?.parse()?;
    run.add_cluster_costs(&Usage::of(&members)?.since(&before), objects);
    run.add("", OPERATIONS_PER_SECOND, objects as f64 / seconds);
    Ok(())
}
