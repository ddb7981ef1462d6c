//! What a recovery prints: each key as its outcome is known, then the counts.

use super::plan::Outcome;
use crate::log;
use crate::print::Format;
use cli::{Failure, Flags, Progress, print, warn};
use extapi::usage::text::escape;
use std::collections::BTreeMap;
use std::io::{IsTerminal as _, stdout};

pub(super) struct Report {
    is_json: bool,
    is_dry_run: bool,
    lists_all: bool,
    /// Whether the progress line must make way for what is printed.
    is_terminal: bool,
    revision: i64,
    total: u64,
    counts: BTreeMap<Outcome, u64>,
    progress: Option<Progress>,
}

impl Report {
    pub fn new(flags: &Flags) -> Result<Self, Failure> {
        let is_json = match Format::of(flags)? {
            Format::Simple => false,
            Format::Json => true,
            _ => return Err(Failure::feature("backup recover supports the output formats simple and json")),
        };
        Ok(Self {
            is_json,
            is_dry_run: flags.bool("dry-run"),
            lists_all: is_json || flags.bool("list-all"),
            is_terminal: stdout().is_terminal(),
            revision: 0,
            total: 0,
            counts: BTreeMap::new(),
            progress: None,
        })
    }

    /// The prefix had `total` keys at `revision`.
    pub fn begin(&mut self, revision: i64, total: u64) {
        (self.revision, self.total) = (revision, total);
        if self.is_json {
            print(format!(
                r#"{{"revision":{revision},"dryRun":{},"total":{total},"keys":["#,
                self.is_dry_run
            ));
        }
    }

    pub fn key(&mut self, key: &[u8], outcome: Outcome) {
        let count = self.counts.entry(outcome).or_default();
        *count += 1;
        let is_listed = self.lists_all || (*count <= LISTED_MAX && outcome != Outcome::Same);
        let done = self.done();
        if is_listed {
            self.progress.take_if(|_| self.is_terminal);
            print(if self.is_json {
                let (comma, key) = (if done > 1 { "," } else { "" }, log::text(&escape(key)));
                format!(r#"{comma}{{"key":{key},"outcome":"{}"}}"#, words(outcome).json)
            } else {
                format!("{}: {}\n", self.label(outcome), escape(key))
            });
        }
        let phase = if self.is_dry_run { "comparing keys" } else { "recovering keys" };
        self.progress.get_or_insert_with(|| Progress::new(phase)).show(done, self.total);
    }

    pub fn retrying(&mut self, error: &client::Error) {
        self.progress = None;
        warn(format!("Warning: {}; retrying", escape(error.to_string().as_bytes())));
    }

    /// Prints the counts, also of a recovery that stopped, and returns how the command ends.
    pub fn finish(mut self, result: Result<(), Failure>) -> Result<(), Failure> {
        self.progress = None;
        print(if self.is_json { self.json_counts() } else { self.text_counts() });
        let (done, total) = (self.done(), self.total);
        result.map_err(|Failure { code, message }| Failure {
            code,
            message: format!(
                "stopped after {done} of {total} keys: {message}. Rerun the command to continue"
            ),
        })?;
        match self.counts.get(&Outcome::TooLarge) {
            Some(count) => Err(Failure::error(format!(
                "the cluster rejects {} as too large; raise its --max-request-bytes and rerun the command",
                keys(*count)
            ))),
            None => Ok(()),
        }
    }

    fn done(&self) -> u64 {
        self.counts.values().sum()
    }

    fn label(&self, outcome: Outcome) -> &'static str {
        if self.is_dry_run { words(outcome).planned } else { words(outcome).done }
    }

    fn json_counts(&self) -> String {
        let counts =
            self.counts.iter().map(|(outcome, count)| format!(r#""{}":{count}"#, words(*outcome).json));
        format!("],\"counts\":{{{}}}}}\n", Vec::from_iter(counts).join(","))
    }

    fn text_counts(&self) -> String {
        let note = if self.is_dry_run { " (dry run: nothing was written)" } else { "" };
        let mut text = format!("{} at revision {}{note}:\n", keys(self.total), self.revision);
        for (outcome, count) in &self.counts {
            let is_cut = !self.lists_all && *count > LISTED_MAX && *outcome != Outcome::Same;
            let cut = if is_cut { format!(" ({LISTED_MAX} listed; see --list-all)") } else { String::new() };
            text += &format!("  {count} {}{cut}{}\n", self.label(*outcome), words(*outcome).hint);
        }
        text
    }
}

struct Words {
    json: &'static str,
    done: &'static str,
    planned: &'static str,
    hint: &'static str,
}

fn words(outcome: Outcome) -> Words {
    let written = |json, done, planned| Words { json, done, planned, hint: "" };
    let left = |json, done, hint| Words { json, done, planned: done, hint };
    match outcome {
        Outcome::PutBack => written("putBack", "put back", "to put back"),
        Outcome::PutBackWithoutLease => {
            written("putBackWithoutLease", "put back without a lease", "to put back without a lease")
        }
        Outcome::Overwritten => written("overwritten", "overwritten", "to overwrite"),
        Outcome::OverwrittenWithoutLease => {
            written("overwrittenWithoutLease", "overwritten without a lease", "to overwrite without a lease")
        }
        Outcome::Same => left("same", "left alone, same value", ""),
        Outcome::Differs => left("differs", "left alone, other value", "; --overwrite replaces such keys"),
        Outcome::Changed => left("changed", "left alone, changed during the recovery", ""),
        Outcome::LeaseExpired => {
            left("leaseExpired", "skipped, lease expired", "; --without-expired-leases puts such keys back")
        }
        Outcome::TooLarge => left("tooLarge", "skipped, too large", ""),
    }
}

fn keys(count: u64) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}

/// Keys of each outcome that are listed without `--list-all`.
const LISTED_MAX: u64 = 20;
