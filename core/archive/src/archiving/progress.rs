//! How far a member knows its timeline to reach. Peers ask each other for it instead of listing the archive.

use crate::archiving::attach::Head;
use crate::format::name::{Point, TimelineName};
use std::fmt;

/// A timeline, the end of its log and its newest base. Its text is one line.
#[derive(Clone, Copy, Debug)]
pub struct Progress(pub(crate) Head);

impl Progress {
    /// `None` for any other text. Further fields are ignored.
    pub fn parse(text: &str) -> Option<Self> {
        let point = |field: &str| Point::parse(&mut field.split('-'));
        let mut fields = text.split_ascii_whitespace();
        let (name, end) = (TimelineName::parse(fields.next()?)?, point(fields.next()?)?);
        let (base, log_bytes) = (point(fields.next()?), fields.next()?.parse().ok()?);
        Some(Self(Head { name, end, base, log_bytes }))
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Head { name, end, base, log_bytes } = self.0;
        write!(f, "{name} {} {} {log_bytes}", end.name(), base.map_or("none".into(), Point::name))
    }
}
