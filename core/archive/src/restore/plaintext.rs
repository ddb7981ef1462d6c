//! Finds the objects that a member without recipients has written into an encrypted timeline.

use crate::format::name::{BaseName, Point, SegmentName, TimelineName};
use std::collections::BTreeMap;

/// The unencrypted bases and segments that follow the first encrypted one of a timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plaintext {
    /// Their names, the oldest first. There is at least one.
    pub paths: Vec<String>,
    /// The state at the end of the newest one.
    pub last: Point,
    /// Whether no encrypted object follows them. One does once encryption has been turned on member by member.
    pub is_at_end: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Object {
    Segment(SegmentName),
    Base(BaseName),
}

/// Whether each sound object that was read is encrypted.
#[derive(Default)]
pub(super) struct Forms(BTreeMap<Object, bool>);

impl Forms {
    pub(super) fn record(&mut self, object: Object, is_encrypted: bool) {
        self.0.insert(object, is_encrypted);
    }

    pub(super) fn late_plaintext(&self, timeline: TimelineName) -> Option<Plaintext> {
        let mut objects: Vec<_> =
            self.0.iter().map(|(object, is_encrypted)| (*object, *is_encrypted)).collect();
        // A base is written once the log has reached it. Of two objects in an unknown order, the plain one counts as the older.
        objects.sort_by_key(|(object, is_encrypted)| {
            (object.end().link.index, matches!(object, Object::Base(_)), *is_encrypted)
        });
        let from_encrypted = objects.iter().skip_while(|(_, is_encrypted)| !is_encrypted);
        let plain: Vec<_> = from_encrypted.filter(|(_, is_encrypted)| !is_encrypted).map(|it| it.0).collect();
        Some(Plaintext {
            last: plain.last()?.end(),
            paths: plain.iter().map(|object| object.path(timeline)).collect(),
            is_at_end: !objects.last()?.1,
        })
    }
}

impl Object {
    fn end(self) -> Point {
        match self {
            Self::Segment(name) => name.to,
            Self::Base(name) => name.at,
        }
    }

    fn path(self, timeline: TimelineName) -> String {
        match self {
            Self::Segment(name) => name.path(timeline),
            Self::Base(name) => name.path(timeline),
        }
    }
}
