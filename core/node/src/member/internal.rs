//! What a member proposes or starts without a client.

pub(crate) mod alarms;
pub(crate) mod auto_compaction;
pub(crate) mod auto_maintenance;
pub(crate) mod internal_proposals;
pub(crate) mod leases;
pub(crate) mod marker_guard;
pub(crate) mod release_markers;
pub(crate) mod standby;
