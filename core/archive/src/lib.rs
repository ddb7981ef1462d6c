//! Continuous backup and point-in-time restore (`docs/internals/formats/archive.md`).
//!
//! Layer: core, above `node`. An [`Archiver`] copies a member's committed entries and base snapshots to a [`Store`]; a
//! [`ArchiveReader`] replays them, and a [`Follower`] does so for a standby. All block on the store, so they run on threads of their own.
//!
//! | Module | Job |
//! |---|---|
//! | `store` | the object store that holds an archive |
//! | `format` | the names and contents of its objects |
//! | `timelines` | what those objects say together: which histories exist, their descent and their times |
//! | `archiving` | writing, sweeping and pruning an archive |
//! | `restore` | restoring a point, verifying an archive, listing its changes |
//! | `standby` | following an archive continuously |
//! | `takeover` | moving an archive to another owner |

mod archiving;
mod format;
mod restore;
mod standby;
mod store;
mod takeover;
mod timelines;

pub use archiving::claim::hash_of_hosts;
pub use archiving::feed::{Feed, Status};
pub use archiving::health::Problem;
pub use archiving::progress::Progress;
pub use archiving::{Archiver, Chore, Event, Host, Outcome, Settings};
pub use format::cipher::{Encrypting, Identities, Recipients};
pub use format::name::{BaseName, Link, Point, SegmentName, TimelineName};
pub use format::note::is_note;
pub use format::segment::{Mark, Segment};
pub use restore::{
    ArchiveReader, Cause, Change, Changed, Error, Examination, Plaintext, Report, Restoration, RestoreRecord,
};
pub use standby::{Follower, FollowerEvent, FollowerHost, FollowerSettings};
pub use store::check::check_target;
pub use store::retrying::{Retrying, Waiter};
pub use store::{Store, StoreError, StoreResult};
pub use takeover::{Takeover, Ticket, roles};
pub use timelines::catalog::{Range, Timeline, has_backup, timelines};
pub use timelines::ownership::Role;
pub use timelines::select::Target;
pub use timelines::timeline_branch::Overview;
