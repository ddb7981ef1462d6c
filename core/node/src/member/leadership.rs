//! Who leads: elections, and the reasons to transfer the leadership.

pub(crate) mod arbiter;
pub(crate) mod failover;
pub(crate) mod priority;
pub(crate) mod slow_disk;
pub(crate) mod ticker;
