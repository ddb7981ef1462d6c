//! A restore that takes its cluster from `--config-file`. That file describes the old cluster as it was when the member joined.

use super::archived;
use super::command_line::CommandLine;
use backend::Bucket;
use bolt::Root;
use cli::{Failure, Flags, Invocation, shell_word, warn};
use membership::Member;
use node::{RestoreConfig, Restored};
use os::RealDisk;
use std::collections::BTreeSet;
use types::{REVISIONS_ADDED, Revision};

/// What a restore has from the file, and not from a flag.
#[derive(Clone, Copy)]
pub(crate) struct Inherited {
    pub has_directories: bool,
    has_members: bool,
    has_token: bool,
}

/// What the checks need to know of the state that is restored.
pub(crate) struct Origin {
    /// The revision to which the bump is added.
    pub revision: u64,
    /// The highest revision that clients are known to have seen.
    pub highest_revision: u64,
    /// The restore has chosen the bump, above that of all earlier restores, and the cluster ID depends on it.
    pub has_fresh_bump: bool,
}

impl Inherited {
    pub fn of(flags: &Flags) -> Self {
        let lacks = |name| flags.is_given("config-file") && !flags.is_given(name);
        Self {
            has_directories: lacks("data-dir"),
            has_members: lacks("initial-cluster"),
            has_token: lacks("initial-cluster-token"),
        }
    }

    /// Gives a sole member a new token, and returns the `command` that restores the other members alike.
    ///
    /// # Errors
    /// One failure with all that is wrong, and the corrected `command`.
    pub fn settle(
        self,
        config: &mut RestoreConfig,
        origin: &Origin,
        mut command: CommandLine,
    ) -> Result<CommandLine, Failure> {
        let (mut problems, in_file) = (Vec::new(), listed(config, |_| true));
        let voters = if self.has_members { other_voters(config) } else { None };
        if voters.is_some() {
            problems.push(format!(
                "the backup has other voters than initial-cluster in --config-file. The command below has the backup's; \
                 the file's are {}",
                shell_word(&joined(&in_file))
            ));
        }
        let members = voters.unwrap_or(in_file);
        let is_sole = members.iter().all(|pair| pair.starts_with(&format!("{}=", config.name)));
        command.set("initial-cluster", &joined(&members));
        if self.has_token && !is_sole && !origin.has_fresh_bump {
            problems.push(
                "the members need a new --initial-cluster-token, so that a member with other data cannot join them".into(),
            );
        }
        let (bump, highest) = (config.revisions_added, origin.highest_revision);
        let raised = origin.revision.saturating_add(bump);
        if raised < highest {
            problems.push(format!(
                "the continuous backup has revision {highest}, and a --bump-revision of {bump} reaches only {raised}, so watchers \
                 would miss writes"
            ));
            // At least `REVISIONS_ADDED` more, for the revisions that were not archived.
            command.set_bump(
                ((highest - origin.revision) / REVISIONS_ADDED + 2).saturating_mul(REVISIONS_ADDED),
            );
        }
        if !problems.is_empty() {
            return Err(rejection(&problems, command, is_sole)?);
        }
        if self.has_token && is_sole {
            config.token = new_token()?;
        }
        command.set("initial-cluster-token", &config.token);
        Ok(command)
    }
}

/// [`Inherited::settle`] for a snapshot file. `None` without `--config-file`.
pub(crate) fn fit_to_snapshot(
    invocation: &Invocation,
    config: &mut RestoreConfig,
) -> Result<Option<CommandLine>, Failure> {
    let flags = &invocation.flags;
    // The restore itself reports a missing file.
    if !flags.is_given("config-file") || !config.snapshot.exists() {
        return Ok(None);
    }
    let mut command = CommandLine::of(invocation);
    let mut origin = Origin { revision: 0, highest_revision: 0, has_fresh_bump: false };
    if config.revisions_added > 0 {
        command.set_bump(config.revisions_added);
    }
    // Only an explicit `--bump-revision 0` may use revisions again.
    if config.revisions_added > 0 || !flags.is_given("bump-revision") {
        origin.revision = open(config).and_then(|root| last_revision(&root)).unwrap_or(0);
        origin.highest_revision = archived::highest_revision_for_file(flags)?;
    }
    Inherited::of(flags).settle(config, &origin, command).map(Some)
}

