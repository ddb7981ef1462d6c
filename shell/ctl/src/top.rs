//! `top`: the load of a cluster, live or once.
//!
//! `poll` gets a `reading` from each endpoint, `merge` makes one overview of them, and `panels` turns that into tables, which
//! `once` prints and `screen` draws for `live`.

#[cfg(test)]
mod fixtures;
mod live;
mod merge;
mod once;
mod panels;
mod poll;
mod reading;
mod screen;
mod text;

pub(crate) use reading::{parse as parse_report, parse_alarm, vitals_of};
pub(crate) use text::printable;

use crate::print::Format;
use crate::session::{Session, block_on};
use cli::{Arguments, Command, Failure, Flag, Invocation};
use poll::Poller;
use std::io::{IsTerminal, stdin, stdout};
use std::time::Duration;

pub(crate) const COMMAND: Command = Command {
    name: "top",
    about: "Shows members, heavy clients, large and busy prefixes and slow requests, live",
    details: "Shows members, heavy clients, large and busy prefixes, slow requests and lagging watchers, live.

A member knows only its own clients: give all endpoints, or --cluster, to see those of the whole cluster. Values are never
shown. With authentication enabled, the root role is required.

Keys: q quits, p pauses, c toggles --cluster, Tab selects a panel, Enter or 1 to 6 enlarges one, Up and Down scroll.",
    flags: &[
        Flag::switch("cluster", "also query the other members, at their advertised client URLs"),
        Flag::duration("interval", "2s", "time between updates"),
        Flag::switch("once", "print one report and exit; implied by -w json, -w table, or without a terminal"),
    ],
    arguments: Arguments::Exactly(0),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let interval = invocation.flags.duration("interval");
    if interval < INTERVAL_MIN {
        return Err(Failure::arguments(format!("--interval must be at least {INTERVAL_MIN:?}")));
    }
    let session = Session::new(invocation, &[Format::Simple, Format::Json, Format::Table])?;
    // Logs in at any endpoint, so that a wrong password is an error and not a view of failed endpoints.
    session.client().map_err(|failure| Failure { message: printable(&failure.message), ..failure })?;
    let poller = Poller::new(&session.config)?;
    let (format, is_cluster) = (session.style.format, session.flags.bool("cluster"));
    if session.flags.bool("once") || format != Format::Simple || !has_terminal() {
        return once::run(poller, is_cluster, format);
    }
    block_on(live::run(poller, is_cluster, interval))?
}

fn has_terminal() -> bool {
    stdin().is_terminal()
        && stdout().is_terminal()
        && std::env::var_os("TERM").is_none_or(|name| name != "dumb")
}

const INTERVAL_MIN: Duration = Duration::from_millis(100);
