//! Telling the service manager how far we are (`sd_notify`).

use parking_lot::Mutex;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;
use std::{env, io};

/// systemd's default start and stop timeout, counted from the last progress. It never shortens the unit's own.
const EXTENSION: &str = "EXTEND_TIMEOUT_USEC=90000000";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Held while the start timeout is extended: after `READY=1` that would extend `RuntimeMaxSec=` or the stop timeout.
static IS_READY: Mutex<bool> = Mutex::new(false);

/// Sends `READY=1` to the socket that `NOTIFY_SOCKET` names; false if there is none.
///
/// # Errors
/// What the socket reports.
pub fn ready() -> io::Result<bool> {
    *IS_READY.lock() = true;
    socket_name().map_or(Ok(false), |name| send(&name, "READY=1").map(|()| true))
}

/// Until [`ready`], extends the service manager's start timeout whenever there was [progress](crate::progress).
///
/// # Errors
/// The system cannot create a thread.
pub fn extend_start_timeout() -> io::Result<()> {
    let Some(name) = socket_name() else { return Ok(()) };
    let extend = move || {
        loop {
            std::thread::sleep(POLL_INTERVAL);
            let is_ready = IS_READY.lock();
            if *is_ready {
                return;
            }
            if crate::progress::poll() {
                // `ready` reports a socket that does not work.
                let _ = send(&name, EXTENSION);
            }
        }
    };
    crate::unwind::spawn_thread("notify", extend).map(drop)
}

/// Extends the service manager's stop timeout. It does nothing before [`ready`], so nothing in a program that only embeds a
/// member.
pub fn extend_stop_timeout() {
    if let Some(name) = socket_name().filter(|_| *IS_READY.lock()) {
        // `ready` has reported a socket that does not work.
        let _ = send(&name, EXTENSION);
    }
}

fn socket_name() -> Option<String> {
    env::var("NOTIFY_SOCKET").ok().filter(|name| !name.is_empty())
}

/// A name that begins with `@` is in the abstract name space, every other one is a path.
fn send(name: &str, state: &str) -> io::Result<()> {
    let address = match name.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_state_arrives_at_an_abstract_socket() {
        let name = format!("oxetcd-notify-test-{}", std::process::id());
        let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
        send(&format!("@{name}"), "READY=1").unwrap();
        let mut buf = [0; 32];
        let len = socket.recv(&mut buf).unwrap();
        assert_eq!(&buf[..len], b"READY=1");
        assert!(send("/nonexistent/socket", "READY=1").is_err());
    }
}
