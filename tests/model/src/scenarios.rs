//! The prepared states, and what may happen from there.
//!
//! Timeouts, partitions, and late, lost or repeated steps may happen in every scenario, any number of times.

use crate::cluster::Move;
use crate::member::Action::{
    self, AskForRepair, Change, Compact, Crash, Report, Restart, RestoreCopy, SaveCopy, StepDown, Timeout,
    Transfer, Wipe, WipeAsFounder,
};
use crate::member::Change::{AddLearner, AddVoter, Promote, Remove};
use crate::member::{Id, Kind, Work};
use crate::stage::Stage;
use proto::raftpb::Message;
use proto::raftpb::MessageType::{MsgApp, MsgAppResp, MsgPreVoteResp, MsgVoteResp};

/// The cluster numbers them.
const WRITE: Action = Action::Write(0);
const READ: Action = Action::Read(0);

pub struct Scenario {
    pub name: &'static str,
    pub founders: Id,
    /// The founders, and those that may be added.
    pub members: Id,
    /// The members that behave like Go etcd.
    go: &'static [Id],
    has_small_appends: bool,
    compares_histories: bool,
    has_pre_vote: bool,
    has_newcomers: bool,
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
    Scenario {
        name,
        founders,
        members,
        go: &[],
        has_small_appends: false,
        compares_histories: false,
        has_pre_vote: true,
        has_newcomers: false,
        prepare,
        actions,
        depth,
    }
}

impl Scenario {
    pub fn kind_of(&self, id: Id) -> Kind {
        let added = (self.founders + 1..=self.members).filter(|_| self.has_newcomers);
        Kind {
            is_go: self.go.contains(&id),
            is_founder: id <= self.founders,
            has_small_appends: self.has_small_appends,
            compares_histories: self.compares_histories,
            has_pre_vote: self.has_pre_vote,
            newcomers: added.fold(0, |set, id| set | 1 << id),
        }
    }

    const fn without_pre_vote(self) -> Self {
        Self { has_pre_vote: false, ..self }
    }

    const fn with_newcomers(self) -> Self {
        Self { has_newcomers: true, ..self }
    }

    const fn with_small_appends(self) -> Self {
        Self { has_small_appends: true, ..self }
    }

    const fn with_comparison(self) -> Self {
        Self { compares_histories: true, ..self }
    }

    const fn with_go(self, go: &'static [Id]) -> Self {
        Self { go, ..self }
    }
}

