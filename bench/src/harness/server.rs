//! Servers as child processes: how they are started, stopped and asked for metrics.

use std::fs::File;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use rustix::process::{WaitId, WaitIdOptions, waitid};

use crate::harness::cgroup::Cgroup;
use crate::harness::failure;
use crate::harness::load::read_once;
use crate::harness::pki::Pki;
use crate::harness::process::{Pid, field, keep_to, processors};
use crate::harness::target::Target;
use crate::harness::tools::{SLOW_FSYNC, Tools};

/// A program to be measured, with flags of its own and what its environment has beside ours.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) path: PathBuf,
    pub(crate) flags: Vec<&'static str>,
    pub(crate) environment: Vec<(&'static str, &'static str)>,
}

impl Program {
    /// Without flags or environment variables of its own.
    pub(crate) fn new(path: &Path) -> Program {
        Program { path: path.to_owned(), flags: Vec::new(), environment: Vec::new() }
    }

    /// The etcdctl in the server's directory: `etcdctl-3.7` for `etcd-3.7`.
    pub(crate) fn etcdctl(&self) -> PathBuf {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        self.path.with_file_name(format!("etcdctl{}", name.strip_prefix("etcd").unwrap_or_default()))
    }
}

/// How servers are started.
#[derive(Clone, Copy)]
pub(crate) struct Setting<'a> {
    pub(crate) members: usize,
    /// Whether clients speak with TLS.
    pub(crate) is_encrypted: bool,
    /// For mTLS on the client and peer ports.
    pub(crate) pki: Option<&'a Pki>,
    /// Servers get one processor, this process another one.
    pub(crate) is_pinned: bool,
    /// Initially added to every fsync; `None` runs the servers without the means to delay them.
    pub(crate) fsync_delay: Option<Duration>,
    /// For a sole member, instead of an empty directory. It outlives the server.
    pub(crate) data_dir: Option<&'a Path>,
    /// For a sole member.
    pub(crate) cgroup: Option<&'a Cgroup>,
    pub(crate) flags: &'a [&'a str],
}

impl Setting<'_> {
    fn peer_url(&self, address: SocketAddr) -> String {
        format!("{}://{address}", if self.pki.is_some() { "https" } else { "http" })
    }
}

/// A server with a data directory of its own. Dropping it kills the process, leaves the server log to the run and
/// removes the directory.
pub(crate) struct Server {
    command: Command,
    child: Child,
    pub(crate) target: Target,
    dir: PathBuf,
    /// Its entry in `--initial-cluster`.
    listed: String,
}

impl Server {
    /// Starts the members of a new cluster on free loopback ports and empty directories under `parent`. They are not
    /// ready yet.
    pub(crate) fn start(
        program: &Program,
        tools: &Tools,
        parent: &Path,
        setting: &Setting,
    ) -> anyhow::Result<Vec<Server>> {
        let ports = free_ports(2 * setting.members)?;
        let members: Vec<[SocketAddr; 2]> = ports.as_chunks().0.to_vec();
        let listed = members
            .iter()
            .enumerate()
            .map(|(number, [_, peer])| format!("m{number}={}", setting.peer_url(*peer)));
        let cluster = listed.collect::<Vec<_>>().join(",");
        let processors = processors()?;
        if setting.is_pinned {
            ensure!(processors.len() > 1, "this needs two processors");
            keep_to(&processors[..1])?;
        }
        let start = |(number, ports): (usize, &[SocketAddr; 2])| {
            Self::start_member(program, tools, parent, (&format!("m{number}"), *ports), &cluster, setting)
        };
        let servers = members.iter().enumerate().map(start).collect();
        if setting.is_pinned {
            keep_to(&processors[1..2])?;
        }
        servers
    }

    /// Starts a new member of the cluster of `members`, after `add` has announced its peer URL.
    pub(crate) fn join(
        program: &Program,
        tools: &Tools,
        parent: &Path,
        setting: &Setting,
        members: &[Server],
        add: impl FnOnce(String) -> anyhow::Result<()>,
    ) -> anyhow::Result<Server> {
        let ports = free_ports(2)?;
        add(setting.peer_url(ports[1]))?;
        let others = members.iter().map(|member| member.listed.clone());
        let cluster =
            others.chain([format!("new={}", setting.peer_url(ports[1]))]).collect::<Vec<_>>().join(",");
        Self::start_member(program, tools, parent, ("new", [ports[0], ports[1]]), &cluster, setting)
    }

