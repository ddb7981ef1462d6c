//! The threads that perform the outputs of the member.

pub(crate) mod backend_thread;
pub(crate) mod heap_thread;
mod index_thread;
pub(crate) mod lifecycle;
pub(crate) mod measured_disk;
pub(crate) mod peers;
pub(crate) mod raft_loop;
pub(crate) mod recovery;
pub(crate) mod scrub_thread;
mod timed_thread;
pub(crate) mod wal_thread;