pub const SCENARIOS: &[Scenario] = &[
    scenario("bootstrap", [3, 3], |_| {}, &[Crash, Restart, READ], [4, 5]),
    scenario("bootstrap-with-go", [3, 3], |_| {}, &[Crash, WRITE], [3, 5]).with_go(&[1]),
    scenario("bootstrap-of-five", [5, 5], |_| {}, &[Crash], [3, 4]),
    scenario("first-leader-deposed", [3, 3], first_leader_deposed, &[WRITE, Crash, Crash], [4, 5]),
    scenario("late-founder", [3, 3], late_founder, &[WRITE, READ, Crash, Crash], [4, 5]),
    scenario("late-founder-and-go", [3, 3], late_founder, &[WRITE, READ, Crash], [3, 5]).with_go(&[2]),
    scenario("unknown-founder", [3, 3], unknown_founder, &[WRITE, READ, Crash], [4, 5]),
    scenario("unknown-founder-and-go", [3, 3], unknown_founder, &[WRITE, Crash], [3, 5]).with_go(&[3]),
    scenario("unknown-without-pre-vote", [3, 3], unknown_founder, &[WRITE, Crash], [3, 4]).without_pre_vote(),
    scenario("old-pre-vote", [3, 3], old_pre_vote, &[WRITE, Crash], [3, 4]),
    scenario("unknown-founder-of-five", [5, 5], unknown_founder_of_five, &[WRITE, Crash], [3, 4]),
    scenario("second-voter", [1, 2], with_voter::<2>, &[WRITE, READ, Crash, StepDown, Wipe], [4, 5])
        .with_newcomers(),
    scenario("second-voter-of-go", [1, 2], with_voter::<2>, &[WRITE, Crash, StepDown, Wipe], [4, 5])
        .with_newcomers()
        .with_go(&[1]),
    scenario("new-learner", [1, 2], adding_learner, &[WRITE, Crash, StepDown, Change(Promote(2))], [4, 5])
        .with_newcomers(),
    scenario("third-voter", [2, 3], with_voter::<3>, &[WRITE, READ, Crash, Wipe], [3, 5]).with_newcomers(),
    scenario("elected-newcomer", [2, 3], elected_newcomer, &[WRITE, Wipe, Crash], [4, 5]).with_newcomers(),
    scenario("go-leader-leaves", [3, 3], go_leader_leaves, &[WRITE, Wipe, Crash], [3, 5]).with_go(&[1]),
    scenario(
        "three",
        [3, 3],
        running,
        &[WRITE, READ, Crash, Restart, StepDown, Transfer(2), Compact, Wipe],
        [4, 5],
    ),
    scenario("three-with-go", [3, 3], running, &[WRITE, READ, Crash, Transfer(2), Compact, Wipe], [4, 5])
        .with_go(&[1]),
    scenario("stale-leader", [3, 3], stale_leader, &[WRITE, READ, Crash, Wipe], [4, 5]),
    scenario("stale-leader-and-go", [3, 3], stale_leader, &[WRITE, READ, Crash, Wipe], [4, 5]).with_go(&[2]),
    scenario("stale-leader-of-five", [5, 5], stale_leader_of_five, &[WRITE, READ, Wipe, Wipe], [3, 4]),
    scenario("slow-disk", [3, 3], slow_disk, &[WRITE, WRITE, Crash, Restart, Transfer(2)], [4, 5]),
    scenario("lagging-follower", [3, 3], lagging_follower, &[WRITE, Crash, Compact, Wipe], [4, 5]),
    scenario("wiped-founder", [3, 3], stale_leader, &[WRITE, READ, Crash, WipeAsFounder(3)], [4, 5]),
    scenario("both-founders-of-five", [2, 5], both_founders_wiped, &[WRITE, Crash], [2, 3]),
    scenario("both-founders-and-go", [2, 5], both_founders_wiped, &[WRITE], [2, 3]).with_go(&[1]),
    scenario("old-vote-of-five", [5, 5], old_vote, &[WRITE, Wipe], [3, 4]),
    scenario("old-acknowledgement-of-two", [2, 2], old_acknowledgement_of_two, &[WRITE, Crash], [3, 4])
        .with_small_appends(),
    scenario("old-acknowledgement", [3, 3], old_acknowledgement, &[WRITE, Crash, READ], [4, 5]),
    scenario(
        "shrinking",
        [3, 3],
        running,
        &[WRITE, Wipe, Crash, Change(Remove(3)), Change(Remove(1))],
        [4, 5],
    ),
    scenario(
        "shrinking-under-go",
        [3, 3],
        running,
        &[WRITE, Wipe, Crash, Compact, Change(Remove(3))],
        [4, 5],
    )
    .with_go(&[1]),
    scenario(
        "three-and-learner",
        [3, 4],
        with_learner::<4>,
        &[WRITE, Wipe, Change(Promote(4)), Change(Remove(3))],
        [3, 5],
    ),
    scenario(
        "one-and-learner",
        [1, 2],
        with_learner::<2>,
        &[WRITE, READ, Wipe, Crash, Change(Promote(2))],
        [4, 5],
    ),
    scenario("two", [2, 2], running, &[WRITE, READ, Wipe, Wipe, Crash, Compact, Transfer(2)], [4, 6]),
    scenario("former-leader-of-two", [2, 2], former_leader_of_two, &[WRITE, READ], [3, 5]),
    scenario("two-with-go", [2, 2], running, &[WRITE, READ, Wipe, Wipe, Crash, Compact, Transfer(2)], [4, 6])
        .with_go(&[1]),
    scenario(
        "two-and-learner",
        [2, 3],
        with_learner::<3>,
        &[WRITE, Wipe, Crash, Change(Promote(3)), Change(Remove(3))],
        [4, 5],
    ),
    scenario(
        "growing",
        [2, 3],
        running,
        &[WRITE, Wipe, Crash, Change(AddVoter(3)), Change(AddLearner(3))],
        [4, 5],
    ),
    scenario("missed-addition", [2, 3], missed_addition, &[WRITE, Wipe, Crash, Transfer(3)], [4, 6]),
    scenario("missed-addition-by-go", [2, 3], missed_addition, &[WRITE, Wipe, Crash, Transfer(3)], [4, 6])
        .with_go(&[2]),
    scenario("missed-promotion", [2, 3], missed_promotion, &[WRITE, Wipe, Crash, Transfer(3)], [4, 6]),
    scenario("missed-promotion-by-go", [2, 3], missed_promotion, &[WRITE, Wipe, Crash], [4, 5]).with_go(&[2]),
    scenario("missed-own-removal", [3, 3], missed_own_removal, &[WRITE, READ, Wipe, Crash], [4, 5]),
    scenario("elected-by-the-removed", [3, 3], elected_by_the_removed, &[WRITE, Wipe, Crash], [4, 6]),
    scenario("write-after-removal", [3, 3], write_after_removal, &[WRITE, Wipe, Crash], [4, 6]),
    scenario("unannounced-removal", [3, 3], unannounced_removal, &[WRITE, READ, Wipe, Crash], [4, 6]),
    scenario("repair-after-removal", [3, 3], unannounced_removal, &[WRITE, Crash, AskForRepair(2)], [4, 6]),
    scenario("unannounced-promotion", [2, 3], unannounced_promotion, &[WRITE, READ, Wipe, Crash], [4, 6]),
    scenario("unaware-voter", [1, 2], unaware_voter, &[WRITE, READ, Crash, Crash], [4, 6]),
    scenario("unaware-voter-and-go", [2, 3], unaware_third_voter, &[WRITE, Crash, Wipe], [3, 5])
        .with_go(&[2]),
    scenario("unaware-of-removal", [4, 4], unaware_of_removal, &[WRITE, Crash, Wipe], [3, 4]),
    scenario(
        "removal-beside-a-learner",
        [2, 3],
        with_learner::<3>,
        &[WRITE, Crash, Change(Remove(1)), Change(Remove(2))],
        [4, 5],
    ),
    scenario("overwritten-promotion", [3, 4], overwritten_promotion, &[WRITE, Change(Promote(4))], [3, 4])
        .with_go(&[3]),
    scenario("recovering", [3, 3], recovering, &[WRITE, READ, Crash, Wipe], [3, 5]),
    scenario("survivor-elected", [2, 2], survivor_elected, &[Crash, Wipe], [3, 4]).with_small_appends(),
    scenario("recovering-of-two", [2, 2], recovering, &[WRITE, READ, Crash, Wipe], [4, 5])
        .with_small_appends(),
    scenario("missed-own-removal-of-two", [2, 2], missed_own_removal_of_two, &[WRITE, Crash], [4, 5]),
    scenario("recovering-in-two-terms", [3, 3], recovering_in_two_terms, &[WRITE, Crash], [3, 5]),
    scenario("repeated-votes", [3, 3], repeated_votes, &[WRITE, Crash, StepDown], [4, 5]),
    scenario("inherited-promotion", [2, 3], inherited_promotion, &[Wipe], [4, 5]).with_small_appends(),
    scenario(
        "promotion-and-stale-leader",
        [2, 3],
        promotion_and_stale_leader,
        &[WRITE, READ, Wipe, Crash],
        [4, 5],
    ),
    scenario("conflicting-entries", [3, 3], conflicting_entries, &[WRITE, Crash, Wipe], [3, 5])
        .with_small_appends(),
    scenario(
        "two-of-five-recovering",
        [5, 5],
        two_recovering,
        &[WRITE, Crash, Change(Remove(3)), Change(Remove(5))],
        [2, 3],
    ),
    scenario("checked-leader", [3, 3], lagging_follower, &[WRITE, Restart, Compact, Transfer(2)], [3, 4])
        .with_comparison()
        .with_small_appends()
        .with_go(&[2]),
    scenario("checked-after-restart", [3, 3], running, &[WRITE, Restart, Crash], [3, 5])
        .with_comparison()
        .with_go(&[1]),
    scenario("anchor-beyond-probe", [3, 3], anchor_beyond_probe, &[WRITE], [2, 4])
        .with_comparison()
        .with_small_appends(),
    scenario("newer-copy", [3, 3], newer_copy, &[WRITE, Crash, Compact], [3, 5]).with_comparison(),
    scenario("newer-go-copy", [3, 3], newer_copy, &[WRITE, Crash, Compact], [3, 5])
        .with_comparison()
        .with_go(&[3]),
    scenario("compacted-go-copy", [3, 3], compacted_copy, &[WRITE, Restart], [3, 5])
        .with_comparison()
        .with_go(&[3]),
    scenario("tail-of-newer-copy", [3, 3], tail_of_newer_copy, &[WRITE], [3, 5]).with_comparison(),
    scenario("old-copy-of-one", [3, 3], old_copy_of_one, &[WRITE], [3, 5]).with_comparison(),
];

