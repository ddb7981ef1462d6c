//! What no server can beat on this machine: an fsync, an RPC that does nothing, the load generator alone.

use std::ffi::OsStr;
use std::net::SocketAddr;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::time::sleep;

use crate::harness::disk::sync_ms;
use crate::harness::extent::Extent;
use crate::harness::figures::{Figures, OPERATIONS_PER_SECOND, P50};
use crate::harness::load::{Kind, Load};
use crate::harness::process::{Pid, cpu_seconds};
use crate::harness::server::free_ports;
use crate::harness::target::{Target, runtime};

/// Measures all of them.
pub(crate) fn measure(extent: &Extent) -> anyhow::Result<Figures> {
    let mut figures = Figures::default();
    figures.add("fdatasync of 4 KiB, ms".to_owned(), sync_ms(extent)?);
    for (name, arguments) in [
        ("no-op RPCs", &["null"][..]),
        ("no-op RPCs through a second thread", &["null", "--through-thread"]),
        ("load generator alone", &["sink"]),
    ] {
        measure_calls(name, arguments, extent, &mut figures)?;
    }
    let path = extent.dir.join("synced");
    let synced = [OsStr::new("null"), OsStr::new("--sync-to"), path.as_os_str()];
    for (name, arguments) in
        [("one client, no-op RPCs", &synced[..1]), ("one client, fdatasync on a second thread", &synced)]
    {
        measure_one(name, arguments, extent, &mut figures)?;
    }
    std::fs::remove_file(path)?;
    Ok(figures)
}

/// This program itself as a server, until it is dropped.
struct Running {
    child: Child,
    address: SocketAddr,
}

impl Running {
    fn start(arguments: &[impl AsRef<OsStr>]) -> anyhow::Result<Running> {
        let address = free_ports(1)?[0];
        let mut command = Command::new(std::env::current_exe()?);
        let child = command.args(arguments).arg(address.to_string()).spawn()?;
        let running = Running { child, address };
        let began = Instant::now();
        while std::net::TcpStream::connect(address).is_err() {
            ensure!(began.elapsed() < Duration::from_secs(10), "a floor does not listen on {address}");
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(running)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _killed = self.child.kill();
        let _status = self.child.wait();
    }
}

/// How long a client waits that is alone.
fn measure_one(
    name: &str,
    arguments: &[&OsStr],
    extent: &Extent,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let server = Running::start(arguments)?;
    let load = Load::new(Kind::Put, &Target::plain(server.address), 1, 1);
    let latencies = runtime()?.block_on(load.run(async |calls| {
        sleep(Duration::from_secs_f64(extent.seconds / 4.0)).await;
        calls.take()
    }))?;
    figures.add(format!("{name}: {P50}"), latencies.exceeded_by_ms(2));
    Ok(())
}

/// What the calls of many clients cost.
fn measure_calls(
    name: &str,
    arguments: &[&str],
    extent: &Extent,
    figures: &mut Figures,
) -> anyhow::Result<()> {
    let server = Running::start(arguments)?;
    let pids = [Pid::new(i32::try_from(server.child.id())?)?, Pid::own()];
    let load = Load::new(Kind::Put, &Target::plain(server.address), 1000, 100);
    let length = Duration::from_secs_f64(extent.seconds / 4.0);
    let (calls, cpu) = runtime()?.block_on(load.run(async |calls| {
        sleep(length / 10).await;
        let before = pids.map(cpu_seconds);
        calls.take()?;
        sleep(length).await;
        let (calls, after) = (calls.take()?.calls() as f64, pids.map(cpu_seconds));
        let [server, own] = after
            .into_iter()
            .zip(before)
            .map(|(after, before)| Ok(after? - before?))
            .collect::<anyhow::Result<Vec<_>>>()?[..]
        else {
            unreachable!("two were asked for")
        };
        Ok((calls, [server, own]))
    }))?;
    figures.add(format!("{name}: {OPERATIONS_PER_SECOND}"), calls / length.as_secs_f64());
    figures.add(format!("{name}: server CPU, us per operation"), cpu[0] * 1e6 / calls);
    figures.add(format!("{name}: load generator CPU, us per operation"), cpu[1] * 1e6 / calls);
    Ok(())
}
