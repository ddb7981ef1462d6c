//! One network thread: its runtime, and the commands that it takes from others.

use os::unwind;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, LocalOptions, LocalRuntime};

use super::accept::{Acceptor, Socket};
use super::local_server::{LocalServer, Offer};
use super::server::{Counters, Done, ServerId};
use crate::connection_limit::Permit;
use crate::error::Error;
use crate::listen::{Listener, Security};
use crate::mailbox::{Mailbox, MailboxReceiver, mailbox};

#[derive(Debug)]
pub(super) struct Thread {
    pub commands: Mailbox<Command>,
    pub join: Mutex<Option<JoinHandle<()>>>,
}

pub(super) enum Command {
    Run(Box<dyn FnOnce() + Send>),
    /// A server begins; comes before anything else about it.
    Open {
        id: ServerId,
        offer: Arc<Offer>,
        counters: Arc<Counters>,
    },
    Accept {
        acceptor: Acceptor,
        listener: Listener,
    },
    Connection {
        id: ServerId,
        socket: Socket,
        security: Security,
        permit: Permit,
    },
    Drain {
        id: ServerId,
        grace: Duration,
        done: Done,
    },
    Stop,
}

pub(super) fn start_thread(index: usize, name: String) -> Result<Thread, Error> {
    let (commands, receiver) = mailbox();
    let stop = commands.clone();
    unwind::Scope::current().on_panic(move |_| drop(stop.push(Command::Stop)));
    let (started, result) = std::sync::mpsc::sync_channel(1);
    let run = move || {
        let runtime = Builder::new_current_thread()
            .enable_all()
            .global_queue_interval(TASKS_BEFORE_NEWS)
            .build_local(LocalOptions::default());
        match runtime {
            Ok(runtime) => {
                // The parent waits for this; if it is gone there is nobody to serve for.
                if started.send(Ok(())).is_ok() {
                    run_thread(&runtime, index, receiver);
                    // A name that is being looked up for half a minute does not hold up the end.
                    runtime.shutdown_background();
                }
            }
            Err(error) => drop(started.send(Err(error))),
        }
    };
    let start = |source| Error::Start { name: name.clone(), source };
    let join = unwind::spawn_thread(&name, run).map_err(start)?;
    match result.recv() {
        Ok(Ok(())) => Ok(Thread { commands, join: Mutex::new(Some(join)) }),
        Ok(Err(source)) => Err(start(source)),
        Err(_) => Err(start(io::Error::other("the thread exited during startup"))),
    }
}

fn run_thread(runtime: &LocalRuntime, index: usize, mut commands: MailboxReceiver<Command>) {
    runtime.block_on(async {
        unwind::spawn_local(be_due_early());
        let scope = unwind::Scope::current();
        let mut servers = BTreeMap::new();
        while let Some(batch) = commands.next_batch().await {
            for command in batch {
                // A panic is recorded before the remaining commands are dropped, which wakes their senders.
                if matches!(command, Command::Stop)
                    || scope.catch(|| obey(command, index, &mut servers)).is_err()
                {
                    return;
                }
            }
        }
    });
}

/// Keeps a timer that is due before the timeouts of calls. Whoever sets the earliest of all timers wakes the thread, which costs
/// two system calls, although it is awake. Without this one, each call of a lone client would.
async fn be_due_early() {
    loop {
        tokio::time::sleep(Duration::from_secs(4)).await;
    }
}

fn obey(command: Command, index: usize, servers: &mut BTreeMap<ServerId, LocalServer>) {
    match command {
        Command::Run(work) => work(),
        Command::Open { id, offer, counters } => {
            servers.insert(id, LocalServer::new(offer, counters, index));
        }
        Command::Accept { acceptor, listener } => {
            if let Some(server) = servers.get_mut(&acceptor.id) {
                server.accept(acceptor, listener);
            }
        }
        // A connection that arrives after the end is dropped with its socket.
        Command::Connection { id, socket, security, permit } => {
            if let Some(server) = servers.get(&id) {
                server.connect(socket, security, permit);
            }
        }
        Command::Drain { id, grace, done } => {
            if let Some(server) = servers.remove(&id) {
                server.end(grace, done);
            }
        }
        Command::Stop => {}
    }
}

/// Tasks that run before the news of other threads are looked at. tokio's own measure is 31, which is milliseconds when each
/// of them reads a part of a large range.
const TASKS_BEFORE_NEWS: u32 = 8;
