//! Clients' writes and reads on their way through Raft, and the views that show their results.

pub(crate) mod batching;
pub(crate) mod changes;
pub(crate) mod early_reads;
pub(crate) mod forwarded;
pub(crate) mod proposals;
pub(crate) mod publisher;
pub(crate) mod reads;
pub(crate) mod write_batch;
