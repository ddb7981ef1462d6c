//! One member's directory and addresses, which outlast the programs that run on them.

use crate::directory::Scratch;
use crate::program::{self, Outcome, Programs};
use crate::server::Server;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with, sockopt};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

/// The name, the data directory and the two local ports of one member.
pub struct MemberSlot {
    scratch: Scratch,
    name: String,
    host: String,
    client_port: u16,
    peer_port: u16,
    peer_scheme: &'static str,
    /// If peers reach the member at another URL than the one on which it listens.
    advertised_peer_url: Option<String>,
}

impl MemberSlot {
    /// An empty slot for the member `m1`. `label` is part of the name of its directory.
    pub fn new(label: &str) -> Self {
        Self::on(label, "127.0.0.1")
    }

    /// The same at another address of this machine.
    pub fn on(label: &str, host: &str) -> Self {
        let [client_port, peer_port] = free_ports();
        Self {
            scratch: Scratch::new(label),
            name: "m1".to_owned(),
            host: host.to_owned(),
            client_port,
            peer_port,
            peer_scheme: "http",
            advertised_peer_url: None,
        }
    }

    /// Gives the member another name than `m1`.
    pub fn named(self, name: &str) -> Self {
        Self { name: name.to_owned(), ..self }
    }

    /// Makes the peer URL `https`. The test passes the flags for the certificates.
    pub fn with_peer_tls(self) -> Self {
        Self { peer_scheme: "https", ..self }
    }

    /// Makes the member advertise `url` to its peers, such as that of a relay. It still listens on its own port.
    pub fn advertising_peer_url(self, url: &str) -> Self {
        Self { advertised_peer_url: Some(url.to_owned()), ..self }
    }

    /// The member's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The data directory; the first start makes it.
    pub fn data(&self) -> PathBuf {
        self.scratch.path().join("data")
    }

    /// The directory that holds the data directory and the logs.
    pub fn path(&self) -> &Path {
        self.scratch.path()
    }

    /// Where clients connect, as `host:port`.
    pub fn endpoint(&self) -> String {
        format!("{}:{}", self.host, self.client_port)
    }

    /// Where peers connect, as `host:port`.
    pub fn peer(&self) -> String {
        format!("{}:{}", self.host, self.peer_port)
    }

    /// The peer URL that the member advertises.
    pub fn peer_url(&self) -> String {
        self.advertised_peer_url.clone().unwrap_or_else(|| self.listen_peer_url())
    }

    fn listen_peer_url(&self) -> String {
        format!("{}://{}", self.peer_scheme, self.peer())
    }

    /// The flags with which `etcdutl` restores the data directory of a cluster of this member alone.
    pub fn restore_flags(&self) -> [String; 4] {
        self.restore_flags_in(&self.data(), initial_cluster_flag(&[self]))
    }

    pub(crate) fn restore_flags_in(&self, data: &Path, initial_cluster_flag: String) -> [String; 4] {
        [
            format!("--name={}", self.name),
            format!("--data-dir={}", data.display()),
            format!("--initial-advertise-peer-urls={}", self.peer_url()),
            initial_cluster_flag,
        ]
    }

    /// The flags that give a server its identity and its URLs.
    pub(crate) fn flags_in(&self, data: &Path, initial_cluster_flag: String) -> Vec<String> {
        let mut flags = self.restore_flags_in(data, initial_cluster_flag).to_vec();
        flags.extend([
            format!("--listen-client-urls=http://{}", self.endpoint()),
            format!("--advertise-client-urls=http://{}", self.endpoint()),
            format!("--listen-peer-urls={}", self.listen_peer_url()),
        ]);
        flags
    }

    /// Runs `snapshot restore` of `tool` into the data directory. `arguments` name the snapshot.
    pub fn restore(&self, tool: &Path, arguments: &[&str]) -> Outcome {
        restore_snapshot(tool, arguments, self.restore_flags())
    }

    /// The command that starts `program` here as a cluster of one. `extra` flags come last, and so override the slot's.
    pub fn command(&self, program: &Path, extra: &[&str]) -> Command {
        self.command_on(program, &self.data(), extra)
    }

