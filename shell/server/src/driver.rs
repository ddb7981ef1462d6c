//! The threads that perform the outputs of a member: Raft, WAL, backend, scrub, index file and heap.
//!
//! `embed` configures and starts them. Only [`Ended`] is part of the public API, as `embed::Ended`.

mod backend_thread;
#[doc(hidden)]
pub mod fail_points;
#[doc(hidden)]
pub mod heap_thread;
mod index_thread;
#[doc(hidden)]
pub mod lifecycle;
#[doc(hidden)]
pub mod measured_disk;
mod member_lists;
#[doc(hidden)]
pub mod peers;
#[doc(hidden)]
pub mod raft_loop;
mod recovery;
mod report;
mod scrub_thread;
mod timed_thread;
#[doc(hidden)]
pub mod wal_thread;

/// Why a member stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// It shut down gracefully, and the WAL and the backend are durable.
    Stopped,
    /// It hit a fatal error, such as a WAL or backend error or a panic. Holds the reason.
    Failed(String),
    /// It was removed from its cluster, and cannot run again under its ID.
    Removed,
}
