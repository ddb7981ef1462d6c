//! A standby's state machine: it applies the entries of another cluster, the primary, each wrapped in one of its own.
//!
//! Its position in the primary's log is committed with the data, so no crash can separate the two. The promotion is one
//! more entry. Format: `docs/internals/formats/standby.md`.

mod record;
mod step;

pub use record::{Position, Promotion, Record};
pub use step::{Source, promotion_entry, wrap};

pub(crate) use step::Step;
use types::{LogIndex, MemberId};

/// What the applier of a standby has besides the state of any member.
pub(crate) struct Standby {
    pub record: Record,
    /// The position after the entry in progress, with the revision that the primary had there, if known.
    pub pending: Option<Position>,
}

impl Standby {
    pub fn restore(root: &backend::FileState, own: MemberId, consistent: LogIndex) -> Option<Box<Self>> {
        let record = Record::of(root, own, consistent)?;
        Some(Box::new(Self { record, pending: None }))
    }
}
