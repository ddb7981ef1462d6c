//! A TCP relay on loopback that simulates outages of the server behind it.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};

pub(crate) struct Relay {
    pub port: u16,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    is_down: bool,
    is_stalled: bool,
    is_dropped: bool,
    sockets: Vec<Weak<TcpStream>>,
}

impl Relay {
    pub fn start(server_port: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a loopback port is free");
        let relay = Self { port: listener.local_addr().expect("it is bound").port(), shared: Arc::default() };
        let shared = relay.shared.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let mut state = shared.lock();
                if state.is_dropped {
                    break;
                }
                if !state.is_down
                    && let Ok(server) = TcpStream::connect(("127.0.0.1", server_port))
                {
                    let [client, server] = [client, server].map(Arc::new);
                    for (from, to) in [(client.clone(), server.clone()), (server, client)] {
                        state.sockets.push(Arc::downgrade(&from));
                        let shared = shared.clone();
                        std::thread::spawn(move || shared.forward(&from, &to));
                    }
                }
            }
        });
        relay
    }

    pub fn set_reachable(&self, is_reachable: bool) {
        let mut state = self.shared.lock();
        state.is_down = !is_reachable;
        if state.is_down {
            for socket in state.sockets.drain(..).filter_map(|socket| socket.upgrade()) {
                let _ = socket.shutdown(Shutdown::Both);
            }
        }
    }

    pub fn set_stalled(&self, is_stalled: bool) {
        self.shared.lock().is_stalled = is_stalled;
        self.shared.changed.notify_all();
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.set_reachable(false);
        self.set_stalled(false);
        let mut state = self.shared.lock();
        state.is_dropped = true;
        let _wakes_the_listener = TcpStream::connect(("127.0.0.1", self.port));
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn forward(&self, mut from: &TcpStream, mut to: &TcpStream) {
        let _ = to.set_nodelay(true);
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            drop(self.changed.wait_while(self.lock(), |state| state.is_stalled));
            if to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    }
}
