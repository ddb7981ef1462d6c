//! Watches asked for line by line on standard input, all at once.

use super::arguments::{self, Arguments};
use super::{COMMAND, begin, show};
use crate::output::{self, warn};
use crate::print::Style;
use crate::txn::words;
use cli::{Command, Failure, Invocation, Program, Resolved, try_resolve};
use client::Client;
use std::io::BufRead;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// What a line may be, but for `progress`; global flags do not belong to it.
static LINES: Program = Program {
    root: &Command { commands: &[COMMAND], ..Command::EMPTY },
    has_titles: false,
    hides_global_flags: true,
    groups: &[],
    footer: "",
    rejects_empty_values: true,
};

/// The watches that run, and how each is asked how far it has come.
#[derive(Default)]
struct Watches {
    running: JoinSet<Result<(), Failure>>,
    progress: Vec<mpsc::Sender<()>>,
}

/// Does what the lines say until they end, which is an error, or until the command of a watch fails.
pub(super) async fn run(client: &Client, variables: &[Vec<u8>], style: Style) -> Result<(), Failure> {
    let mut lines = stdin_lines();
    let mut watches = Watches::default();
    loop {
        tokio::select! {
            line = lines.recv() => match line {
                Some(line) => watches.perform(&line, client, variables, style).await?,
                None => return Err(Failure::input("error reading watch request line: EOF")),
            },
            Some(ended) = watches.running.join_next() => {
                if let Ok(Err(failure)) = ended {
                    return Err(failure);
                }
            }
        }
    }
}

/// Lines of standard input, read on a thread of their own; what no line feed ends is none.
fn stdin_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut input = std::io::stdin().lock();
        let mut line = Vec::new();
        while input.read_until(b'\n', &mut line).is_ok() && line.pop() == Some(b'\n') {
            if sender.blocking_send(stdx::gostd::arg::escape(&line)).is_err() {
                return;
            }
            line.clear();
        }
    });
    lines
}

impl Watches {
    /// Performs a line. What is wrong with it is told, and is an error only where it ends the original.
    async fn perform(
        &mut self,
        line: &str,
        client: &Client,
        variables: &[Vec<u8>],
        style: Style,
    ) -> Result<(), Failure> {
        let words = words::split(line).ok_or_else(|| Failure::input("invalid syntax"))?;
        match words.first().map(Vec::as_slice) {
            None => warn(format!("Invalid command: {line} (watch and progress supported)")).await,
            Some(b"progress") => {
                if words.len() > 1 {
                    output::warning("ignored the arguments of `progress`; it applies to all watches");
                }
                self.ask_for_progress();
            }
            Some(b"watch") if words.len() < 2 && variables.is_empty() => {
                warn(format!("Invalid command {line} (command type or key is not provided)")).await;
            }
            Some(b"watch") => {
                let invocation = parse(words)?;
                invocation.flags.warn_of_dropped();
                let Arguments { keys, command } = arguments::split(&invocation, variables)?;
                match arguments::request(keys, &invocation.flags) {
                    Err(reason) => warn(format!("Invalid command {line} ({reason})")).await,
                    Ok(request) => {
                        let (sender, progress) = mpsc::channel(1);
                        self.progress.push(sender);
                        // The next line waits until the server has this watch: `progress` may count on it.
                        let begun = begin(client, request).await;
                        self.running.spawn(async move { show(begun, &command, progress, style).await });
                    }
                }
            }
            Some(_) => warn(format!("Invalid command {line} (only support watch)")).await,
        }
        Ok(())
    }

    fn ask_for_progress(&mut self) {
        self.progress.retain(|watch| !watch.is_closed());
        // A watch that has not yet passed on the last request has no need of another.
        for watch in &self.progress {
            let _ = watch.try_send(());
        }
    }
}

fn parse(words: Vec<Vec<u8>>) -> Result<Invocation, Failure> {
    match try_resolve(&LINES, words) {
        Ok(Resolved::Run { invocation, .. }) => Ok(invocation),
        Ok(_) => Err(Failure::arguments("pflag: help requested")),
        Err(rejection) => Err(Failure::arguments(rejection.reason.lines().next().unwrap_or_default())),
    }
}
