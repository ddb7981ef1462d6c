//! Watch streams: creating, authorizing, revoking and cancelling watchers, progress, backpressure and the end of a stream.
//!
//! Each thread has one [`Sessions`], which receives the published views. A stream belongs to a client's RPC ([`serve`]) or to
//! a handler on the same thread ([`Feed`]). The host moves bytes and keeps time ([`WatchHost`], [`Responses`]).
//!
//! Events are read only from a view in which the watcher's user may read its range (contract C17). `authorized.rs` owns the
//! hub, so no other code can give it a view.

mod authorized;
mod delivery;
mod feed;
mod followers;
mod loans;
mod long;
mod outlet;
mod retention;
mod rpc;
mod sessions;
mod stream;

pub use feed::{Feed, deletion};
pub use long::LongResponse;
pub use rpc::{StreamError, serve};
pub use sessions::Sessions;

use crate::Host;
use crate::api::Header;
use mvcc::watch::{Counts, Message, StreamId};
use proto::etcdserverpb::WatchResponse;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

/// What watch streams need beyond a [`Host`].
pub trait WatchHost: Host {
    /// The transport to a client.
    type Responses: Responses;

    /// The streams of this thread.
    fn sessions(&self) -> &Sessions<Self::Responses>;

    /// Starts or stops passing the published views to [`Sessions::show`], in order and beginning with the newest.
    fn subscribe(&self, is_subscribed: bool);

    /// Called once, before the thread's first stream opens.
    fn prepare(self: &Rc<Self>) {}

    /// The free space of the backend's disk, as recently measured.
    fn free_disk_bytes(&self) -> u64 {
        u64::MAX
    }

    /// Counts or logs.
    fn observe(&self, activity: Activity<'_>);
}

/// The sending half of a Watch RPC. Sending never waits, and ignores a client that is gone: the transport ends the RPC then.
pub trait Responses: 'static {
    /// Why the transport ends an RPC.
    type Error;
    /// Lets the messages of one delivery step share frames. Dropping it sends what it holds.
    type Batch: Default;

    /// Sends a response without events.
    fn send(&self, response: WatchResponse);

    /// Sends a message of the hub, which is never [`mvcc::watch::Content::LongEvents`]. A batch above [`mvcc::watch::Batch::COPIED_BYTES_MAX`]
    /// is charged already, as are the pieces of a [`LongResponse`].
    fn send_message(&self, batch: &mut Self::Batch, stream: StreamId, message: Message, header: Header);

    /// Sends a large revision as the client reads it.
    fn send_long(&self, response: LongResponse) -> impl Future<Output = Result<(), Self::Error>>;

    /// Whether the client has room for another message.
    fn is_ready(&self) -> bool;

    /// Ready once [`Responses::is_ready`] holds.
    fn poll_ready(&self, cx: &Context<'_>) -> Poll<()>;

    /// How long a failpoint delays the next message.
    fn delay(&self) -> Option<Duration> {
        None
    }
}

/// What the streams of a thread report for metrics and the server log.
#[derive(Clone, Copy, Debug)]
pub enum Activity<'a> {
    /// The present numbers of streams and watchers.
    Counts(Counts),
    /// The number of events that a delivery step sent, and its duration.
    Delivered(u64, Duration),
    /// The duration of handling a create, cancel or progress request.
    Request(Duration),
    /// The duration of scheduling a stream's periodic progress notifications.
    Tick(Duration),
    /// The history is unreadable, so all streams end.
    Unreadable(&'a mvcc::Error),
}
