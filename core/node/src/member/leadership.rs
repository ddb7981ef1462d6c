//! Who leads: elections, and the reasons to transfer the leadership.

pub(crate) mod ack_times;
pub(crate) mod arbiter;
pub(crate) mod failover;
pub(crate) mod handover;
pub(crate) mod priority;
pub(crate) mod slow_disk;
pub(crate) mod ticker;
