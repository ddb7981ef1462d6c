//! The database at the point that `--to-revision` or `--to-time` names, for the commands that use one.

use super::source::{IDENTITY, RETRY_FOR, Source, TIMELINE, Terminal, now_us, time_text};
use archive::{Cause, Restoration, Target};
use cli::{Failure, Flag, Flags, Progress, shell_flag, shell_word, warn};
use std::path::Path;
use std::time::Duration;
use stdx::gostd;

pub(super) const TO_INDEX: Flag =
    Flag::uint("to-index", "use the state after this Raft index, as an earlier restore has printed it");
pub(super) const TO_REVISION: Flag = Flag::int("to-revision", "use the last state that had this revision");
pub(super) const TO_TIME: Flag =
    Flag::text("to-time", "use the state at this time, such as 2026-01-31T14:05:00Z or \"10m ago\"");
pub(super) const FLAGS: &[Flag] = &[IDENTITY, RETRY_FOR, TIMELINE, TO_INDEX, TO_REVISION, TO_TIME];

pub(super) fn target(flags: &Flags) -> Result<Target, Failure> {
    if flags.is_given("to-index") {
        let is_alone = !flags.is_given("to-revision") && !flags.is_given("to-time");
        return is_alone
            .then(|| Target::Index(flags.uint("to-index")))
            .ok_or_else(|| Failure::arguments("give --to-index without --to-revision and --to-time"));
    }
    match (flags.is_given("to-revision"), flags.is_given("to-time")) {
        (true, true) => Err(Failure::arguments("give either --to-revision or --to-time")),
        (true, _) if flags.int("to-revision") < 1 => {
            Err(Failure::arguments("--to-revision must be at least 1"))
        }
        (true, _) => Ok(Target::Revision(flags.int("to-revision"))),
        (_, true) => super::time::parse("--to-time", &flags.text("to-time"), now_us())
            .map(Target::Time)
            .map_err(Failure::arguments),
        _ => Ok(Target::Latest),
    }
}

/// Builds the database at `target` in the file `path`. For a recent time it waits until a running member has archived that.
pub(super) fn build(
    source: &mut Source,
    target: Target,
    path: &Path,
    checks_digest: bool,
) -> Result<Restoration, Failure> {
    let (mut terminal, mut has_waited, began_us) = (Terminal::default(), false, now_us());
    loop {
        let mut recovery = source.recovery(path, &mut terminal);
        if !checks_digest {
            recovery.skip_hash_check();
        }
        let error = match recovery.restore_to(&source.timelines, target) {
            Ok(restoration) => return Ok(restoration),
            Err(error) => error,
        };
        let (Cause::NotYetHeld { complete_us, next_us }, Target::Time(time_us)) = (error.cause(), target)
        else {
            return Err(with_command(&error));
        };
        if time_us > began_us || now_us() >= next_us {
            return Err(with_command(&error));
        }
        if !std::mem::replace(&mut has_waited, true) {
            Progress::erase();
            warn(format!(
                "The archive is complete up to {}; waiting for a member to confirm the rest",
                time_text(complete_us)
            ));
        }
        let pause = Duration::from_micros(next_us.saturating_sub(complete_us) / 20)
            .clamp(Duration::from_millis(100), Duration::from_secs(5));
        Progress::during("waiting", || std::thread::sleep(pause));
        source
            .timelines
            .iter_mut()
            .try_for_each(|timeline| timeline.refresh(&*source.store))
            .map_err(Failure::error)?;
    }
}

/// Adds the command for an earlier revision to the failure of a restore by time.
fn with_command(error: &archive::Error) -> Failure {
    let Some((timeline, revision)) = error.earlier() else { return Failure::error(error) };
    let words: Vec<_> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    Failure::error(format!(
        "{error}\nRevision {revision} of timeline {timeline} {}. To use it, run:\n  {}",
        types::RestoreNotice::EarlierRevision.text(),
        at_revision(&words, timeline, revision)
    ))
}

/// The command line `words` with a revision in place of its time, and without its secrets.
fn at_revision(words: &[String], timeline: &str, revision: i64) -> String {
    let (mut kept, mut words) = (Vec::new(), words.iter());
    while let Some(word) = words.next() {
        let (flag, value) =
            word.split_once('=').map_or((word.as_str(), None), |(flag, value)| (flag, Some(value)));
        let is_replaced =
            |name: &&str| ["to-time", "timeline"].contains(name) || gostd::redact::takes_secret(name);
        let Some(name) = flag.strip_prefix("--").filter(is_replaced) else {
            kept.push(shell_word(&gostd::redact::text(word)));
            continue;
        };
        let value = value.or_else(|| words.next().map(String::as_str)).unwrap_or_default();
        match name {
            "to-time" => kept.push(format!("--timeline={timeline} --to-revision={revision}")),
            "timeline" => {}
            _ => kept.extend(shell_flag(name, value)),
        }
    }
    kept.join(" ")
}

/// Says what the database holds. `is_member` if its alarms were dropped for a new member.
pub(super) fn describe(
    Restoration { label, point, contents, had_v2_keys, .. }: &Restoration,
    is_member: bool,
) {
    let count = |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    warn(format!(
        "Restored revision {} of {} from timeline {label}: {}, {}, {} and {}; auth is {}.",
        point.revision,
        time_text(point.time_us),
        count(contents.keys, "key"),
        count(contents.leases, "lease"),
        count(contents.users, "user"),
        count(contents.roles, "role"),
        if contents.has_auth { "enabled" } else { "disabled" },
    ));
    warn(
        format!("Not restored: the old membership, {}v2 keys.", if is_member { "alarms and " } else { "" })
            .replace(", v2", " and v2"),
    );
    if *had_v2_keys {
        warn(
            "Warning: the cluster had v2 keys, which a continuous backup does not hold; see etcdutl backup --data-dir",
        );
    }
    let (seals, alarms): (Vec<&str>, Vec<&str>) = contents.alarms.iter().partition(|name| **name == "SEALED");
    if !seals.is_empty() {
        warn(format!("{}, so another site may have later writes", types::RestoreNotice::SealedPoint.text()));
    }
    if !alarms.is_empty() {
        let fate = if is_member {
            "it was not restored, but its cause may remain"
        } else {
            "clear it with etcdctl alarm disarm"
        };
        warn(format!("Warning: the cluster had the alarm {} at this point; {fate}", alarms.join(" and ")));
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_offered_command_has_the_other_flags_and_no_password() {
        let line = "etcdutl|backup|recover|s3://b/p?region=x|--to-time|10m ago|--timeline=1|--user|root:pw|--password=pw|--prefix=a b|--auth-jwt-token|pw";
        let words: Vec<_> = line.split('|').map(String::from).collect();
        assert_eq!(
            super::at_revision(&words, "T+1", 7),
            "etcdutl backup recover 's3://b/p?region=x' --timeline=T+1 --to-revision=7 --user=root '--prefix=a b' --auth-jwt-token=\"$TOKEN\""
        );
    }
}
