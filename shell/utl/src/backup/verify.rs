//! `backup verify`: a trial restore of all that an archive holds.

use super::scratch::Scratch;
use super::source::{self, TIMELINE, Terminal};
use crate::cli::{Command, Failure, Invocation, print, warn};
use crate::print::{Field, Format, records};
use archive::Recovery;
use std::sync::Arc;

pub(super) const COMMAND: Command = Command {
    name: "verify",
    usage: "<URL>",
    about: "Checks every object of a continuous backup, and replays its log in TMPDIR",
    flags: &[TIMELINE],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (format, scratch) = (Format::of(&invocation.flags)?, Scratch::new()?);
    let (store, timelines) = source::open(invocation)?;
    let path = scratch.place_in(&std::env::temp_dir())?;
    let (mut problems, mut rows) = (Vec::new(), Vec::new());
    for (position, timeline) in timelines.iter().enumerate() {
        let disk = Arc::new(os::RealDisk::without_syncs());
        let found = Recovery::new(&*store, disk, &path, &mut Terminal::default())
            .verify(timeline)
            .map_err(Failure::error)?;
        let status = || {
            Field::text("status", "Status", "status", if found.is_empty() { "ok" } else { "corrupt" }.into())
        };
        rows.extend(
            super::list::ranges(timeline).into_iter().map(|row| [status()].into_iter().chain(row).collect()),
        );
        problems.extend(found);
        if let Some(text) = timeline.missing_base() {
            // Otherwise an upload or a deletion was interrupted, and a later base has made up for it.
            if timeline.bases.is_empty() && position + 1 == timelines.len() {
                problems.push(text);
            } else {
                warn(format!("Warning: {text}"));
            }
        }
    }
    print(records(&rows, format)?);
    if problems.is_empty() { Ok(()) } else { Err(Failure::error(problems.join("\nError: "))) }
}
