//! Watches: who wants to know of which keys, and what each is told.
//!
//! Layer: above `mvcc`. A [`Hub`] serves the streams of one thread; threads share nothing but the published views. It is
//! a state machine: [`Hub::advance`] shows it a newer view, [`Hub::step`] does a bounded part of the work and hands
//! messages over, and whoever takes them says when a client has enough.
//!
//! A watcher is a place, the next revision that it needs, and what it is told is read from the view when its client has
//! room: at once for one that keeps up, from history for one that does not. A stream queues at most the rest of the piece
//! of history during which it filled up. So a client that reads nothing costs bounded memory, and delays no other.
//!
//! Watchers at the same place are a *group* and share one reading: a record is matched once, and an event is encoded
//! once for everybody who wants it in the same form. A group that reaches the place of another joins it. The one at the
//! end, *live*, gets what is new; the others are behind (etcd calls them unsynced) or wait for a revision to come.
//!
//! Guarantees (contract C17), each watcher for itself: events in the order of their revisions, none twice, none
//! missing; all events of a revision in one message unless it is cut on request; and a message of revision `r` without
//! events says that everything up to `r` was told before. The one way out is a cancellation when history is compacted.

mod event;
mod hub;
mod interval_tree;
mod lane;
mod long;
mod ranges;
mod record;
mod stream;
mod watcher_group;

pub use event::Batch;
pub use hub::{Content, Counts, Hub, Lender, Message, Refused, Room, Spec, StreamId, StreamLag};
pub use long::{EventReader, LongEvents};

/// What a watcher wants to be told of its keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wants {
    /// No puts.
    pub no_puts: bool,
    /// No deletions.
    pub no_deletes: bool,
    /// With the pair that was there before.
    pub previous: bool,
}
