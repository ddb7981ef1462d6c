//! Continuous backup and point-in-time restore (`docs/internals/formats/archive.md`).
//!
//! Layer: core, above `node`. An [`Archiver`] copies a member's committed entries and base snapshots to a [`Store`]; a
//! [`Recovery`] replays them. Both block on the store, so they run on threads of their own.

mod archiver;
mod attach;
mod base;
mod catalog;
mod feed;
mod log_reader;
mod name;
mod recovery;
mod retention;
mod segment;
mod select;
mod store;

pub use archiver::{Archiver, Chore, Event, Host, Outcome, Settings};
pub use catalog::{Range, Timeline, timelines};
pub use feed::{Feed, Status};
pub use name::{BaseName, Link, Point, SegmentName, TimelineName};
pub use recovery::{Recovery, Report};
pub use segment::{Mark, Segment};
pub use select::Target;
pub use store::{Store, StoreError, StoreResult};
