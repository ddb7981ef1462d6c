//! What a step was run on, and its stored result.

use super::scope;
use super::steps::Step;
use crate::process;
use anyhow::Context;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display};
use std::path::Path;
use std::process::Command;

/// The code under test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subject {
    pub commit: String,
    /// The work tree has uncommitted changes, or `OXETCD_BIN` names other programs. A result then says nothing about the commit.
    pub is_modified: bool,
}

impl Subject {
    /// # Errors
    /// Outside a git checkout.
    pub fn current() -> anyhow::Result<Self> {
        let git = |arguments: [&str; 2]| {
            process::output(Command::new("git").current_dir(process::root()).args(arguments))
                .context("results are recorded by commit, so this needs a git checkout")
        };
        Ok(Self {
            commit: git(["rev-parse", "HEAD"])?.trim().to_owned(),
            is_modified: !git(["status", "--porcelain"])?.is_empty()
                || std::env::var_os("OXETCD_BIN").is_some(),
        })
    }

    /// The first seed of the randomized suites: new for each commit, and the same when a step is repeated.
    pub fn seed(&self) -> u64 {
        self.commit
            .chars()
            .take(8)
            .filter_map(|digit| digit.to_digit(16))
            .fold(0, |seed, digit| 16 * seed + u64::from(digit))
    }
}

impl Display for Subject {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:.8}{}", self.commit, if self.is_modified { ", modified" } else { "" })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// It is running, or was interrupted.
    Unfinished,
    Passed,
    Failed,
    TimedOut,
}

impl Outcome {
    pub fn word(self) -> &'static str {
        match self {
            Self::Unfinished => "unfinished",
            Self::Passed => "passed",
            Self::Failed => "FAILED",
            Self::TimedOut => "TIMED OUT",
        }
    }
}

/// The last run of a step. Each step has a file of its own, so that the results of shards can be copied together.
#[derive(Serialize, Deserialize)]
pub struct Record {
    pub subject: Subject,
    pub commands: Vec<String>,
    pub outcome: Outcome,
    pub seconds: u64,
}

impl Record {
    /// An unreadable record counts as none, so that its step runs again.
    pub fn read(path: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(path).ok()?).ok()
    }

    /// # Errors
    /// Those of the disk.
    pub fn write(&self, path: &Path) -> anyhow::Result<()> {
        std::fs::write(path, serde_json::to_vec(self)?)
            .with_context(|| format!("cannot write {}", path.display()))
    }

    /// Whether it shows that `subject` passes `step`: the step has passed on that commit, or on one whose differences cannot affect it.
    pub fn qualifies(&self, step: &Step, subject: &Subject) -> bool {
        let (then, now) = (&self.subject.commit, &subject.commit);
        self.outcome == Outcome::Passed
            && self.commands == step.commands
            && !self.subject.is_modified
            && !subject.is_modified
            && (then == now || !scope::is_affected(step.name, then, now))
    }
}
