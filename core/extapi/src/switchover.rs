//! A planned switchover from a primary to its standby: the requests, and the order in which they are sent (decision 29).
//!
//! `etcdctl` and the simulator both drive [`run`] and [`abort`].
//!
//! The primary's Raft log decides. A *seal* stops its writes, and can be lifted. The *handover* names one standby, and is
//! final. A standby is promoted only after a handover, and a seal is lifted only before one, so the two sites never both
//! accept writes. All state is in the two clusters, so a new run continues where an interrupted one has stopped.

mod messages;
mod steps;

pub use messages::{Report, Request};
pub use steps::{Error, Outcome, Primary, Site, Sites, Step, abort, run};

/// The name to show for an alarm that a member has listed. Go etcd and oxetcd 0.3.0 list a seal as CORRUPT, with a reserved member ID
/// (`docs/internals/formats/standby.md`).
pub fn alarm_name(listed: &str, member: u64) -> &str {
    if listed == "CORRUPT" && (0x5ea1_ed00..=0x5ea1_ed02).contains(&(member >> 32)) {
        "SEALED"
    } else {
        listed
    }
}
