//! SIGINT and SIGTERM for commands that have something to give back first.

use cli::Failure;
use os::signals::Deferral;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// As long as this exists, the two signals do not end the process.
pub(crate) struct Interrupt {
    interrupt: Signal,
    terminate: Signal,
    has_arrived: bool,
    _deferral: Deferral,
}

impl Interrupt {
    pub(crate) fn new() -> Result<Self, Failure> {
        let listen = |kind| {
            signal(kind).map_err(|error| Failure::error(format!("cannot listen for signals: {error}")))
        };
        Ok(Self {
            interrupt: listen(SignalKind::interrupt())?,
            terminate: listen(SignalKind::terminate())?,
            has_arrived: false,
            _deferral: Deferral::begin(),
        })
    }

    /// Waits for the next of them.
    pub(crate) async fn wait(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
        }
        self.has_arrived = true;
    }

    /// Whether [`Interrupt::wait`] has seen a signal.
    pub(crate) fn has_arrived(&self) -> bool {
        self.has_arrived
    }
}
