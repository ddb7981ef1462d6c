//! `backup restore`: a new member's data directory at a revision or time.

use super::scratch::Scratch;
use super::source::{self, Listing, Source, time_text};
use super::{point, snapshot};
use crate::new_directory::NewDirectory;
use crate::{log, restore};
use cli::{Command, Failure, Invocation, Progress, warn};
use node::unfinished::Builder;
use os::RealDisk;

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
    let (mut config, url) = (restore::read(invocation)?, source::target(invocation, 1)?);
    let mut directory = NewDirectory::begin(&config, Builder::BackupRestore).map_err(Failure::error)?;
    config.snapshot = scratch.place_in(&directory.scratch_dir())?;
    // A bucket can have both an object and a prefix of one name. The continuous backup comes first.
    let mut source = match Source::list(&url, &invocation.flags)? {
        Listing::Archive(source) => source,
        Listing::Empty => return snapshot::restore(invocation, &url, None, config, directory, &scratch),
        Listing::Rejected(error) => {
            return snapshot::restore(invocation, &url, Some(error), config, directory, &scratch);
        }
    };
    let restoration = point::build(&mut source, target, &config.snapshot, config.checks_digest)?;
    let (data_dir, contents) = (config.data_dir.clone(), restoration.contents.clone());
    let write = || {
        let restored = directory.fill(config, Some(contents))?;
        restoration.record_origin(&RealDisk::new(), &data_dir, &restored)?;
        directory.finish().map(|()| restored)
    };
    let restored = scratch
        .uninterrupted(|| Progress::during("writing the data directory", write))
        .map_err(Failure::error)?;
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
