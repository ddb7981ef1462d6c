//! `backup restore`: a new member's data directory at a revision or time.

use super::scratch::Scratch;
use super::source::{self, Listing, Source, time_text};
use super::{point, snapshot};
use crate::{log, restore};
use cli::{Command, Failure, Invocation, Progress, warn};
use os::RealDisk;
use std::sync::Arc;
use vfs::{Job, drive};

pub(super) const COMMAND: Command = Command {
    name: "restore",
    usage: "<URL> --data-dir {output dir} [--to-revision N | --to-time T] [options]",
    about: "Restores a member's data directory from a continuous backup, or from the URL of a snapshot file",
    flags: restore::FLAGS,
    shared_flags: point::FLAGS,
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (target, scratch) = (point::target(&invocation.flags)?, Scratch::new()?);
    let (mut config, disk) = (restore::read(invocation)?, RealDisk::new());
    config.check(&disk).map_err(Failure::error)?;
    let url = source::target(invocation, 1)?;
    // A bucket can have both an object and a prefix of one name. The continuous backup comes first.
    let mut source = match Source::list(&url, &invocation.flags)? {
        Listing::Archive(source) => source,
        Listing::Empty => return snapshot::restore(invocation, &url, None, config, &scratch),
        Listing::Rejected(error) => {
            return snapshot::restore(invocation, &url, Some(error), config, &scratch);
        }
    };
    config.snapshot = scratch.place_in(&config.data_dir)?;
    let restoration = point::build(&mut source, target, &config.snapshot, config.checks_digest)?;
    let (data_dir, contents) = (config.data_dir.clone(), restoration.contents.clone());
    let job = Job::new(async move |cx| {
        node::restore_point(&cx, Arc::new(RealDisk::new()), config, &contents).await
    });
    let restored = scratch.uninterrupted(|| {
        let restored =
            Progress::during("writing the data directory", || drive(&disk, job)).map_err(Failure::error)?;
        if let Err(error) = restoration.record_origin(&disk, &data_dir, &restored) {
            warn(format!("Warning: {error}; the next restore from this archive will need --timeline"));
        }
        Ok::<_, Failure>(restored)
    })?;
    restore::log_members(&restored);
    point::describe(&restoration, true);
    if restored.members.len() > 1 {
        warn(format!(
            "Restore the other members from the same archive with --timeline {} --to-index {}. The cluster ID must be {} \
             for each: members that were restored to different points get different IDs, and do not join.",
            restoration.label, restoration.point.link.index, restored.cluster
        ));
    }
    let fields = [
        ("data-dir", log::path(&data_dir)),
        ("timeline", log::text(&restoration.label)),
        ("time", log::text(&time_text(restoration.point.time_us))),
        ("raft-index", restoration.point.link.index.to_string()),
        ("revision", restored.revision.to_string()),
    ];
    log::info("restored backup", &fields);
    Ok(())
}
