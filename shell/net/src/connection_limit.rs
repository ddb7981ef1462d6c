//! Keeps connections from using up the file descriptors that the WAL and the database need.

use std::io;
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::process::{Resource, getrlimit};

/// A limit on open connections, shared by its clones. Further connections wait in the listen backlog.
#[derive(Clone, Debug)]
pub struct ConnectionLimit {
    free: Arc<AtomicU64>,
    connections: u64,
    pub(crate) reserve: Reserve,
}

impl ConnectionLimit {
    /// At most `connections`, which leave `reserve` alone.
    pub fn new(connections: u64, reserve: Reserve) -> Self {
        Self { free: Arc::new(AtomicU64::new(connections)), connections, reserve }
    }

    /// Whether at most an eighth is left of these connections, or the lowest free descriptor is in the last eighth of those
    /// that they may use.
    pub fn is_nearly_reached(&self) -> bool {
        let (limit, reserved) = self.reserve.descriptors();
        let is_high = |socket| number(&socket) >= (limit - reserved) / 8 * 7;
        self.free.load(Ordering::Relaxed) <= self.connections / 8
            || UnixDatagram::unbound().map_or(true, is_high)
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.free, &other.free)
    }

    pub(crate) fn try_acquire(&self) -> Option<Permit> {
        let taken = self.free.try_update(Ordering::Relaxed, Ordering::Relaxed, |free| free.checked_sub(1));
        taken.ok().map(|_| Permit(self.clone()))
    }
}

/// Held from before a connection is accepted until it is closed.
pub(crate) struct Permit(pub(crate) ConnectionLimit);

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.free.fetch_add(1, Ordering::Relaxed);
    }
}

/// The highest descriptor numbers of the process, which a socket may not keep.
///
/// The kernel always hands out the lowest free number, so a high one means that all below it are taken. That needs no
/// counting, and holds whatever else in the process uses descriptors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reserve {
    /// Those for files: what peer connections leave.
    Files,
    /// Those for files and peers: what all other connections leave.
    FilesAndPeers,
}

/// Descriptors for each of the two, unless that is more than an eighth of all.
const RESERVED: u64 = 48;

impl Reserve {
    /// Checks a new socket.
    ///
    /// # Errors
    /// It has a reserved descriptor, and must be closed.
    pub fn check(self, socket: &impl AsFd) -> io::Result<()> {
        let (limit, reserved) = self.descriptors();
        if number(socket) < limit - reserved {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "too many open files: the last {reserved} of {limit} descriptors are reserved; close connections or raise ulimit -n"
        )))
    }

    /// The limit of the process, and how many of it are reserved.
    fn descriptors(self) -> (u64, u64) {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        (limit, RESERVED.min(limit / 8) * if self == Self::Files { 1 } else { 2 })
    }
}

fn number(socket: &impl AsFd) -> u64 {
    socket.as_fd().as_raw_fd().unsigned_abs().into()
}
