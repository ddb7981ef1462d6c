//! Watchers and the delivery of their events.
//!
//! A [`Hub`] serves the watch streams of one thread; threads share only the published views. It is
//! a state machine: [`Hub::advance`] gives it a newer view, and [`Hub::step`] does a bounded amount of work and passes
//! messages to a sink, which reports when a stream is full.
//!
//! A watcher has no event queue, only a *place*: the next revision that it needs. The hub reads events from the view
//! when the stream has room, in bounded runs of revisions called *pieces*. A stream that fills up during a piece queues
//! an *outline* of each remaining response: where its events are, without their bytes. A client that stops reading therefore costs bounded memory, and delays no other
//! client.
//!
//! Watchers at the same place form a *group* and share one read: each record is matched once, and each event is encoded
//! once for all watchers with the same range and options. Groups merge when they reach the same place. The *live* group
//! gets the new revisions; the others are behind it or wait for a future revision. A group that is far behind asks the key
//! index which revisions concern it, and skips the others.
//!
//! As in etcd, a *synced* watcher gets one message per revision. A watcher is *unsynced*, and gets many revisions per
//! message, if it starts in the past or stays far behind, until it has caught up.
//!
//! Guarantees for each watcher (contract C17): events arrive in revision order, without duplicates or gaps. All events
//! of a revision are in one message, unless the client allows fragments. A progress notification at revision `r`
//! follows all events up to `r`. A watcher that needs a compacted revision is cancelled.

mod effort;
mod event;
mod hub;
mod interval_tree;
mod lane;
mod long;
mod outline;
mod plan;
mod ranges;
mod record;
mod stream;
mod watcher_group;

pub use crate::KeyRange;
pub use event::Batch;
pub use hub::{Content, Counts, Hub, Lender, Message, Refused, Room, Spec, StreamId, StreamLag};
pub use long::{EventReader, LongEvents};
pub use ranges::Ranges;

/// A watcher's event filters and its `prev_kv` option.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wants {
    /// No puts.
    pub no_puts: bool,
    /// No deletions.
    pub no_deletes: bool,
    /// Include the previous KV in each event.
    pub previous: bool,
}
