//! `backup verify`: a trial restore of all that an archive holds.

use super::scratch::Scratch;
use super::source::{IDENTITY, RETRY_FOR, Source, TIMELINE, Terminal, now_us, time_text};
use crate::print::{Field, Format, records};
use archive::{Cause, Plaintext, Role, Timeline};
use cli::{Command, Failure, Flag, Invocation, print, warn};
use std::time::Duration;

pub(super) const COMMAND: Command = Command {
    name: "verify",
    usage: "<URL> [--max-age D]",
    about: "Checks every object of a continuous backup, and replays its log in TMPDIR",
    flags: &[
        IDENTITY,
        Flag::duration(
            "max-age",
            "0s",
            "fail if no member has archived or sent a heartbeat for this long, such as 10m",
        ),
        RETRY_FOR,
        TIMELINE,
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (format, scratch) = (Format::of(&invocation.flags)?, Scratch::new()?);
    let max_age = invocation.flags.is_given("max-age").then(|| invocation.flags.duration("max-age"));
    if max_age.is_some_and(|age| age.is_zero()) {
        return Err(Failure::arguments("--max-age must be positive, such as 10m"));
    }
    let (began_us, source) = (now_us(), Source::open(invocation, 1)?);
    let (path, timelines) = (scratch.place_unnamed()?, &source.timelines);
    let (mut problems, mut rows) = (Vec::new(), Vec::new());
    let last_seen = source.recovery(&path, &mut Terminal::default()).last_seen(timelines);
    match (last_seen, max_age) {
        (Ok(seen_us), Some(max_age)) => problems.extend(staleness(seen_us, (began_us, now_us()), max_age)),
        (Ok(_), None) => {}
        (Err(error), Some(_)) if error.cause() == Cause::SeveralHistories => problems.push(error.to_string()),
        (Err(error), None) if error.cause() == Cause::SeveralHistories => warn(format!("Warning: {error}")),
        (Err(error), _) => return Err(Failure::error(error)),
    }
    let is_guest = |it: &&Timeline| source.role_of(it.name).is_ok_and(|role| role == Role::Guest);
    let newest = timelines.iter().rfind(|it| !is_guest(it)).or(timelines.last()).map(|it| it.name);
    for timeline in timelines {
        let found = source
            .recovery(&path, &mut Terminal::default())
            .check_timeline(timeline)
            .map_err(Failure::error)?;
        let status = if found.problems.is_empty() { "ok" } else { "corrupt" };
        let status = || Field::text("status", "Status", "status", status.into());
        let ranges = super::list::ranges(&source, timeline)?;
        rows.extend(ranges.into_iter().map(|row| [status()].into_iter().chain(row).collect()));
        problems.extend(found.problems.iter().map(ToString::to_string));
        // The objects restore, and the operator may have stopped encrypting on purpose.
        found.plaintext.iter().map(unencrypted).for_each(warn);
        if let Some(text) = timeline.missing_base() {
            // Otherwise an upload or a deletion was interrupted, and a later base has made up for it.
            if timeline.bases.is_empty() && Some(timeline.name) == newest {
                problems.push(text);
            } else {
                warn(format!("Warning: {text}"));
            }
        }
    }
    print(records(&rows, format)?);
    if problems.is_empty() { Ok(()) } else { Err(Failure::error(problems.join("\nError: "))) }
}

fn unencrypted(plaintext: &Plaintext) -> String {
    let objects = match &plaintext.paths[..] {
        [first, .., last] => format!("{} objects, from {first} to {last}", plaintext.paths.len()),
        only => only.concat(),
    };
    let state = if plaintext.is_at_end {
        "The timeline ends in plaintext"
    } else {
        "That is expected while encryption is being turned on"
    };
    format!(
        "Warning: a member without --backup-recipients has written plaintext after encrypted objects, up to {}: {objects}. \
         {state}; check that every member has the flag (etcdctl doctor does). Anyone who can read the archive can read the \
         values in these objects until they expire. Do not delete them: restores need them",
        time_text(plaintext.last.time_us)
    )
}

/// What is wrong with an archive last seen at `seen_us`, by a listing that took from `began_us` to `ended_us`.
fn staleness(seen_us: u64, (began_us, ended_us): (u64, u64), max_age: Duration) -> Option<String> {
    let (age, seen) = (Duration::from_micros(began_us.saturating_sub(seen_us)), time_text(seen_us));
    if age > max_age {
        Some(format!(
            "no member has archived or sent a heartbeat since {seen}, {} s ago; check that the cluster runs with this \
             --backup-url, and look for \"failed to archive\" in its logs",
            age.as_secs()
        ))
    } else {
        let is_ahead = Duration::from_micros(seen_us.saturating_sub(ended_us)) > max_age;
        is_ahead.then(|| format!("the archive was last written at {seen}, in the future, so its age is unknown; check the clocks"))
    }
}
