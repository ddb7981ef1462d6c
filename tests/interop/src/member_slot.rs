//! One member's directory and addresses, which outlast the programs that run on them.

use crate::directory::Scratch;
use crate::program::Programs;
use crate::server::Server;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, socket_with, sockopt};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

/// A data directory with two local ports that belong to it.
pub struct MemberSlot {
    scratch: Scratch,
    host: String,
    client_port: u16,
    peer_port: u16,
}

impl MemberSlot {
    /// A new one, with no member in it yet.
    pub fn new(name: &str) -> Self {
        Self::on(name, "127.0.0.1")
    }

    /// The same at another address of this machine.
    pub fn on(name: &str, host: &str) -> Self {
        let [client_port, peer_port] = free_ports();
        Self { scratch: Scratch::new(name), host: host.to_owned(), client_port, peer_port }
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

    /// The command that starts `program` here, before `extra` flags.
    pub fn command(&self, program: &Path, extra: &[&str]) -> Command {
        self.command_on(program, &self.data(), extra)
    }

    /// The same on another data directory, with the addresses of this slot.
    pub fn command_on(&self, program: &Path, data: &Path, extra: &[&str]) -> Command {
        let (client, peer) = (format!("http://{}", self.endpoint()), format!("http://{}", self.peer()));
        let mut command = Command::new(program);
        command.current_dir(self.path()).arg("--name=m1").arg(format!("--data-dir={}", data.display()));
        command.args([
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=m1={peer}"),
        ]);
        command.args(extra);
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
