//! What no server can be better than on this machine: a sync, a call that does nothing, a loader without a server.

use std::ffi::OsStr;
use std::fs::File;
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

use crate::harness::frames::{self, Event};
use crate::harness::load::{Kind, Load};
use crate::harness::process::{Pid, cpu_seconds, free_ports};
use crate::harness::run::{Extent, OPERATIONS_PER_SECOND};
use crate::harness::target::{Target, runtime};
use crate::report::results::{Figures, P50, median};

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

/// A file that grows no more, to be synced page by page.
pub(crate) struct Synced {
    file: File,
    syncs: u64,
}

impl Synced {
    const PAGES: u64 = 256;
    const PAGE: [u8; 4096] = [7; 4096];

    pub(crate) fn create(path: &Path) -> std::io::Result<Synced> {
        let file = File::create(path)?;
        (0..Synced::PAGES).try_for_each(|number| file.write_all_at(&Synced::PAGE, number * 4096))?;
        file.sync_all()?;
        Ok(Synced { file, syncs: 0 })
    }

    /// Writes the next 4 KiB and waits until they are on the disk.
    pub(crate) fn sync(&mut self) -> std::io::Result<()> {
        self.file.write_all_at(&Synced::PAGE, self.syncs % Synced::PAGES * 4096)?;
        self.syncs += 1;
        self.file.sync_data()
    }
}

/// The median time of a sync after 4 KiB were written over what a file had.
pub(crate) fn sync_ms(extent: &Extent) -> anyhow::Result<f64> {
    let path = extent.dir.join("sync");
    let mut file = Synced::create(&path)?;
    let (begin, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || begin.elapsed().as_secs_f64() < extent.seconds / 20.0 {
        let began = Instant::now();
        file.sync()?;
        times.push(began.elapsed().as_secs_f64() * 1000.0);
    }
    std::fs::remove_file(path)?;
    Ok(median(&times).unwrap_or_default())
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

/// Answers every call with an empty message, and looks at nothing.
pub(crate) fn sink(address: SocketAddr) -> anyhow::Result<()> {
    runtime()?.block_on(async {
        let listener = TcpListener::bind(address).await?;
        loop {
            let (socket, _) = listener.accept().await?;
            // A connection that breaks off is somebody else's trouble.
            tokio::task::spawn_local(async { drop(swallow(socket).await) });
        }
    })
}

async fn swallow(mut socket: TcpStream) -> anyhow::Result<()> {
    socket.set_nodelay(true)?;
    let mut input = Vec::with_capacity(64 * 1024);
    while input.len() < frames::PREFACE.len() {
        ensure!(socket.read_buf(&mut input).await? > 0, "no preface");
    }
    input.drain(..frames::PREFACE.len());
    let (mut out, mut received_bytes) = (Vec::new(), 0);
    frames::settings(&mut out);
    loop {
        let mut taken = 0;
        while let Some((length, event)) = frames::next(&input[taken..], &mut out)? {
            taken += length;
            if let Event::Data { stream_id, bytes, is_end } = event {
                received_bytes += bytes;
                if is_end {
                    frames::answer(&mut out, stream_id);
                }
            }
        }
        input.drain(..taken);
        if received_bytes > 0 {
            frames::window_update(&mut out, 0, std::mem::take(&mut received_bytes));
        }
        socket.write_all(&out).await?;
        out.clear();
        if socket.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
    }
}
