//! How far a member knows its timeline to reach. Peers ask each other for it instead of listing the archive.

use crate::archiving::attach::Head;
use crate::format::name::{Point, TimelineName};
use std::fmt;

/// Keeps the text well below the 1 KiB that peers read.
const RUNS_MAX: usize = 8;

/// The oldest runs of unarchived entries whose marks are not late: the index before each, and its last. Unused ones are empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DatedRuns([(u64, u64); RUNS_MAX]);

impl DatedRuns {
    pub fn new(runs: impl IntoIterator<Item = (u64, u64)>) -> Self {
        let mut runs = runs.into_iter().fuse();
        Self(std::array::from_fn(|_| runs.next().unwrap_or_default()))
    }

    pub fn iter(self) -> impl Iterator<Item = (u64, u64)> {
        self.0.into_iter().filter(|(after, last)| after < last)
    }
}

/// A timeline, the end of its log, its newest base, and the later entries that the member can date. Its text is one line.
#[derive(Clone, Copy, Debug)]
pub struct Progress(pub(crate) Head, pub(crate) DatedRuns);

impl Progress {
    /// `None` for any other text. Further fields are ignored.
    pub fn parse(text: &str) -> Option<Self> {
        let point = |field: &str| Point::parse(&mut field.split('-'));
        let mut fields = text.split_ascii_whitespace();
        let (name, end) = (TimelineName::parse(fields.next()?)?, point(fields.next()?)?);
        let (base, log_bytes) = (point(fields.next()?), fields.next()?.parse().ok()?);
        // Releases up to 0.4.0 send no runs.
        let runs = fields.map_while(|field| {
            let (after, last) = field.split_once("..")?;
            after.parse().ok().zip(last.parse().ok())
        });
        Some(Self(Head { name, end, base, log_bytes }, DatedRuns::new(runs)))
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Head { name, end, base, log_bytes } = self.0;
        write!(f, "{name} {} {} {log_bytes}", end.name(), base.map_or("none".into(), Point::name))?;
        self.1.iter().try_for_each(|(after, last)| write!(f, " {after}..{last}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dated_runs_are_optional_fields_at_the_end() {
        let old = format!("000001-00000000000000ab-000000cd {} none 7", Point::default().name());
        for (sent, kept) in [("", ""), (" 3..9 12..14", " 3..9 12..14"), (" 3..9 other 1..2", " 3..9")] {
            assert_eq!(Progress::parse(&format!("{old}{sent}")).unwrap().to_string(), format!("{old}{kept}"));
        }
    }
}
