//! Continuous backup and point-in-time restore (`docs/internals/formats/archive.md`).
//!
//! Layer: core, above `node`. An [`Archiver`] copies a member's committed entries and base snapshots to a [`Store`]; a
//! [`Recovery`] replays them, and a [`Follower`] does so for a standby. All block on the store, so they run on threads of their own.

mod agreement;
mod archiver;
mod attach;
mod base;
mod branches;
mod catalog;
mod cipher;
mod clock;
mod continuity;
mod dating;
mod deprecated;
mod feed;
mod follower;
mod health;
mod history;
mod lineage;
mod log_reader;
mod name;
mod note;
mod origin;
mod progress;
mod recovery;
mod retention;
mod retrying;
mod segment;
mod select;
mod store;
mod succession;

pub use archiver::{Archiver, Chore, Event, Host, Outcome, Settings};
pub use catalog::{Range, Timeline, timelines};
pub use cipher::{Encrypting, Identities, Recipients};
pub use feed::{Feed, Status};
pub use follower::{Follower, FollowerEvent, FollowerHost, FollowerSettings};
pub use health::Problem;
pub use history::Overview;
pub use name::{BaseName, Link, Point, SegmentName, TimelineName};
pub use note::is_note;
pub use progress::Progress;
pub use recovery::{Cause, Change, Changed, Error, Recovery, Report, Restoration};
pub use retrying::{Retrying, Waiter};
pub use segment::{Mark, Segment};
pub use select::Target;
pub use store::{Store, StoreError, StoreResult};