    /// `ports` are those of clients and of peers.
    fn start_member(
        program: &Program,
        tools: &Tools,
        parent: &Path,
        (name, [client, peer]): (&str, [SocketAddr; 2]),
        cluster: &str,
        setting: &Setting,
    ) -> anyhow::Result<Server> {
        let dir = parent.join(format!("bench-{}", client.port()));
        std::fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
        let log = File::create(dir.join("log"))?;
        let peer_url = setting.peer_url(peer);
        let (client_url, target) = match setting.pki {
            Some(pki) => (format!("https://{client}"), Target::authenticated(client, pki)?),
            None if setting.is_encrypted => (format!("https://{client}"), Target::encrypted(client)?),
            None => (format!("http://{client}"), Target::plain(client)),
        };
        let mut command =
            setting.cgroup.map_or_else(|| Command::new(&program.path), |it| it.command(&program.path));
        if let Some(delay) = setting.fsync_delay {
            command = Command::new(tools.path(SLOW_FSYNC)?);
            command.arg(write_fsync_delay(&dir, delay)?).arg(&program.path);
        }
        command
            .args(["--name", name, "--data-dir"])
            .arg(setting.data_dir.unwrap_or(&dir.join("data")))
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .args(["--initial-cluster", cluster])
            .args(setting.is_encrypted.then_some("--auto-tls"))
            .args(setting.pki.map(Pki::flags).unwrap_or_default())
            .args(setting.flags)
            .args(&program.flags)
            .envs(program.environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        let child = command.spawn().with_context(|| format!("start {:?}", command.get_program()))?;
        Ok(Server { command, child, target, dir, listed: format!("{name}={peer_url}") })
    }

    /// Waits until a server that was just started answers a linearizable read.
    pub(crate) fn wait_until_it_serves(&mut self) -> anyhow::Result<()> {
        let begin = Instant::now();
        while read_once(&self.target).is_err() {
            self.check_alive()?;
            ensure!(begin.elapsed() < START_MAX, "no read succeeded within {START_MAX:?}");
            std::thread::sleep(Duration::from_micros(500));
        }
        Ok(())
    }

    /// Changes the [`Setting::fsync_delay`] of a running server.
    pub(crate) fn delay_fsyncs(&self, delay: Duration) -> anyhow::Result<()> {
        write_fsync_delay(&self.dir, delay).map(drop)
    }

    /// Ends the process in order.
    pub(crate) fn stop(&mut self) -> anyhow::Result<()> {
        self.stop_and_inspect(|| ())
    }

    /// As [`Server::stop`]. `inspect` runs after the exit, while `/proc` still has the final counters.
    pub(crate) fn stop_and_inspect(&mut self, inspect: impl FnOnce()) -> anyhow::Result<()> {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)?;
        waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT)?;
        inspect();
        self.child.wait()?;
        Ok(())
    }

    /// Ends the process at once.
    pub(crate) fn kill(&mut self) -> anyhow::Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Starts the program again on the same directory and ports.
    pub(crate) fn start_again(&mut self) -> anyhow::Result<()> {
        self.child = self.command.spawn().context("start again")?;
        Ok(())
    }

    /// From now on the program runs in `cgroup`, and with fsync.
    pub(crate) fn start_in(&mut self, cgroup: &Cgroup) -> anyhow::Result<()> {
        self.start_durably(cgroup.command(Path::new(self.command.get_program())))
    }

    /// From now on the program runs without [`NO_FSYNC`].
    pub(crate) fn start_with_fsync(&mut self) -> anyhow::Result<()> {
        self.start_durably(Command::new(self.command.get_program()))
    }

    fn start_durably(&mut self, mut command: Command) -> anyhow::Result<()> {
        let log = File::options().append(true).open(self.dir.join("log"))?;
        command.args(self.command.get_args().filter(|argument| *argument != NO_FSYNC));
        command.envs(self.command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.command = command;
        self.start_again()
    }

    pub(crate) fn pid(&self) -> anyhow::Result<Pid> {
        Pid::new(i32::try_from(self.child.id())?)
    }

    /// The value of a metric without labels.
    pub(crate) async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        let metrics = String::from_utf8(self.target.get("/metrics").await?)?;
        field(&metrics, &format!("{name} "))
    }

    /// The sum of the series of a metric with labels.
    pub(crate) async fn metric_sum(&self, name: &str) -> anyhow::Result<f64> {
        let (metrics, start) = (String::from_utf8(self.target.get("/metrics").await?)?, format!("{name}{{"));
        let series = metrics.lines().filter(|line| line.starts_with(&start));
        series.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?)).sum()
    }

    /// Its `member` directory, unless [`Setting::data_dir`] was given.
    pub(crate) fn member_dir(&self) -> PathBuf {
        self.dir.join("data/member")
    }

    /// Fails if the process has ended, with the end of its log.
    pub(crate) fn check_alive(&mut self) -> anyhow::Result<()> {
        if let Some(status) = self.child.try_wait()? {
            let log = std::fs::read_to_string(self.dir.join("log")).unwrap_or_default();
            let last = log.lines().last().unwrap_or_default();
            bail!("server ended with {status}: {last}");
        }
        Ok(())
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // It may have ended already, and a directory that stays is only untidy.
        let _killed = self.child.kill();
        let _status = self.child.wait();
        let name = self.listed.split('=').next().unwrap_or_default();
        let kept = failure::log_path(&self.dir, &format!("{name}-{}", self.target.address.port()));
        let _moved = std::fs::rename(self.dir.join("log"), kept);
        let _removed = std::fs::remove_dir_all(&self.dir);
    }
}

/// Atomically replaces the file from which `slowfsync` reads the delay, and returns its path.
fn write_fsync_delay(dir: &Path, delay: Duration) -> anyhow::Result<PathBuf> {
    let (temporary, path) = (dir.join("fsync-delay.tmp"), dir.join("fsync-delay"));
    std::fs::write(&temporary, format!("{}us", delay.as_micros()))?;
    std::fs::rename(temporary, &path)?;
    Ok(path)
}

/// Ports on loopback that nobody uses at the moment.
pub(crate) fn free_ports(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    // All are held until all are known, so that no two are equal.
    let held: Vec<_> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
    Ok(held.iter().map(TcpListener::local_addr).collect::<Result<_, _>>()?)
}

/// For writing a data set quickly.
pub(crate) const NO_FSYNC: &str = "--unsafe-no-fsync";
/// One member, anywhere.
pub(crate) const ALONE: Setting = Setting {
    members: 1,
    is_encrypted: false,
    pki: None,
    is_pinned: false,
    fsync_delay: None,
    data_dir: None,
    cgroup: None,
    flags: &[],
};

pub(crate) const THREE: Setting = Setting { members: 3, ..ALONE };
/// Longer than any server needs.
const START_MAX: Duration = Duration::from_secs(300);
/// More room than by default.
pub(crate) const LARGE: Setting = Setting { flags: &[QUOTA], ..ALONE };
pub(crate) const QUOTA: &str = "--quota-backend-bytes=17179869184";
