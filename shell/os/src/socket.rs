//! The kernel's memory for a socket, which cgroup v2 charges to the process.
#![allow(unsafe_code, reason = "these socket options have no safe wrapper")]

use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

/// The memory of a socket's queues, with the kernel's overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Queues {
    /// Received and not read. On a unix socket that counts for the sender.
    pub input_bytes: u64,
    /// Written and not acknowledged, or on a unix socket not read.
    pub output_bytes: u64,
}

/// Measures the queues of a TCP or unix socket. `None` without `SO_MEMINFO`, which came with Linux 4.12.
pub fn queues(socket: BorrowedFd<'_>) -> Option<Queues> {
    let mut values = [0_u32; libc::SK_MEMINFO_WMEM_QUEUED as usize + 1];
    let (fd, mut size) = (socket.as_raw_fd(), size_of_val(&values) as libc::socklen_t);
    // SAFETY: the kernel writes at most `size` bytes to `values`.
    let result = unsafe {
        libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_MEMINFO, values.as_mut_ptr().cast(), &raw mut size)
    };
    let value = |index: libc::c_int| u64::from(values[index as usize]);
    (result == 0 && size as usize == size_of_val(&values)).then(|| Queues {
        input_bytes: value(libc::SK_MEMINFO_RMEM_ALLOC),
        output_bytes: value(libc::SK_MEMINFO_WMEM_QUEUED).max(value(libc::SK_MEMINFO_WMEM_ALLOC)),
    })
}

/// Makes a TCP socket accept a new segment only while less than `bytes` are unsent. Unlike `SO_SNDBUF`, that does not limit
/// the bytes in flight. 0 restores the system's default.
///
/// # Errors
/// The socket has no `TCP_NOTSENT_LOWAT`.
pub fn limit_unsent(socket: BorrowedFd<'_>, bytes: u64) -> io::Result<()> {
    let value = libc::c_int::try_from(bytes).unwrap_or(libc::c_int::MAX);
    let (fd, size) = (socket.as_raw_fd(), size_of_val(&value) as libc::socklen_t);
    // SAFETY: the kernel reads `size` bytes of `value`.
    let result = unsafe {
        libc::setsockopt(fd, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, (&raw const value).cast(), size)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
