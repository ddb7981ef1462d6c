//! Every case in which an oracle lets a broken promise pass.
//!
//! An excuse rests on the faults that the simulator has injected, never on what a member says about itself. It is granted only after
//! the check has failed, so that its count is the number of failures that it hides.

use crate::cluster::rot::Counts;

/// A sweep fails if more of its seeds are excused.
pub(crate) const PERCENT_MAX: u64 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Excuse {
    pub name: &'static str,
    pub reason: &'static str,
}

impl Excuse {
    pub fn grant(self, counts: &mut Counts) {
        counts.insert(self.name, 1);
    }
}

macro_rules! excuses {
    ($($id:ident: $name:literal, $reason:literal;)*) => {
        $(pub(crate) const $id: Excuse = Excuse { name: concat!("excused: ", $name), reason: $reason };)*
        pub(crate) const ALL: &[Excuse] = &[$($id),*];
    };
}

excuses! {
    SHORT_RAFT_LOG: "a write was cut short by a snapshot, without a fault",
        "the run keeps at most ten entries for followers, so a healthy one can need a snapshot, which leaves the outcome of its writes unknown";
    UNKNOWN_CHANGE: "a disk was lost, or a new voter had no Raft log yet, during a change of the voters",
        "the survivors cannot tell whether the change took effect, so they wait for an operator; some disk has every committed entry";
    LAST_VOTER: "the last voter has missed the commit of the other's removal",
        "as with Go etcd it needs the removed member's vote, and that pod waits to rejoin instead; the manual has the remedy";
    GO_DEADLOCK: "only Go etcd knows that a change of the voters is committed",
        "it tells that only as leader, so a voter that has missed the commit can block every election, as among Go members";
    GO_SURVIVOR: "the survivor of two voters is Go etcd, and has a learner",
        "it does not tell whether the learner is being promoted, so the cluster waits for an operator; it has every committed entry";
    GO_PARTNER: "one of two voters has a corrupt backend, and the other is Go etcd",
        "Go etcd sends a snapshot only as leader, and may need that member to be elected or to commit; two Go members have no repair at all";
    UNLOCATED_FLIPS: "a sole member needs a salvage after bit flips in several pages, which its checksum file does not cover yet",
        "nothing shows which pages have changed, so their values look like those of a database that was copied in; it exits, and names the salvage";
    HUNG_RELAY: "only a leader with a hung disk links the members",
        "it is Go etcd, which then sends nothing, or its Raft cache is so small that it must read the WAL; the others do all that they can without it";
}
