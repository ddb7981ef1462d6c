//! The prepared states, and what may happen from there.
//!
//! Timeouts, partitions, and late, lost or repeated steps may happen in every scenario, any number of times.

use crate::member::Action::{
    self, Change, Compact, Crash, Restart, StepDown, Timeout, Transfer, Wipe, WipeAsFounder,
};
use crate::member::Change::{AddLearner, AddVoter, Promote, Remove};
use crate::member::Id;
use crate::stage::Stage;
use proto::raftpb::MessageType::{MsgAppResp, MsgVoteResp};

/// The cluster numbers them.
const WRITE: Action = Action::Write(0);
const READ: Action = Action::Read(0);

pub struct Scenario {
    pub name: &'static str,
    pub founders: Id,
    /// The founders, and those that may be added.
    pub members: Id,
    /// The members that behave like Go etcd.
    pub go: &'static [Id],
    pub prepare: fn(&mut Stage<'_>),
    /// Each may happen once, to any member and in any order.
    pub actions: &'static [Action],
    /// The number of moves in the short and in the long search.
    pub depth: [u8; 2],
}

const fn scenario(
    name: &'static str,
    [founders, members]: [Id; 2],
    prepare: fn(&mut Stage<'_>),
    actions: &'static [Action],
    depth: [u8; 2],
) -> Scenario {
    Scenario { name, founders, members, go: &[], prepare, actions, depth }
}

impl Scenario {
    const fn with_go(self, go: &'static [Id]) -> Self {
        Self { go, ..self }
    }
}

pub const SCENARIOS: &[Scenario] = &[
    scenario("bootstrap", [3, 3], |_| {}, &[Crash, Restart, READ], [3, 4]),
    scenario(
        "three",
        [3, 3],
        running,
        &[WRITE, READ, Crash, Restart, StepDown, Transfer(2), Compact, Wipe],
        [3, 4],
    ),
    scenario("three-with-go", [3, 3], running, &[WRITE, READ, Crash, Transfer(2), Compact, Wipe], [3, 4])
        .with_go(&[1]),
    scenario("stale-leader", [3, 3], stale_leader, &[WRITE, READ, Crash, Wipe], [3, 4]),
    scenario("stale-leader-of-five", [5, 5], stale_leader_of_five, &[WRITE, READ, Wipe, Wipe], [2, 3]),
    scenario("slow-disk", [3, 3], slow_disk, &[WRITE, Crash, Restart, Transfer(2)], [3, 4]),
    scenario("lagging-follower", [3, 3], lagging_follower, &[WRITE, Crash, Compact, Wipe], [3, 4]),
    scenario("wiped-founder", [3, 3], stale_leader, &[WRITE, READ, Crash, WipeAsFounder(3)], [3, 4]),
    scenario("old-vote-of-five", [5, 5], old_vote, &[WRITE, Wipe], [2, 3]),
    scenario("old-acknowledgement", [3, 3], old_acknowledgement, &[WRITE, Crash, READ], [3, 4]),
    scenario(
        "shrinking",
        [3, 3],
        running,
        &[WRITE, Wipe, Crash, Change(Remove(3)), Change(Remove(1))],
        [3, 4],
    ),
    scenario(
        "shrinking-under-go",
        [3, 3],
        running,
        &[WRITE, Wipe, Crash, Compact, Change(Remove(3))],
        [3, 4],
    )
    .with_go(&[1]),
    scenario(
        "three-and-learner",
        [3, 4],
        with_learner::<4>,
        &[WRITE, Wipe, Change(Promote(4)), Change(Remove(3))],
        [3, 4],
    ),
    scenario(
        "one-and-learner",
        [1, 2],
        with_learner::<2>,
        &[WRITE, READ, Wipe, Crash, Change(Promote(2))],
        [3, 4],
    ),
    scenario("two", [2, 2], running, &[WRITE, READ, Wipe, Wipe, Crash, Compact, Transfer(2)], [3, 4]),
    scenario("two-with-go", [2, 2], running, &[WRITE, READ, Wipe, Wipe, Crash, Compact, Transfer(2)], [3, 4])
        .with_go(&[1]),
    scenario(
        "two-and-learner",
        [2, 3],
        with_learner::<3>,
        &[WRITE, Wipe, Crash, Change(Promote(3)), Change(Remove(3))],
        [3, 4],
    ),
    scenario(
        "growing",
        [2, 3],
        running,
        &[WRITE, Wipe, Crash, Change(AddVoter(3)), Change(AddLearner(3))],
        [3, 4],
    ),
    scenario("missed-addition", [2, 3], missed_addition, &[WRITE, Wipe, Crash, Transfer(3)], [3, 4]),
    scenario("missed-addition-by-go", [2, 3], missed_addition, &[WRITE, Wipe, Crash, Transfer(3)], [3, 4])
        .with_go(&[2]),
    scenario("missed-promotion", [2, 3], missed_promotion, &[WRITE, Wipe, Crash, Transfer(3)], [3, 4]),
    scenario("missed-promotion-by-go", [2, 3], missed_promotion, &[WRITE, Wipe, Crash], [3, 4]).with_go(&[2]),
    scenario("missed-own-removal", [3, 3], missed_own_removal, &[WRITE, READ, Wipe, Crash], [3, 4]),
];

fn running(stage: &mut Stage<'_>) {
    stage.running();
}

/// Member 1 still believes that it leads.
fn stale_leader(stage: &mut Stage<'_>) {
    stage.running().cross(1).then(2, Timeout).then(2, WRITE).cross(3);
}

fn stale_leader_of_five(stage: &mut Stage<'_>) {
    stage.running().cross(1).cross(2).then(3, Timeout).then(3, WRITE).cross(5);
}

/// Member 2 has applied an entry that its WAL lacks.
fn slow_disk(stage: &mut Stage<'_>) {
    stage.running().then(1, WRITE).stall(2);
}

fn lagging_follower(stage: &mut Stage<'_>) {
    stage.running().cross(3).then(1, WRITE).cross(2);
}

/// Votes for member 5 are in flight, and one of the voters has lost its disk since.
fn old_vote(stage: &mut Stage<'_>) {
    stage.running().cross(1).cross(4).then(5, Timeout).delay(MsgVoteResp, 2, 5).delay(MsgVoteResp, 3, 5);
    stage.then(2, Wipe).cross(2);
}

/// The acknowledgement that would commit a write is in flight, and its sender has lost its disk since.
fn old_acknowledgement(stage: &mut Stage<'_>) {
    stage.running().cross(3).then(1, WRITE).delay(MsgAppResp, 2, 1).then(2, Wipe).cross(3);
}

fn with_learner<const ID: Id>(stage: &mut Stage<'_>) {
    stage.running().then(1, Change(AddLearner(ID))).then(1, WRITE).then(1, Timeout);
}

/// Member 2 lists two voters, while 1 and 3 commit without it.
fn missed_addition(stage: &mut Stage<'_>) {
    stage.running().then(1, Change(AddVoter(3))).cut_before_commit(2).then(1, WRITE).cross(1);
}

fn missed_promotion(stage: &mut Stage<'_>) {
    with_learner::<3>(stage);
    stage.then(1, Change(Promote(3))).cut_before_commit(2).then(1, WRITE).cross(1);
}

/// Member 3 does not know that it was removed.
fn missed_own_removal(stage: &mut Stage<'_>) {
    stage.running().cross(3).then(1, Change(Remove(3))).then(1, WRITE).cross(3);
}