    /// The same on another data directory, with the addresses of this slot.
    pub fn command_on(&self, program: &Path, data: &Path, extra: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.path()).args(self.flags_in(data, initial_cluster_flag(&[self]))).args(extra);
        command
    }

    /// Starts `program` here and waits until it serves clients. A new cluster of Go etcd also has its storage version then.
    ///
    /// # Panics
    /// If it ends or takes too long.
    pub fn start(&self, program: &Path, extra: &[&str]) -> Server {
        let mut server = Server::start(self.command(program, extra), self.path());
        // If Go etcd's first attempt comes before its first backend commit, it reports storage version 3.5 for 4 s.
        let has_storage_version = ["etcd-3.6", "etcd-3.7"].iter().any(|name| program.ends_with(name));
        let joins = extra.contains(&"--initial-cluster-state=existing");
        if has_storage_version && !joins && server.log().contains(r#""starting local member""#) {
            server.wait_for("updated storage version");
        }
        server
    }

    /// Starts `program` on a copy of the data directory, asks `probe` with `arguments`, and removes the copy.
    pub fn ask_on_copy(&self, programs: &Programs, program: &Path, questions: &[&[&str]]) -> Vec<String> {
        let copy = self.path().join("copy");
        crate::directory::copy(&self.data(), &copy);
        let server = Server::start(self.command_on(program, &copy, &[]), self.path());
        let endpoint = self.endpoint();
        let answers = questions
            .iter()
            .map(|question| programs.probe(&[question, &["--endpoint", endpoint.as_str()][..]].concat()))
            .collect();
        server.kill();
        std::fs::remove_dir_all(&copy).expect("a copy can be removed");
        answers
    }
}

/// The flag `--initial-cluster` for a cluster of these members.
pub fn initial_cluster_flag(slots: &[&MemberSlot]) -> String {
    let members = slots.iter().map(|slot| format!("{}={}", slot.name, slot.peer_url()));
    format!("--initial-cluster={}", members.collect::<Vec<_>>().join(","))
}

pub(crate) fn restore_snapshot(tool: &Path, arguments: &[&str], member_flags: [String; 4]) -> Outcome {
    program::run(Command::new(tool).args(["snapshot", "restore"]).args(member_flags).args(arguments), "")
}

/// Ports that are free now and that no other test gets, also not one in another process. They lie below those that the kernel
/// gives to outgoing connections, so they are still free when a member restarts.
///
/// # Panics
/// If there are none.
pub fn free_ports<const N: usize>() -> [u16; N] {
    static UNUSED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut unused = UNUSED.lock().expect("the ports have not run out");
    std::array::from_fn(|_| {
        loop {
            match unused.find(|port| can_bind(*port)) {
                Some(port) => return port,
                None => *unused = claim_ports(),
            }
        }
    })
}

/// Claims a block of ports until this process exits. The claim is an abstract socket name, which is unique in a network namespace.
fn claim_ports() -> Range<u16> {
    for first in PORTS.step_by(BLOCK.into()) {
        let name = SocketAddr::from_abstract_name(format!("oxetcd-test-ports-{first}"));
        if let Ok(claim) = name.and_then(|name| UnixDatagram::bind_addr(&name)) {
            std::mem::forget(claim);
            return first..first + BLOCK;
        }
    }
    panic!("tests have claimed all ports in {PORTS:?}");
}

/// It does not listen: a process that another thread is just starting would hold a copy of the listener, and so the port.
fn can_bind(port: u16) -> bool {
    let socket = socket_with(AddressFamily::INET, SocketType::STREAM, SocketFlags::CLOEXEC, None);
    let socket = socket.expect("a socket can be created");
    sockopt::set_socket_reuseaddr(&socket, true).expect("a TCP socket has SO_REUSEADDR");
    bind(&socket, &SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)).is_ok()
}

const PORTS: Range<u16> = 12_000..30_000;
const BLOCK: u16 = 100;
