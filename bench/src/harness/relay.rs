//! A TCP relay that adds a round-trip time and does not limit bandwidth.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// Accepts connections until it is dropped.
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    listener: TcpListener,
}

impl Relay {
    pub(crate) fn start(server: SocketAddr, rtt: Duration) -> anyhow::Result<Relay> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let accepting = listener.try_clone()?;
        thread::spawn(move || -> std::io::Result<()> {
            loop {
                let (client, server) = (accepting.accept()?.0, TcpStream::connect(server)?);
                forward(client.try_clone()?, server.try_clone()?, rtt / 2)?;
                forward(server, client, rtt / 2)?;
            }
        });
        Ok(Relay { address: listener.local_addr()?, listener })
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        // Makes `accept` fail, which ends its thread.
        let _result = rustix::net::shutdown(&self.listener, rustix::net::Shutdown::Both);
    }
}

fn forward(mut source: TcpStream, mut sink: TcpStream, delay: Duration) -> std::io::Result<()> {
    sink.set_nodelay(true)?;
    let (sender, in_flight) = mpsc::channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 20];
        while let Ok(length @ 1..) = source.read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, bytes) in in_flight {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            sink.write_all(&bytes)?;
        }
        sink.shutdown(Shutdown::Write)
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_echo_is_complete_and_takes_at_least_the_rtt() {
        let (server, rtt) = (TcpListener::bind("127.0.0.1:0").unwrap(), Duration::from_millis(40));
        let relay = Relay::start(server.local_addr().unwrap(), rtt).unwrap();
        let (mut client, began) = (TcpStream::connect(relay.address).unwrap(), Instant::now());
        let sent: Vec<u8> = (0..50_000_u32).flat_map(u32::to_le_bytes).collect();
        client.write_all(&sent).unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        let accepted = server.accept().unwrap().0;
        std::io::copy(&mut &accepted, &mut &accepted).unwrap();
        drop(accepted);
        let mut echoed = Vec::new();
        client.read_to_end(&mut echoed).unwrap();
        assert!(echoed == sent && began.elapsed() >= rtt);
    }
}