/// Prints what follows the restore of a snapshot file, for which [`fit_to_snapshot`] has returned `command`.
pub(crate) fn print_next_steps(flags: &Flags, command: Option<&CommandLine>, restored: &Restored) {
    if let Some(command) = command.filter(|_| restored.members.len() > 1) {
        warn(advice_for_others(command, restored));
    }
    if let Some(steps) = archived::take_over_steps(flags, restored.cluster) {
        warn(steps);
    }
}

pub(crate) fn advice_for_others(command: &CommandLine, restored: &Restored) -> String {
    format!(
        "Restore the other members before you start any; each must get the cluster ID {}. Run this on their hosts, {}",
        restored.cluster,
        command.for_each_member()
    )
}

fn rejection(problems: &[String], mut command: CommandLine, is_sole: bool) -> Result<Failure, Failure> {
    let problems = problems.join(".\nAlso, ");
    if is_sole {
        return Ok(Failure::arguments(format!("{problems}.\nNothing was changed. Run:\n  {command}")));
    }
    // Also in place of a given token: members that were already restored with other flags must not join.
    command.set("initial-cluster-token", &new_token()?);
    Ok(Failure::arguments(format!(
        "{problems}.\nNothing was changed. Stop all members, and move their data directories away. Then run this on every \
         member's host, {}",
        command.for_each_member()
    )))
}

fn new_token() -> Result<String, Failure> {
    Ok(format!("restored-{:016x}", os::entropy::next_u64().map_err(Failure::error)?))
}

/// The backup's voters, if the file's list is out of date. Each member's file may have another, and the restored members would
/// not form one cluster. A backup without this member is being restored to other hosts, and says nothing about them.
fn other_voters(config: &RestoreConfig) -> Option<BTreeSet<String>> {
    // The restore itself reports an unreadable database.
    let members = members(&open(config)?)?;
    let voters = members.iter().filter(|member| !member.is_learner && !member.name.is_empty());
    let recorded = pairs(voters.map(|member| (&member.name, &member.peer_urls)));
    let own = listed(config, |name| name == config.name);
    (recorded != listed(config, |_| true) && !recorded.is_disjoint(&own)).then_some(recorded)
}

fn listed(config: &RestoreConfig, is_wanted: impl Fn(&str) -> bool) -> BTreeSet<String> {
    pairs(config.initial_cluster.iter().filter(|(name, _)| is_wanted(name)).map(|(name, urls)| (name, urls)))
}

/// `NAME=URL` for each peer URL.
fn pairs<'a>(members: impl Iterator<Item = (&'a String, &'a Vec<String>)>) -> BTreeSet<String> {
    members.flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}"))).collect()
}

/// As `--initial-cluster` takes them, and without anything that a terminal would act on.
fn joined(pairs: &BTreeSet<String>) -> String {
    extapi::usage::text::escape(Vec::from_iter(pairs.iter().map(String::as_str)).join(",").as_bytes())
}

fn open(config: &RestoreConfig) -> Option<Root> {
    Root::open_read_only(&RealDisk::new(), &config.snapshot).ok()
}

fn members(root: &Root) -> Option<Vec<Member>> {
    let bucket = root.bucket(Bucket::Members.name().as_bytes())?;
    let (mut cursor, mut members) = (bucket.cursor(b""), Vec::new());
    while let Some((_, json)) = cursor.next().ok()? {
        members.push(Member::from_json(json).ok()?);
    }
    Some(members)
}

/// The revision of the newest record, from which a snapshot's bump counts.
fn last_revision(root: &Root) -> Option<u64> {
    let bucket = root.bucket(Bucket::Key.name().as_bytes())?;
    let mut cursor = bucket.cursor(b"");
    let (key, _) = cursor.last().ok()??;
    Revision::from_key(key).map(|(revision, _)| revision.main.unsigned_abs())
}
