//! The services that oxetcd has beyond etcd's API: their messages, and the logic that the member and the tools share.
//!
//! Layer: core, without dependencies on the member.

pub mod facts;
pub mod standby;
pub mod switchover;
pub mod usage;
