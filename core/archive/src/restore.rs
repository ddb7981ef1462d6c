//! Reads an archive: restores a point, verifies everything, or lists the changes.

mod changes;
mod clocks;
mod error;
mod plaintext;
mod point;
mod read;
mod revisions;
mod survey;
mod verify;
mod walk;

pub use changes::{Change, Changed};
pub use error::{Cause, Error};
pub use plaintext::Plaintext;
pub use point::Restoration;
pub use revisions::RestoreRecord;
pub use verify::Examination;

use crate::format::cipher::Identities;
use crate::format::name::{Point, SegmentName};
use crate::format::note::Departure;
use crate::store::Store;
use crate::timelines::dating;
use crate::timelines::ownership::Ownership;
use crate::timelines::select::Target;
use crate::timelines::timeline_branch::TimelineBranch;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use vfs::Disk;

/// The operator's side of a recovery.
pub trait Report {
    /// Bytes of a phase that are done, and its total.
    fn progress(&mut self, phase: &'static str, done: u64, total: u64);
    /// Something that does not stop the work.
    fn warn(&mut self, text: &str);
    /// Formats Unix microseconds.
    fn time(&self, time_us: u64) -> String;
}

/// Reads an archive. Its errors are sentences for the operator.
pub struct ArchiveReader<'a> {
    store: &'a dyn Store,
    disk: Arc<dyn Disk>,
    scratch: &'a Path,
    report: &'a mut dyn Report,
    identities: Option<&'a dyn Identities>,
    checks_digest: bool,
    branch: Option<usize>,
    /// The segments read so far, with what is wrong with them.
    seen: BTreeMap<SegmentName, Option<Error>>,
    forms: plaintext::Forms,
}

/// The outer error ends the work. The inner one names a bad object, which others may make up for.
pub(crate) type Checked<T> = Result<Result<T, Error>, Error>;

impl<'a> ArchiveReader<'a> {
    /// Databases are built in the file `scratch`, which the caller removes.
    pub fn new(
        store: &'a dyn Store,
        disk: Arc<dyn Disk>,
        scratch: &'a Path,
        report: &'a mut dyn Report,
    ) -> Self {
        Self {
            store,
            disk,
            scratch,
            report,
            identities: None,
            checks_digest: true,
            branch: None,
            seen: BTreeMap::new(),
            forms: plaintext::Forms::default(),
        }
    }

    /// `--skip-hash-check`: accepts a base whose SHA-256 is wrong, if its pages are sound.
    pub fn skip_hash_check(&mut self) {
        self.checks_digest = false;
    }

    /// The keys for encrypted objects.
    pub fn decrypt_with(&mut self, identities: &'a dyn Identities) {
        self.identities = Some(identities);
    }

    /// Of a timeline that two histories wrote, uses only this branch. Errors name branches as `TIMELINE+BRANCH`.
    pub fn choose_branch(&mut self, branch: usize) {
        self.branch = Some(branch);
    }

    fn name(&self, target: Target) -> String {
        match target {
            Target::Latest => "the newest state".into(),
            Target::Revision(revision) => format!("revision {revision}"),
            Target::Time(time_us) => format!("the state at {}", self.report.time(time_us)),
            Target::Index(index) => format!("Raft index {index}"),
        }
    }

    fn point(&self, history: &TimelineBranch, point: Point) -> String {
        let time_us = dating::corrected(history)(point.link.index, point.time_us);
        format!("revision {} at {}", point.revision, self.report.time(time_us))
    }

    fn last_point(&self, history: &TimelineBranch, point: Point) -> String {
        format!("the last reachable point is {}", self.point(history, point))
    }

    /// One line for each range that can be restored.
    fn choices(&self, all: &[TimelineBranch]) -> String {
        self.choices_among(all, &Vec::from_iter(0..all.len()))
    }

    fn choices_among(&self, all: &[TimelineBranch], positions: &[usize]) -> String {
        let (ownership, mut lines) = (Ownership::of(all), String::new());
        for &position in positions {
            let history = &all[position];
            let (label, ranges) = (history.label(), history.timeline.ranges());
            // A single timeline may be one that the operator has picked from the archive.
            let is_known = ownership.epoch() > 0 && all.len() > 1;
            let role =
                if is_known { format!("; {}", ownership.role(position).name()) } else { String::new() };
            let origin =
                history.notes.parents().max().map(|parent| match history.notes.departures(parent).min() {
                    Some(Departure { index, .. }) => format!(
                        ", begun when another cluster had continued timeline {} after Raft index {index}",
                        parent.number
                    ),
                    None => format!(", begun from timeline {}", parent.number),
                });
            let (origin, seen) = (origin.unwrap_or_default(), self.report.time(dating::last_seen(history)));
            let spans = ranges.iter().map(|it| {
                format!("from {} to {}", self.point(history, it.first), self.point(history, it.last))
            });
            for span in spans.chain(ranges.is_empty().then(|| "no base snapshot".into())) {
                lines += &format!("\n  timeline {label}: {span}; last seen {seen}{origin}{role}");
            }
        }
        lines
    }

    fn summary(&self, histories: &[TimelineBranch]) -> String {
        let last = histories
            .iter()
            .rev()
            .find_map(|history| Some((history, history.timeline.ranges().last()?.last)));
        last.map_or_else(
            || "no point is reachable".into(),
            |(history, last)| self.last_point(history, last) + &self.choices(histories),
        )
    }
}
