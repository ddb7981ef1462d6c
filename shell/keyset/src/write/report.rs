//! What an import or a recovery prints: each key as its outcome is known, then the counts.

use super::plan::{Goal, Outcome};
use crate::keys_text;
use cli::responses::Format;
use cli::{Failure, Flags, Progress, print};
use extapi::usage::text::escape;
use std::collections::BTreeMap;
use std::io::{IsTerminal as _, stdout};

/// Why keys are written. That chooses the words of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// They are from the export file with this name.
    Import(String),
    /// They are from a backup at this revision.
    Recovery(i64),
}

/// The output of [`crate::write()`].
pub struct Report {
    purpose: Purpose,
    is_json: bool,
    is_dry_run: bool,
    lists_all: bool,
    /// Whether the progress line must make way for what is printed.
    is_terminal: bool,
    total: u64,
    /// How many of the `total` keys have an outcome. Pruned keys are not among them.
    done: u64,
    counts: BTreeMap<Outcome, u64>,
    progress: Option<Progress>,
}

impl Report {
    /// The output formats that it has.
    pub const FORMATS: [Format; 2] = [Format::Simple, Format::Json];

    /// Begins the report on `total` keys. `flags` has `--write-out`, `--dry-run` and `--list-all`.
    pub fn begin(flags: &Flags, purpose: Purpose, total: u64) -> Self {
        let is_json = Format::parse(&flags.text("write-out")) == Some(Format::Json);
        let is_dry_run = flags.bool("dry-run");
        if is_json {
            let revision = match purpose {
                Purpose::Import(_) => String::new(),
                Purpose::Recovery(revision) => format!(r#""revision":{revision},"#),
            };
            print(format!(r#"{{{revision}"dryRun":{is_dry_run},"total":{total},"keys":["#));
        }
        Self {
            purpose,
            is_json,
            is_dry_run,
            lists_all: is_json || flags.bool("list-all"),
            is_terminal: stdout().is_terminal(),
            total,
            done: 0,
            counts: BTreeMap::new(),
            progress: None,
        }
    }

    /// How many keys had `outcome`.
    pub fn count(&self, outcome: Outcome) -> u64 {
        self.counts.get(&outcome).copied().unwrap_or(0)
    }

    /// Prints the counts, also if `result` says that the writing has stopped.
    ///
    /// # Errors
    /// That of `result`, or keys were too large.
    pub fn finish(&mut self, result: Result<(), Failure>) -> Result<(), Failure> {
        self.progress = None;
        print(if self.is_json { self.json_counts() } else { self.text_counts() });
        let (done, total) = (self.done, self.total);
        result.map_err(|Failure { code, message }| Failure {
            code,
            message: format!(
                "stopped after {done} of {total} keys: {message}. Rerun the command to continue"
            ),
        })?;
        match self.count(Outcome::TooLarge) {
            0 => Ok(()),
            count => Err(Failure::error(format!(
                "the cluster rejects {} as too large; raise its --max-request-bytes and rerun the command",
                keys_text(count)
            ))),
        }
    }

    /// For a command that promises an exact result.
    ///
    /// # Errors
    /// Other clients have changed keys meanwhile.
    pub fn check_unchanged(&self) -> Result<(), Failure> {
        match self.count(Outcome::Changed) {
            0 => Ok(()),
            count => Err(Failure::error(format!(
                "other clients changed {} meanwhile; stop them and rerun the command",
                keys_text(count)
            ))),
        }
    }

    pub(super) fn is_dry_run(&self) -> bool {
        self.is_dry_run
    }

    /// `done` of the cluster's `total` keys have been compared with the wanted ones.
    pub(super) fn pruning(&mut self, done: u64, total: u64) {
        self.show("pruning keys", done, total);
    }

    pub(super) fn key(&mut self, goal: &Goal, outcome: Outcome) {
        let is_first = self.counts.is_empty();
        let count = self.counts.entry(outcome).or_default();
        *count += 1;
        if self.lists_all || (*count <= LISTED_MAX && outcome != Outcome::Same) {
            self.progress.take_if(|_| self.is_terminal);
            let key = escape(goal.key());
            print(if self.is_json {
                let mut entry = format!(r#"{}{{"key":"#, if is_first { "" } else { "," });
                stdx::json::push_string(&mut entry, &key);
                format!(r#"{entry},"outcome":"{}"}}"#, self.words(outcome).json)
            } else {
                format!("{}: {key}\n", self.label(outcome))
            });
        }
        if let Goal::Put(_) = goal {
            self.done += 1;
            self.show(if self.is_dry_run { "comparing keys" } else { "writing keys" }, self.done, self.total);
        }
    }

    fn show(&mut self, phase: &'static str, done: u64, total: u64) {
        self.progress.get_or_insert_with(|| Progress::new(phase)).show_phase(phase, done, total);
    }

    fn label(&self, outcome: Outcome) -> &'static str {
        if self.is_dry_run { self.words(outcome).planned } else { self.words(outcome).done }
    }

    fn json_counts(&self) -> String {
        let counts =
            self.counts.iter().map(|(outcome, count)| format!(r#""{}":{count}"#, self.words(*outcome).json));
        format!("],\"counts\":{{{}}}}}\n", Vec::from_iter(counts).join(","))
    }

    fn text_counts(&self) -> String {
        if self.counts.is_empty() && self.total > 0 {
            return String::new();
        }
        let note = if self.is_dry_run { " (dry run: nothing was written)" } else { "" };
        let source = match &self.purpose {
            Purpose::Import(name) => format!("in {name}"),
            Purpose::Recovery(revision) => format!("at revision {revision}"),
        };
        let mut text = format!("{} {source}{note}:\n", keys_text(self.total));
        for (outcome, count) in &self.counts {
            let is_cut = !self.lists_all && *count > LISTED_MAX && *outcome != Outcome::Same;
            let cut = if is_cut { format!(" ({LISTED_MAX} listed; see --list-all)") } else { String::new() };
            text += &format!("  {count} {}{cut}{}\n", self.label(*outcome), self.words(*outcome).hint);
        }
        text
    }

    fn words(&self, outcome: Outcome) -> Words {
        let written = |json, done, planned| Words { json, done, planned, hint: "" };
        let left = |json, done, hint| Words { json, done, planned: done, hint };
        let is_import = matches!(self.purpose, Purpose::Import(_));
        match outcome {
            Outcome::Created if is_import => written("created", "created", "to create"),
            Outcome::Created => written("putBack", "put back", "to put back"),
            Outcome::CreatedWithoutLease if is_import => {
                written("createdWithoutLease", "created without a lease", "to create without a lease")
            }
            Outcome::CreatedWithoutLease => {
                written("putBackWithoutLease", "put back without a lease", "to put back without a lease")
            }
            Outcome::Overwritten => written("overwritten", "overwritten", "to overwrite"),
            Outcome::OverwrittenWithoutLease => written(
                "overwrittenWithoutLease",
                "overwritten without a lease",
                "to overwrite without a lease",
            ),
            Outcome::Deleted => written("deleted", "deleted", "to delete"),
            Outcome::Same => left("same", "left alone, same value", ""),
            Outcome::Differs if is_import => left("differs", "left alone, other value", ""),
            Outcome::Differs => {
                left("differs", "left alone, other value", "; --overwrite replaces such keys")
            }
            Outcome::Changed if is_import => left("changed", "left alone, changed during the import", ""),
            Outcome::Changed => left("changed", "left alone, changed during the recovery", ""),
            Outcome::Leased => left("leased", "skipped, has a lease", ""),
            Outcome::LeaseExpired if is_import => {
                left("leaseExpired", "skipped, lease not found", "; --leases=drop writes such keys")
            }
            Outcome::LeaseExpired => left(
                "leaseExpired",
                "skipped, lease expired",
                "; --without-expired-leases puts such keys back",
            ),
            Outcome::TooLarge => left("tooLarge", "skipped, too large", ""),
        }
    }
}

struct Words {
    json: &'static str,
    done: &'static str,
    planned: &'static str,
    hint: &'static str,
}

/// Keys of each outcome that are listed without `--list-all`.
const LISTED_MAX: u64 = 20;
