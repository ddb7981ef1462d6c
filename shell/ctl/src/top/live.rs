//! The live view's terminal, keys and signals.

use super::merge::Overview;
use super::poll::Poller;
use super::screen::Screen;
use crate::interrupt::Interrupt;
use cli::Failure;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use std::io;
use std::mem::ManuallyDrop;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout};

/// Runs until the user quits or a signal arrives.
pub(super) async fn run(poller: Poller, is_cluster: bool, interval: Duration) -> Result<(), Failure> {
    let mut interrupt = Interrupt::new()?;
    let mut hangup = signal(SignalKind::hangup()).map_err(terminal_failure)?;
    let mut quit = signal(SignalKind::quit()).map_err(terminal_failure)?;
    let has_color = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let screen = Screen::new(interval, is_cluster, has_color);
    let mut terminal = RawTerminal::enter().map_err(terminal_failure)?;
    tokio::select! {
        outcome = interact(&mut terminal.0, screen, poller, interval) => outcome,
        () = interrupt.wait() => Ok(()),
        _ = hangup.recv() => Ok(()),
        _ = quit.recv() => Ok(()),
    }
}

async fn interact(
    terminal: &mut DefaultTerminal,
    mut screen: Screen,
    poller: Poller,
    interval: Duration,
) -> Result<(), Failure> {
    let (cluster_switch, is_cluster) = watch::channel(screen.is_cluster());
    let (sender, mut overviews) = mpsc::channel(1);
    tokio::spawn(poll(poller, is_cluster, interval, sender));
    let mut events = events().map_err(terminal_failure)?;
    let mut has_had_data = false;
    loop {
        terminal.draw(|frame| screen.draw(frame.buffer_mut())).map_err(terminal_failure)?;
        tokio::select! {
            Some(overview) = overviews.recv() => {
                has_had_data |= !overview.members.is_empty();
                // Later, a lost permission is shown like any other error: it may come back.
                if let Some(denied) = overview.endpoints.iter().find(|row| row.is_denied && !has_had_data) {
                    return Err(Failure::error(denied.error.as_deref().unwrap_or_default()));
                }
                screen.show(overview);
            }
            Some(event) = events.recv() => {
                // Any other event, such as a resize, only needs the redraw.
                let Some(key) = event.map_err(terminal_failure)?.as_key_press_event() else { continue };
                if screen.press(key).is_break() {
                    return Ok(());
                }
                if *cluster_switch.borrow() != screen.is_cluster() {
                    cluster_switch.send_replace(screen.is_cluster());
                }
            }
        }
    }
}

async fn poll(
    mut poller: Poller,
    mut is_cluster: watch::Receiver<bool>,
    interval: Duration,
    overviews: mpsc::Sender<Overview>,
) {
    loop {
        let (start, asks_all) = (Instant::now(), *is_cluster.borrow_and_update());
        if overviews.send(poller.round(asks_all, Some(RESPONSE_WAIT)).await).await.is_err() {
            return;
        }
        let _elapsed = timeout(interval.saturating_sub(start.elapsed()), is_cluster.changed()).await;
    }
}

/// Reads the terminal on a thread that lasts until the process exits.
fn events() -> io::Result<mpsc::Receiver<io::Result<Event>>> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::Builder::new().spawn(move || while sender.blocking_send(event::read()).is_ok() {})?;
    Ok(receiver)
}

/// Raw mode and the alternate screen, until it is dropped. After a panic, ratatui's hook restores the terminal.
///
/// ratatui's own destructor is skipped: it prints to stderr, and so panics, if the terminal has hung up.
struct RawTerminal(ManuallyDrop<DefaultTerminal>);

impl RawTerminal {
    fn enter() -> io::Result<Self> {
        let terminal = ratatui::try_init().inspect_err(|_| drop(ratatui::try_restore()))?;
        Ok(Self(ManuallyDrop::new(terminal)))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        let _hung_up = (self.0.show_cursor(), ratatui::try_restore());
    }
}

fn terminal_failure(error: io::Error) -> Failure {
    Failure::error(format!("cannot use the terminal: {error}; try --once"))
}

/// How long an update waits for a slow endpoint.
const RESPONSE_WAIT: Duration = Duration::from_millis(1500);
