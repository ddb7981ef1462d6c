//! A real kube-apiserver creates or reads objects. The driver in `tests/kubernetes` runs it and the members (`benchmark.go`).

use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use anyhow::{Context, ensure};

use crate::harness::cpu::Reading;
use crate::harness::figures::OPERATIONS_PER_SECOND;
use crate::harness::process::Pid;
use crate::harness::run::Run;
use crate::harness::tools::KUBERNETES;
use crate::harness::usage::Usage;

pub(crate) fn run(run: &mut Run<'_>) -> anyhow::Result<()> {
    drive(run, |run, driver| {
        let objects = usize::try_from(run.extent.many.div_ceil(500))?;
        let before = Usage::of(&driver.members)?;
        let seconds = driver.perform("create", objects)?;
        run.add_cluster_costs(&Usage::of(&driver.members)?.since(&before), objects);
        run.add("", OPERATIONS_PER_SECOND, objects as f64 / seconds);
        Ok(())
    })
}

/// One client reads a resource that nobody writes, while other keys get 200 writes a second.
pub(crate) fn consistent_reads(run: &mut Run<'_>) -> anyhow::Result<()> {
    drive(run, |run, driver| {
        let length_ms = usize::try_from(2 * run.length().as_millis())?;
        run.add("", "CPU of the API server before the reads, ms per second", driver.idle_cpu(length_ms)?);
        for kind in ["list", "get"] {
            run.add(kind, OPERATIONS_PER_SECOND, driver.perform(kind, length_ms)?);
        }
        run.add("", IDLE_API_SERVER, driver.idle_cpu(length_ms)?);
        Ok(())
    })
}

pub(crate) const IDLE_API_SERVER: &str = "CPU of the API server after the reads, ms per second";

struct Driver {
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
    members: Vec<Pid>,
    api_server: Pid,
}

impl Driver {
    /// Takes over the pipes of `child`, and waits until its servers run.
    fn attach(child: &mut Child) -> anyhow::Result<Self> {
        let (input, output) = child.stdin.take().zip(child.stdout.take()).context("both are pipes")?;
        let mut output = BufReader::new(output).lines();
        let pids: Vec<i32> = serde_json::from_str(&output.next().context(EXITED)??)?;
        let mut members = pids.into_iter().map(Pid::new).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Self { api_server: members.pop().context("no PIDs")?, members, input, output })
    }

    fn perform(&mut self, kind: &str, amount: usize) -> anyhow::Result<f64> {
        writeln!(self.input, "{}", serde_json::json!({ "Kind": kind, "Amount": amount }))?;
        Ok(self.output.next().context(EXITED)??.parse()?)
    }

    /// The API server's milliseconds of CPU per second beside the writes. It first gets `rest_ms` to finish its earlier work.
    fn idle_cpu(&mut self, rest_ms: usize) -> anyhow::Result<f64> {
        self.perform("nothing", rest_ms)?;
        let (before, length_ms) = (Reading::of(self.api_server)?, 4 * rest_ms);
        self.perform("nothing", length_ms)?;
        Ok(Reading::of(self.api_server)?.seconds_since(&before) * 1e6 / length_ms as f64)
    }
}

const EXITED: &str = "the Kubernetes driver has exited";

fn drive(
    run: &mut Run<'_>,
    measure: fn(&mut Run<'_>, &mut Driver) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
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
    // Closing its input makes it stop its servers and exit.
    let measured = Driver::attach(&mut driver).and_then(|mut driver| measure(run, &mut driver));
    let status = driver.wait()?;
    ensure!(status.success(), "the Kubernetes driver failed: {status}");
    measured
}
