//! `backup restore`: a new member's data directory at a revision or time.

use super::scratch::Scratch;
use super::source::{self, TIMELINE, Terminal, time_text};
use crate::cli::{Command, Failure, Flag, Flags, Invocation, Progress};
use crate::{log, restore};
use archive::{Recovery, Target};
use os::RealDisk;
use std::sync::Arc;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use vfs::{Job, drive};

pub(super) const COMMAND: Command = Command {
    name: "restore",
    usage: "<URL> --data-dir {output dir} [--to-revision N | --to-time T] [options]",
    about: "Restores a member's data directory from a continuous backup",
    flags: restore::FLAGS,
    shared_flags: &[
        TIMELINE,
        Flag::int("to-revision", "restore the last state that had this revision (default: the newest)"),
        Flag::text("to-time", "restore the state at this RFC 3339 time, such as 2026-01-31T14:05:00Z"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (target, scratch) = (target(&invocation.flags)?, Scratch::new()?);
    let (mut config, disk) = (restore::read(invocation)?, RealDisk::new());
    config.check(&disk).map_err(Failure::error)?;
    let (store, timelines) = source::open(invocation)?;
    config.snapshot = scratch.place_in(&config.data_dir)?;
    let mut terminal = Terminal::default();
    // The file is fsynced once, when it is complete.
    let mut recovery =
        Recovery::new(&*store, Arc::new(RealDisk::without_syncs()), &config.snapshot, &mut terminal);
    if !config.checks_digest {
        recovery.skip_hash_check();
    }
    let (timeline, point) = recovery.restore(&timelines, target).map_err(Failure::error)?;
    drop(terminal);
    let data_dir = log::path(&config.data_dir);
    let job = Job::new(async move |cx| node::restore_database(&cx, Arc::new(RealDisk::new()), config).await);
    let restored =
        scratch.uninterrupted(|| Progress::during("writing the data directory", || drive(&disk, job)));
    let restored = restored.map_err(Failure::error)?;
    restore::log_members(&restored);
    let fields = [
        ("data-dir", data_dir),
        ("timeline", log::text(&timeline.name.to_string())),
        ("time", log::text(&time_text(point.time_us))),
        ("raft-index", point.link.index.to_string()),
        ("revision", restored.revision.to_string()),
    ];
    log::info("restored backup", &fields);
    Ok(())
}

fn target(flags: &Flags) -> Result<Target, Failure> {
    match (flags.is_given("to-revision"), flags.is_given("to-time")) {
        (true, true) => Err(Failure::arguments("give either --to-revision or --to-time")),
        (true, _) if flags.int("to-revision") < 1 => {
            Err(Failure::arguments("--to-revision must be at least 1"))
        }
        (true, _) => Ok(Target::Revision(flags.int("to-revision"))),
        (_, true) => parse_time(&flags.text("to-time"))
            .or_else(|_| super::time::parse("--to-time", &flags.text("to-time"), os::clock::wall_ns() / 1000))
            .map(Target::Time)
            .map_err(Failure::arguments),
        _ => Ok(Target::Latest),
    }
}

/// RFC 3339, also as `date -Ins` and the server log write it.
fn parse_time(text: &str) -> Result<u64, String> {
    let mut strict = text.trim().replace(',', ".");
    if let [.., b'+' | b'-', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9'] = strict.as_bytes() {
        strict.insert(strict.len() - 2, ':');
    }
    let time = OffsetDateTime::parse(&strict, &Rfc3339).map_err(|_| {
        format!("--to-time {text:?} is not an RFC 3339 time with a zone, such as 2026-01-31T14:05:00Z")
    })?;
    Ok((time.unix_timestamp_nanos() / 1000).try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_need_a_zone_and_round_trip() {
        for text in [
            "1970-01-01T01:00:01,5+01:00",
            "1970-01-01 00:00:01.5Z",
            "1969-12-31T23:00:01.500-0100",
            &time_text(1_500_000),
        ] {
            assert_eq!(parse_time(text), Ok(1_500_000), "{text}");
        }
        for text in ["", "2026-01-31", "2026-01-31T14:05:00", "yesterday"] {
            assert!(parse_time(text).unwrap_err().contains("with a zone"), "{text}");
        }
    }
}
