//! `backup restore`: a new member's data directory at a revision or time.

use super::scratch::Scratch;
use super::source::{self, IDENTITY, Listing, RETRY_FOR, Source, TIMELINE, now_us, time_text};
use super::{point, snapshot};
use crate::new_directory::NewDirectory;
use crate::restore::{CommandLine, Inherited, Origin};
use crate::{log, restore};
use archive::{Restoration, RestoreRecord, Takeover, Ticket};
use cli::{Command, Failure, Flag, Flags, Invocation, Progress, warn};
use node::RestoreConfig;
use node::unfinished::Builder;
use os::RealDisk;
use types::REVISIONS_ADDED;

pub(super) const COMMAND: Command = Command {
    name: "restore",
    usage: "(<URL> --data-dir {output dir} | --config-file FILE) [--take-over] [--to-revision N | --to-time T] [options]",
    about: "Restores a member's data directory from a continuous backup, or from the URL of a snapshot file",
    details: "Without --bump-revision it raises the revision past all earlier ones, and marks it compacted.\n\
              --bump-revision 0 keeps the revision and the history.",
    flags: restore::FLAGS,
    shared_flags: FLAGS,
    run: Some(run),
    ..Command::EMPTY
};

const FLAGS: &[Flag] = &[
    IDENTITY,
    RETRY_FOR,
    Flag::switch("take-over", "make the restored cluster the owner of this backup; not for a drill"),
    Flag::text("take-over-once", "the same, unless an earlier takeover of this backup had this name"),
    TIMELINE,
    point::TO_INDEX,
    point::TO_REVISION,
    point::TO_TIME,
];

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let (target, scratch) = (point::target(&invocation.flags)?, Scratch::new()?);
    let (mut config, url) = (restore::read(invocation)?, source::target(invocation, 1)?);
    let inherited = Inherited::of(&invocation.flags);
    let mut directory = NewDirectory::begin(&config, Builder::BackupRestore)
        .inspect_err(|error| restore::log_remedy(error, inherited))
        .map_err(Failure::error)?;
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
    bump_revision(&mut config, &invocation.flags, &restoration, &source)?;
    let (takeover, ticket) = takeover(&source, &invocation.flags)?;
    let is_name_used = takeover.is_none() && !invocation.flags.text("take-over-once").is_empty();
    // Several members are restored one by one, and only the first uses the name up.
    if is_name_used && target != archive::Target::Latest && config.initial_cluster.len() == 1 {
        return Err(Failure::error(
            "the takeover name was used before, so this revision or time is probably left over from that restore, and would \
             undo all writes since. Remove the revision or time to restore the newest state, or choose a new name to go back again",
        ));
    }
    let command = fit_to_file(invocation, &mut config, &restoration, &source, takeover.is_some())?;
    let record = RestoreRecord::of(&config, &restoration);
    let bump = config.revisions_added;
    let (data_dir, contents) = (config.data_dir.clone(), restoration.contents.clone());
    let write = || {
        let restored = directory.fill(config, Some(contents))?;
        restoration.record_origin(&RealDisk::new(), &data_dir, &restored, takeover)?;
        directory.finish().map(|()| restored)
    };
    let restored = scratch
        .uninterrupted(|| Progress::during("writing the data directory", write))
        .map_err(Failure::error)?;
    // Last, so that a restore that has failed can be repeated under the same name.
    ticket.iter().try_for_each(|ticket| ticket.use_up(&*source.store)).map_err(Failure::error)?;
    // Without retries, as a full or read-only target must not delay a restore.
    if bump > 0
        && let Err(error) = url.open().and_then(|store| record.write(&*store).map_err(|it| it.to_string()))
        && restored.members.len() > 1
    {
        warn(format!(
            "Warning: cannot record this restore in the archive: {error}. Unless the cluster archives there, a later restore \
             needs a --bump-revision above {}",
            bump + REVISIONS_ADDED
        ));
    }
    restore::log_members(&restored);
    point::describe(&restoration, true);
    if bump > 0 {
        warn(format!(
            "The revision was raised to {} and marked compacted, so watchers list again.",
            restored.revision
        ));
    }
    warn(if takeover.is_some() {
        "The cluster becomes the owner of this backup once it runs with it as its --backup-url."
    } else {
        "The cluster does not own this backup. If it replaces production and keeps the --backup-url, run etcdutl backup \
         take-over once it has started."
    });
    if let Some(command) = command.filter(|_| restored.members.len() > 1) {
        warn(restore::advice_for_others(&command, &restored));
    } else if restored.members.len() > 1 {
        warn(format!(
            "Restore the other members from the same archive with --timeline {} --to-index {} --bump-revision {bump}{}{}, \
             before you start any. The cluster ID must be {} for each: members that were restored differently get different IDs, and do not join.",
            restoration.label,
            restoration.point.link.index,
            if bump > 0 { " --mark-compacted" } else { "" },
            if takeover.is_some() { " --take-over" } else { "" },
            restored.cluster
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

/// Clients have seen revisions that the restore undoes. If the cluster used them again, a watcher would miss those writes.
fn bump_revision(
    config: &mut RestoreConfig,
    flags: &Flags,
    restoration: &Restoration,
    source: &Source,
) -> Result<(), Failure> {
    let newest = source.newest_revision;
    if !flags.is_given("bump-revision") {
        let earlier = RestoreRecord::list(&*source.store).map_err(|error| {
            Failure::error(format!(
                "cannot list the earlier restores, whose revisions this one must skip: {error}. Fix that, or give a \
                 --bump-revision above all revisions that clients have seen, with --mark-compacted"
            ))
        })?;
        let age_us =
            (config.initial_cluster.len() == 1).then(|| now_us().saturating_sub(restoration.point.time_us));
        let own = RestoreRecord::of(config, restoration);
        config.revisions_added = own.raised(&earlier, newest, age_us) - own.revision;
    } else if restoration.point.revision.saturating_add_unsigned(config.revisions_added) < newest
        // Otherwise `fit_to_file` rejects it.
        && (config.revisions_added == 0 || !flags.is_given("config-file"))
    {
        warn(format!(
            "Warning: the archive reaches revision {newest}, so with this --bump-revision the cluster uses revisions again; \
             restart its watchers, or leave the flag out"
        ));
    }
    Ok(())
}

/// [`Inherited::settle`] for a point of the archive. `None` without `--config-file`.
fn fit_to_file(
    invocation: &Invocation,
    config: &mut RestoreConfig,
    restoration: &Restoration,
    source: &Source,
    takes_over: bool,
) -> Result<Option<CommandLine>, Failure> {
    let flags = &invocation.flags;
    if !flags.is_given("config-file") {
        return Ok(None);
    }
    let mut command = CommandLine::of(invocation);
    // These may mean something else to the next member.
    for name in ["to-revision", "to-time", "take-over", "take-over-once"] {
        command.remove(name);
    }
    if takes_over {
        command.switch_on("take-over");
    }
    command.set("timeline", &restoration.label);
    command.set("to-index", &restoration.point.link.index.to_string());
    command.set_bump(config.revisions_added);
    let has_fresh_bump = !flags.is_given("bump-revision");
    let highest_revision = if has_fresh_bump || config.revisions_added == 0 {
        0
    } else {
        restore::highest_revision(&*source.store, source.newest_revision)
    };
    let origin =
        Origin { revision: restoration.point.revision.unsigned_abs(), highest_revision, has_fresh_bump };
    Inherited::of(flags).settle(config, &origin, command).map(Some)
}

/// The takeover that `flags` ask for, and the name to use up for it.
fn takeover(source: &Source, flags: &Flags) -> Result<(Option<Takeover>, Option<Ticket>), Failure> {
    let name = flags.text("take-over-once");
    let ticket = (!name.is_empty()).then(|| Ticket::new(&name));
    if ticket.as_ref().map(|it| it.is_used(&*source.store)).transpose().map_err(Failure::error)? == Some(true)
    {
        warn(format!(
            "Warning: the takeover name {name:?} was used before, so the cluster will be a guest of this backup"
        ));
        return Ok((None, None));
    }
    let is_wanted = ticket.is_some() || flags.bool("take-over");
    let takeover = is_wanted.then(|| Takeover::of(&*source.store)).transpose().map_err(Failure::error)?;
    Ok((takeover, ticket))
}
