//! `doctor`: what is wrong with a cluster, and which command fixes it.
//!
//! I/O: `collect` repeats a `visit` to every endpoint while `lookups` finds each `host`. Then it gets `hashes`, the `order` of
//! revisions, `tokens`, the certificates and the members' own `reports`. The results are `facts`.
//! Decisions: `cluster` sorts the facts by member, and `checks` makes a `report` of that, which `output` prints.

mod checks;
mod cluster;
mod collect;
mod facts;
#[cfg(test)]
mod fixtures;
mod hashes;
mod host;
mod lookups;
mod metrics;
mod order;
mod output;
mod report;
mod reports;
mod tokens;
mod urls;
mod usage;
mod variables;
mod visit;

use crate::commands;
use crate::print::Format;
use crate::session::{Session, block_on};
use cli::{Arguments, Command, Failure, Flag, Invocation, Progress, print};
use report::Check;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

pub(crate) const COMMAND: Command = Command {
    name: "doctor",
    about: "Says what is wrong with a cluster, and which command fixes it",
    details: "Says what is wrong with a cluster, and which command fixes it. It changes no data and shows no keys or values.

It examines the given endpoints and all members that they list, also without a quorum, and says what it could not check.
The verdict is healthy only if every check has passed. With authentication enabled, it needs the root role.

Exit codes: 0 healthy, 1 a check could not be made, 2 warnings, 3 critical findings.",
    flags: &[
        Flag {
            kind: cli::Kind::List,
            ..Flag::text("allow-unchecked", "comma-separated checks that may be NOT CHECKED in a healthy cluster; their findings still count").may_be_empty()
        },
        Flag::switch("hash", "compare the members' hashes even if a database has more than 256 MB in use"),
        Flag::duration("timeout", "10s", "time limit of the whole examination; replaces --command-timeout"),
    ],
    arguments: Arguments::Exactly(0),
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let timeout = invocation.flags.duration("timeout");
    if timeout < TIMEOUT_MIN {
        return Err(Failure::arguments(format!("--timeout must be at least {TIMEOUT_MIN:?}")));
    }
    tls::mark_handshakes_as_probes();
    let allowed = allowed_gaps(&invocation.flags.list("allow-unchecked"))?;
    let (session, spent) = session_within(invocation, timeout / 2).map_err(|failure| match failure.code {
        // That exit code means warnings here.
        cli::code::BAD_CONNECTION => Failure::error(failure),
        _ => failure,
    })?;
    let access = visit::Access::new(&session, timeout)?;
    let collecting = collect::collect(access, timeout.saturating_sub(spent), &session.flags);
    let facts = Progress::during("Examining the cluster", || block_on(collecting))?;
    let report = checks::diagnose(&facts::Facts { allowed_gaps: allowed, ..facts }, &session.etcdctl);
    match session.style.format {
        Format::Json => print(serde_json::to_string(&report).map_err(Failure::error)? + "\n"),
        _ => print(output::text(&report, output::Colors::of_stdout())),
    }
    match report.verdict.exit_code() {
        0 => Ok(()),
        code => Err(Failure { code, message: String::new() }),
    }
}

fn allowed_gaps(names: &[String]) -> Result<Vec<Check>, Failure> {
    let known = Check::ALL.map(<&str>::from);
    let parse = |name: &String| match known.iter().position(|it| it == name) {
        Some(at) => Ok(Check::ALL[at]),
        None => {
            Err(Failure::arguments(format!("--allow-unchecked: {name:?} is not one of {}", known.join(", "))))
        }
    };
    names.iter().filter(|name| !name.is_empty()).map(parse).collect()
}

/// Reads the flags, which may take an SRV lookup, and returns the time that counts against `--timeout`.
fn session_within(invocation: &Invocation, limit: Duration) -> Result<(Session, Duration), Failure> {
    const FORMATS: [Format; 3] = [Format::Simple, Format::Json, Format::Table];
    let has_user = invocation.flags.is_given("user") || std::env::var_os("ETCDCTL_USER").is_some();
    if (has_user || crate::context::has_user(&invocation.flags)) && std::io::stdin().is_terminal() {
        // The user may take any time to type a password.
        return Ok((Session::new(invocation, &FORMATS)?, Duration::ZERO));
    }
    let (start, invocation) = (Instant::now(), invocation.clone());
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::Builder::new()
        .spawn(move || drop(sender.send(Session::new(&invocation, &FORMATS))))
        .map_err(Failure::error)?;
    let session = receiver.recv_timeout(limit).map_err(|_| {
        Failure::error(
            "timed out on the SRV lookup or on reading the password; use --endpoints and --password-file",
        )
    })??;
    Ok((session, start.elapsed()))
}

const TIMEOUT_MIN: Duration = Duration::from_secs(1);