fn running(stage: &mut Stage<'_>) {
    stage.running();
}

/// Member 1 has won the first election with the vote of member 2, and has stepped down before its first entry has left.
fn first_leader_deposed(stage: &mut Stage<'_>) {
    stage.cross(3).then(1, Timeout).at(Move::Cross(2), |message| message.r#type() == MsgApp);
    stage.then(1, StepDown).cross(1);
}

/// Member 1 starts after the others have committed a write.
fn late_founder(stage: &mut Stage<'_>) {
    stage.cross(1).then(2, Timeout).then(2, WRITE).cross(1);
}

/// Members 1 and 2 have committed a write. ModelMember 1 has lost its disk since, and meets only member 3, which has never heard of it.
fn unknown_founder(stage: &mut Stage<'_>) {
    late_founder(stage);
    stage.then(2, Timeout).then(2, Timeout).cross(3).then(2, WRITE).then(1, WipeAsFounder(3)).cross(1);
}

/// Member 3 has lost its disk, with a write that member 2 lacks. It campaigns, and a pre-vote for its former self is in flight.
fn old_pre_vote(stage: &mut Stage<'_>) {
    stage.running().cross(1).then(3, Timeout).delay(MsgPreVoteResp, 2, 3).cross(1);
    stage.cross(2).then(1, WRITE).then(3, WipeAsFounder(3)).cross(1).then(3, Timeout).cross(3).cross(1);
}

/// Two of the three members that have committed a write have lost their disks, and meet the two that lack it.
fn unknown_founder_of_five(stage: &mut Stage<'_>) {
    stage.running().cross(4).cross(5).then(1, WRITE).then(2, WipeAsFounder(5)).then(3, WipeAsFounder(5));
    stage.cross(2).cross(3);
}

fn with_voter<const ID: Id>(stage: &mut Stage<'_>) {
    stage.running().then(1, Change(AddVoter(ID)));
}

fn adding_learner(stage: &mut Stage<'_>) {
    stage.running().then(1, Change(AddLearner(2)));
}

/// Member 3 was added, and has won a term with the vote of member 2. ModelMember 1 has not heard of that, and has removed member 2.
fn elected_newcomer(stage: &mut Stage<'_>) {
    with_voter::<3>(stage);
    stage.then(1, Timeout).then(1, Timeout).then(1, Change(Remove(2)));
    stage.cut_before_commit(2).cut_before_commit(3).then(3, Timeout).cross(3);
}

/// Member 1 has committed its own removal, but has not applied it. ModelMember 2 is cut off, and a write follows.
fn go_leader_leaves(stage: &mut Stage<'_>) {
    stage
        .running()
        .then(1, Change(Remove(1)))
        .stall(1, Work::Apply)
        .stall(2, Work::Apply)
        .stall(3, Work::Apply);
    stage.cross(2).then(1, WRITE);
}

/// Member 1 still believes that it leads.
fn stale_leader(stage: &mut Stage<'_>) {
    stage.running().cross(1).then(2, Timeout).then(2, WRITE).cross(3);
}

/// Member 2 has led, and has lost its disk. An append of the leader before it is still in flight.
fn former_leader_of_two(stage: &mut Stage<'_>) {
    stage.running().then(1, WRITE).delay(MsgApp, 1, 2).then(1, Transfer(2)).then(2, Wipe);
}

fn stale_leader_of_five(stage: &mut Stage<'_>) {
    stage.running().cross(1).cross(2).then(3, Timeout).then(3, WRITE).cross(5);
}

/// Member 2 has applied an entry that its WAL lacks.
fn slow_disk(stage: &mut Stage<'_>) {
    stage.running().then(1, WRITE).stall(2, Work::Fsync);
}

fn lagging_follower(stage: &mut Stage<'_>) {
    stage.running().cross(3).then(1, WRITE).cross(2);
}

/// Member 1 is back at the two voters of its bootstrap, and the other of them is recovering.
fn both_founders_wiped(stage: &mut Stage<'_>) {
    stage.running().then(1, Change(AddVoter(3))).then(1, Change(AddVoter(4))).then(1, Change(AddVoter(5)));
    stage.then(2, Wipe).then(1, WipeAsFounder(2));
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

/// That acknowledgement covers only an entry of an earlier term, so it commits nothing.
fn old_acknowledgement_of_two(stage: &mut Stage<'_>) {
    stage.running().cross(2).then(1, WRITE).then(1, StepDown).cross(2).then(1, Timeout);
    stage
        .at(Move::Hold, |message| message.r#type() == MsgAppResp && !message.reject)
        .then(2, Wipe)
        .then(1, Timeout);
}

fn with_learner<const ID: Id>(stage: &mut Stage<'_>) {
    stage.running().then(1, Change(AddLearner(ID))).then(1, WRITE);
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

/// Member 3 has its own removal and a later write, which member 2 lacks. The leader has applied neither.
fn write_after_removal(stage: &mut Stage<'_>) {
    stage
        .running()
        .then(1, Change(Remove(3)))
        .stall(1, Work::Apply)
        .stall(3, Work::Apply)
        .then(1, WRITE)
        .delay(MsgApp, 1, 2);
}

/// Only the leader knows that two voters are left.
fn unannounced_removal(stage: &mut Stage<'_>) {
    stage.running().then(1, Change(Remove(3))).cut_before_commit(2).cut_before_commit(3);
}

/// Member 2 has won a term with the vote of member 3, and member 1 has not heard of that yet.
fn elected_by_the_removed(stage: &mut Stage<'_>) {
    unannounced_removal(stage);
    stage.then(2, Timeout).cross(2);
}

/// Only the leader knows that there are three voters.
fn unannounced_promotion(stage: &mut Stage<'_>) {
    with_learner::<3>(stage);
    stage.then(1, Change(Promote(3))).cut_before_commit(2).cut_before_commit(3);
}

/// Member 1 commits the change whose fsync is stalled, tells nobody, and loses power. Only member 2 has its next entry.
fn lose_entry_after_change(stage: &mut Stage<'_>) {
    stage.then(1, WRITE).cross(2).resume(1, Work::Fsync);
    stage.stall(1, Work::Fsync).then(1, Compact).then(1, Crash).cross(1);
}

/// Member 2 has the longest log, and takes itself for a learner.
fn unaware_voter(stage: &mut Stage<'_>) {
    with_learner::<2>(stage);
    lose_entry_after_change(stage.then(1, Change(Promote(2))).stall(1, Work::Fsync));
}

/// Member 1 has committed a write with member 3, and only member 1 knows that there are three voters.
fn write_after_promotion(stage: &mut Stage<'_>) {
    with_learner::<3>(stage);
    stage.then(1, Change(Promote(3))).stall(1, Work::Fsync).cross(2).then(1, WRITE);
    stage.cross(3).resume(1, Work::Fsync).cross(2);
}

/// Member 2 has learned of that promotion, but still lacks the write.
fn unaware_third_voter(stage: &mut Stage<'_>) {
    write_after_promotion(stage);
    stage.then(1, Timeout);
    stage.at(Move::Cross(2), |message| message.r#type() == MsgApp);
}

/// Member 2 has the longest log, and still counts four voters.
fn unaware_of_removal(stage: &mut Stage<'_>) {
    stage.running().cross(4).then(1, Change(Remove(4))).stall(1, Work::Fsync).cross(3);
    lose_entry_after_change(stage);
}

/// Members 1 and 4 have a promotion in whose place the others have committed another entry.
fn overwritten_promotion(stage: &mut Stage<'_>) {
    with_learner::<4>(stage);
    stage.cross(1).cross(4).then(1, Change(Promote(4))).then(1, StepDown).then(2, Timeout);
}

/// Member 2 has lost its disk, and is receiving the log again.
fn recovering(stage: &mut Stage<'_>) {
    stage.running().then(2, Wipe).then(1, Timeout);
}

/// The leader of two has lost its disk, and votes for the other.
fn survivor_elected(stage: &mut Stage<'_>) {
    stage.running().then(1, Wipe).then(2, Timeout).then(2, Timeout);
}

/// Member 1 has gone on as the sole voter, and has then lost its disk.
fn missed_own_removal_of_two(stage: &mut Stage<'_>) {
    stage.running().then(1, Change(Remove(2))).cut_before_commit(2).then(1, WRITE).then(1, Wipe).cross(2);
}

/// Member 3 has got its log back from a stale leader, and now hears the real one.
fn recovering_in_two_terms(stage: &mut Stage<'_>) {
    stale_leader(stage);
    stage.then(3, Wipe).then(1, Timeout).cross(1).cross(3).then(2, Timeout);
}

/// Copies of the votes that elected member 1 are in flight.
fn repeated_votes(stage: &mut Stage<'_>) {
    let is_vote = |message: &Message| message.r#type() == MsgVoteResp;
    stage.then(1, Timeout).at(Move::Repeat, is_vote).at(Move::Repeat, is_vote).cross(1);
}

/// Member 1 has won a term with a write and a promotion that member 2 lacks.
fn inherited_promotion(stage: &mut Stage<'_>) {
    with_learner::<3>(stage);
    stage.cross(2).then(1, WRITE).then(1, Change(Promote(3))).then(1, StepDown).cross(2).then(1, Timeout);
    stage
        .at(Move::Hold, |message| message.r#type() == MsgAppResp && message.from == 2 && !message.reject)
        .cross(3);
}

/// Member 2 has won a term among two voters, and then member 1 a later one among three.
fn promotion_and_stale_leader(stage: &mut Stage<'_>) {
    unannounced_promotion(stage);
    stage
        .then(1, StepDown)
        .cross(2)
        .cross(3)
        .then(2, Timeout)
        .delay(MsgApp, 2, 1)
        .delay(MsgApp, 2, 3)
        .cross(2);
    stage.then(1, Timeout).then(1, WRITE).cross(1);
}

/// Members 1 and 2 have different entries that they could not replicate, as in figure 8 of the Raft paper.
fn conflicting_entries(stage: &mut Stage<'_>) {
    stage.running().cross(1).then(1, WRITE).then(1, StepDown);
    stage.then(2, Timeout).at(Move::Cross(3), |message| message.r#type() == MsgApp);
    stage.then(2, StepDown).then(1, Timeout).then(1, Timeout);
}

fn two_recovering(stage: &mut Stage<'_>) {
    stage.running().then(4, Wipe).then(5, Wipe);
}

/// Member 3 has writes of a term that members 1 and 2 have used again, on old copies and for fewer writes. No member leads.
fn newer_copy(stage: &mut Stage<'_>) {
    stage.running().then(1, SaveCopy).then(2, SaveCopy).then(1, Transfer(2));
    stage.then(2, WRITE).then(2, WRITE).then(2, WRITE).then(3, Restart).cross(3);
    stage.then(1, RestoreCopy).then(2, RestoreCopy).then(1, Timeout).then(1, WRITE);
    stage.then(1, Restart).then(2, Restart).cross(3);
}

/// The same, but member 3 can only send a snapshot.
fn compacted_copy(stage: &mut Stage<'_>) {
    newer_copy(stage);
    stage.then(3, Compact);
}

/// Member 3 has an uncommitted write. Members 1 and 2, on old copies, have a snapshot with its index and term but another write.
fn tail_of_newer_copy(stage: &mut Stage<'_>) {
    stage.running().then(1, SaveCopy).then(2, SaveCopy).then(1, Transfer(2));
    stage.then(2, WRITE).cut_before_commit(3).then(3, Restart);
    stage.then(1, RestoreCopy).then(2, RestoreCopy).then(1, Timeout).then(1, WRITE).then(1, Compact).cross(3);
}

/// Members 1 and 2 have committed a write. ModelMember 2 has reported it to member 3, and was then rolled back.
fn old_copy_of_one(stage: &mut Stage<'_>) {
    stage.running().then(2, SaveCopy).cross(3).then(1, WRITE).then(1, StepDown).cross(1).cross(3);
    stage.then(2, Report(3)).then(2, RestoreCopy);
}

/// Member 3 has applied two writes of the leader, which has none of its acknowledgements, and still sends the entries before them.
fn anchor_beyond_probe(stage: &mut Stage<'_>) {
    stage.running().then(1, StepDown).then(1, Timeout).delay(MsgAppResp, 3, 1);
    stage.then(1, WRITE).then(1, WRITE).then(3, Restart);
}
