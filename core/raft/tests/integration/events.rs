//! Events read as the log messages of Go's raft library, also those that a running cluster shows only by chance.

use proto::raftpb::MessageType::{self, MsgApp, MsgHeartbeat, MsgPreVote, MsgPreVoteResp, MsgVote};
use proto::raftpb::{ConfState, Entry, HardState, Message};
use raft::{Config, Raft, Restored};
use types::{LogIndex, MemberId, Term};

/// Member a of three, at term 2, with one uncommitted entry.
fn follower() -> Raft {
    let restored = Restored {
        hard_state: HardState { term: 2, vote: 0, commit: 0 },
        conf_state: ConfState { voters: vec![0xa, 0xb, 0xc], ..ConfState::default() },
        snapshot: (Term(0), LogIndex(0)),
        entries: vec![Entry { term: 1, index: 1, ..Entry::default() }],
        applied: LogIndex(0),
    };
    let mut raft = Raft::new(Config::new(MemberId(0xa)), restored).unwrap();
    lines(&mut raft);
    raft
}

fn lines(raft: &mut Raft) -> Vec<String> {
    std::iter::from_fn(|| raft.poll_event()).map(|event| event.to_string()).collect()
}

fn message(kind: MessageType, from: u64, term: u64) -> Message {
    Message { r#type: kind as i32, to: 0xa, from, term, ..Message::default() }
}

#[test]
fn a_follower_reports_leaders_conflicts_and_candidates_but_no_replication() {
    let mut raft = follower();
    let mut step = |message| {
        raft.step(message).unwrap();
        lines(&mut raft)
    };
    assert_eq!(
        step(message(MsgVote, 0xc, 2)),
        ["a [logterm: 1, index: 1, vote: 0] rejected MsgVote from c [logterm: 0, index: 0] at term 2"]
    );
    assert_eq!(step(message(MsgHeartbeat, 0xb, 2)), ["raft.node: a elected leader b at term 2"]);
    let append =
        Message { entries: vec![Entry { term: 2, index: 1, ..Entry::default() }], ..message(MsgApp, 0xb, 2) };
    assert_eq!(step(append.clone()), ["found conflict at index 1 [existing term: 1, conflicting term: 2]"]);
    assert_eq!(step(append), [""; 0]);
    assert!(step(message(MsgPreVote, 0xc, 3))[0].ends_with("lease is not expired (remaining ticks: 10)"));
    assert_eq!(
        step(message(MsgVote, 0xc, 1)),
        ["a [term: 2] ignored a MsgVote message with lower term from c [term: 1]"]
    );
    assert_eq!(
        step(message(MsgHeartbeat, 0xc, 3)),
        [
            "a [term: 2] received a MsgHeartbeat message with higher term from c [term: 3]",
            "a became follower at term 3",
            "raft.node: a changed leader from b to c at term 3",
        ]
    );
}

#[test]
fn without_polling_only_the_newest_events_are_kept() {
    let mut raft = follower();
    (0..2000).for_each(|_| raft.campaign());
    raft.step(Message { reject: true, ..message(MsgPreVoteResp, 0xb, 2) }).unwrap();
    assert_eq!(
        lines(&mut raft)[1022..],
        [
            "a received MsgPreVoteResp rejection from b at term 2",
            "a has received 0 MsgPreVoteResp votes and 1 vote rejections",
        ]
    );
}
