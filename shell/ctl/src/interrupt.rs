//! Stop signals, for commands that must clean up before they exit.

use crate::output;
use cli::Failure;
use os::signals::{Deferral, is_ignored};
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// As long as this exists, the signals that it listens for do not end the process.
pub(crate) struct Interrupt {
    listeners: Vec<(SignalKind, Signal)>,
    has_arrived: bool,
    _deferral: Deferral,
}

impl Interrupt {
    /// Listens for SIGINT and SIGTERM.
    pub(crate) fn new() -> Result<Self, Failure> {
        let listeners = vec![listen(SignalKind::terminate())?, listen(SignalKind::interrupt())?];
        Ok(Self { listeners, has_arrived: false, _deferral: Deferral::begin() })
    }

    /// Also listens for SIGHUP and SIGQUIT, unless they are ignored, as under `nohup`.
    pub(crate) fn add_hangup_and_quit(&mut self) -> Result<(), Failure> {
        for kind in [SignalKind::hangup(), SignalKind::quit()] {
            if !is_ignored(kind.as_raw_value()) {
                self.listeners.push(listen(kind)?);
            }
        }
        Ok(())
    }

    /// Waits for the next signal.
    pub(crate) async fn wait(&mut self) {
        self.next().await;
    }

    /// Waits for the next signal, and returns it.
    pub(crate) async fn next(&mut self) -> SignalKind {
        let kind = poll_fn(|cx| {
            let mut listeners = self.listeners.iter_mut();
            let arrived =
                listeners.find_map(|(kind, signal)| signal.poll_recv(cx).is_ready().then_some(*kind));
            arrived.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        self.has_arrived = true;
        output::limit_flush();
        kind
    }

    /// Waits for a signal that is not a duplicate of an earlier one: `timeout` and a closing terminal send theirs twice.
    pub(crate) async fn wait_for_another(&mut self) {
        let began = tokio::time::Instant::now();
        self.wait().await;
        while began.elapsed() < DUPLICATE_WINDOW {
            self.wait().await;
        }
    }

    /// Whether a signal has been seen.
    pub(crate) fn has_arrived(&self) -> bool {
        self.has_arrived
    }
}

fn listen(kind: SignalKind) -> Result<(SignalKind, Signal), Failure> {
    let signal =
        signal(kind).map_err(|error| Failure::error(format!("cannot listen for signals: {error}")))?;
    Ok((kind, signal))
}

const DUPLICATE_WINDOW: Duration = Duration::from_millis(500);
