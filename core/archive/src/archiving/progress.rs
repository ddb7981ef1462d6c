//! How far a member knows its timeline to reach. Peers ask each other for it instead of listing the archive.

use crate::archiving::attach::Head;
use crate::format::name::{Point, TimelineName};
use crate::format::standing::Standing;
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

/// What a member tells its peers, as two lines of text. Either may be empty.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The timeline that it follows, the end of its log, and its newest base.
    pub(crate) head: Option<Head>,
    /// The later entries that the member can date.
    pub(crate) dated: DatedRuns,
    /// Its standing, with the `Settings::target` of the archive. Releases up to 0.5.0 send none.
    pub(crate) claim: Option<(Standing, u64)>,
    /// It has recipients. Sent only with a claim.
    pub(crate) encrypts: bool,
}

impl Progress {
    /// `None` for any other text. Further fields are ignored.
    pub fn parse(text: &str) -> Option<Self> {
        let (first, second) = text.split_once('\n').unwrap_or((text, ""));
        let mut fields = first.split_ascii_whitespace();
        let head = parse_head(&mut fields);
        // Releases up to 0.4.0 send no runs.
        let dated = DatedRuns::new(fields.map_while(|field| {
            let (after, last) = field.split_once("..")?;
            after.parse().ok().zip(last.parse().ok())
        }));
        let mut fields = second.split_ascii_whitespace();
        let claim = fields.next().and_then(Standing::parse).zip(fields.next().and_then(|it| it.parse().ok()));
        let encrypts = fields.next() == Some("encrypts");
        (head.is_some() || claim.is_some()).then_some(Self { head, dated, claim, encrypts })
    }

    /// Whether the member follows a timeline.
    pub(crate) fn is_archiving(&self) -> bool {
        self.head.is_some()
    }

    pub(crate) fn encrypts_at(&self, target: u64) -> bool {
        self.encrypts && self.claim.is_some_and(|(_, own)| own == target)
    }

    pub(crate) fn follows(&self, timeline: TimelineName) -> bool {
        self.head.is_some_and(|head| head.name == timeline)
    }
}

fn parse_head<'a>(fields: &mut impl Iterator<Item = &'a str>) -> Option<Head> {
    let point = |field: &str| Point::parse(&mut field.split('-'));
    let (name, end) = (TimelineName::parse(fields.next()?)?, point(fields.next()?)?);
    Some(Head { name, end, base: point(fields.next()?), log_bytes: fields.next()?.parse().ok()? })
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Head { name, end, base, log_bytes }) = self.head {
            write!(f, "{name} {} {} {log_bytes}", end.name(), base.map_or("none".into(), Point::name))?;
            self.dated.iter().try_for_each(|(after, last)| write!(f, " {after}..{last}"))?;
        }
        let encrypts = if self.encrypts { " encrypts" } else { "" };
        self.claim.map_or(Ok(()), |(standing, target)| write!(f, "\n{standing} {target}{encrypts}"))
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
        for text in [format!("{old} 3..9\nowner_2 7"), "\nguest_1 7 encrypts".into()] {
            assert_eq!(Progress::parse(&text).unwrap().to_string(), text);
        }
    }
}
