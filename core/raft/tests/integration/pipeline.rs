//! The messages of pipelined mode.

use proto::raftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType as Kind,
};
use raft::{Config, Participation, Raft, Restored, Role};
use types::{LogIndex, MemberId, Term};

/// Member 1 leads; `stalled` completes no fsync.
struct Group {
    members: Vec<Raft>,
    stalled: Option<usize>,
}

impl Group {
    fn new(voters: u64, learners: u64) -> Self {
        let conf_state = ConfState {
            voters: (1..=voters).collect(),
            learners: (voters + 1..=voters + learners).collect(),
            ..ConfState::default()
        };
        let restored = Restored {
            hard_state: HardState { term: 1, vote: 0, commit: 0 },
            conf_state,
            snapshot: (Term(0), LogIndex(0)),
            entries: Vec::new(),
            applied: LogIndex(0),
        };
        let member = |id| {
            let config = Config { cache_bytes_max: 10_000, ..Config::new(MemberId(id)) };
            let mut raft = Raft::new(config, restored.clone()).unwrap();
            raft.enable_pipelining();
            raft
        };
        let mut group = Self { members: (1..=voters + learners).map(member).collect(), stalled: None };
        group.members[0].campaign();
        group.settle();
        assert_eq!(group.members[0].take_committed().len(), 1);
        group.members[0].applied(LogIndex(1));
        group
    }

    /// Delivers everything, and returns each message's kind and receiver.
    fn settle(&mut self) -> Vec<(Kind, u64)> {
        let mut log = Vec::new();
        for _ in 0..12 {
            let mut messages = Vec::new();
            for (place, raft) in self.members.iter_mut().enumerate() {
                raft.flush();
                messages.extend(raft.take_messages());
                if self.stalled != Some(place)
                    && let Some(persist) = raft.take_persist()
                {
                    messages.extend(raft.persisted(persist.completion).unwrap());
                }
            }
            for message in messages {
                log.push((message.r#type(), message.to));
                self.members[message.to as usize - 1].step(message).unwrap();
            }
        }
        log
    }
}

#[test]
fn a_batch_takes_one_append_and_one_acknowledgement_per_follower() {
    let mut group = Group::new(3, 0);
    (0..10).for_each(|_| group.members[0].propose("x".into()).unwrap());
    let appends = [(Kind::MsgApp, 2), (Kind::MsgApp, 3)];
    // The second append carries the commit index, and is not acknowledged.
    assert_eq!(group.settle(), [appends, [(Kind::MsgAppResp, 1); 2], appends].concat());
    assert!(group.members.iter().all(|raft| raft.status().commit == LogIndex(11)));
}

#[test]
fn only_a_voter_that_completes_the_quorum_reads_without_heartbeats() {
    for (voters, reader, needs_heartbeats) in
        [(3, 1, false), (3, 0, true), (3, 3, true), (4, 1, true), (5, 1, true)]
    {
        let mut group = Group::new(voters, 1);
        group.members[reader].read_index("r".into());
        let sent = group.settle();
        assert_eq!(sent.contains(&(Kind::MsgHeartbeat, 2)), needs_heartbeats, "{voters} {reader}");
        assert_eq!(group.members[reader].take_reads().len(), 1);
    }
}

#[test]
fn a_follower_in_a_later_term_drops_the_read_index_of_a_deposed_leader() {
    let mut group = Group::new(3, 0);
    group.members[1].read_index("r".into());
    let newer = Message { r#type: Kind::MsgHeartbeat as i32, from: 3, to: 2, term: 3, ..Message::default() };
    group.members[1].step(newer).unwrap();
    assert!(group.settle().contains(&(Kind::MsgReadIndexResp, 2)));
    assert!(group.members[1].take_reads().is_empty());
}

#[test]
fn a_candidate_wins_no_term_that_it_could_forget() {
    let mut group = Group::new(3, 0);
    group.stalled = Some(1);
    group.members[0].transfer_leader(MemberId(2));
    assert_eq!(group.settle(), [(Kind::MsgTimeoutNow, 2)]);
    group.stalled = None;
    group.settle();
    assert_eq!(group.members[1].status().role, Role::Leader);
}

#[test]
fn apply_passes_the_local_wal_but_not_with_a_configuration_change_or_unbounded_memory() {
    for is_change in [true, false] {
        let mut group = Group::new(3, 0);
        group.stalled = Some(0);
        group.members[0].propose("x".into()).unwrap();
        group.settle();
        let leader = &mut group.members[0];
        assert_eq!((leader.take_committed().len(), leader.durable_index()), (1, LogIndex(1)));
        if is_change {
            leader.propose_conf_change(&ConfChange::default()).unwrap();
        } else {
            leader.propose(vec![0; 20_000].into()).unwrap();
        }
        group.settle();
        assert_eq!((group.members[0].status().commit.0, group.members[0].take_committed().len()), (3, 0));
    }
}

#[test]
fn the_cache_follows_its_limit_up_and_down_without_a_further_entry() {
    let mut group = Group::new(3, 0);
    group.members[0].set_memory_limits(1 << 20, u64::MAX);
    for _ in 0..30 {
        group.members[0].propose(vec![0; 1000].into()).unwrap();
        group.settle();
        let index = group.members[0].take_committed().last().unwrap().index;
        group.members[0].applied(LogIndex(index));
    }
    assert!(group.members[0].cached_entries() >= 30);
    group.members[0].set_memory_limits(5000, u64::MAX);
    assert!(group.members[0].cached_entries() <= 5);
}

#[test]
fn a_follower_with_a_hung_disk_takes_bounded_memory_and_catches_up_later() {
    let mut group = Group::new(3, 0);
    group.stalled = Some(2);
    for _ in 0..30 {
        group.members[0].propose(vec![0; 1000].into()).unwrap();
        group.settle();
    }
    assert!(group.members[2].cached_entries() <= 21);
    group.stalled = None;
    group.settle();
    group.members[0].tick();
    group.settle();
    assert_eq!(group.members[0].take_disk_read().unwrap().from, group.members[2].status().last.next());
}

/// Completes the fsync of `raft`, and returns all that it sends.
fn drain(raft: &mut Raft) -> Vec<Message> {
    raft.flush();
    let mut messages = raft.take_messages();
    while let Some(persist) = raft.take_persist() {
        messages.extend(raft.persisted(persist.completion).unwrap());
    }
    messages
}

/// Has the member at `place` campaign for the next term, and returns its vote requests, by the receivers' IDs.
fn campaign_at_once(group: &mut Group, place: usize) -> Vec<Message> {
    let (to, term) = (place as u64 + 1, group.members[0].status().term.0);
    let order = Message { r#type: Kind::MsgTimeoutNow as i32, from: 1, to, term, ..Message::default() };
    group.members[place].step(order).unwrap();
    drain(&mut group.members[place])
}

#[test]
fn a_vote_that_arrives_during_the_next_pre_vote_round_elects() {
    let mut group = Group::new(3, 0);
    let request = campaign_at_once(&mut group, 1).remove(1);
    group.members[2].step(request).unwrap();
    group.members[1].campaign();
    for pre_vote in drain(&mut group.members[1]).into_iter().filter(|message| message.to == 3) {
        group.members[2].step(pre_vote).unwrap();
    }
    let responses = drain(&mut group.members[2]);
    assert_eq!(
        Vec::from_iter(responses.iter().map(Message::r#type)),
        [Kind::MsgVoteResp],
        "no grant follows it"
    );
    let term = group.members[1].status().term;
    group.members[1].step(responses[0].clone()).unwrap();
    assert_eq!((group.members[1].status().role, group.members[1].status().term), (Role::Leader, term));
}

/// The execution by which Michael et al. break the recovery of Viewstamped Replication.
#[test]
fn a_vote_from_before_a_wipe_elects_nobody_once_the_others_have_committed() {
    let mut group = Group::new(5, 0);
    let mut requests = campaign_at_once(&mut group, 4);
    group.members[1].step(requests.remove(1)).unwrap();
    let old_vote = drain(&mut group.members[1]).remove(0);
    let mut candidate = group.members.pop().unwrap();
    candidate.step(old_vote).unwrap();

    let empty = Restored {
        hard_state: HardState::default(),
        conf_state: ConfState::default(),
        snapshot: (Term(0), LogIndex(0)),
        entries: Vec::new(),
        applied: LogIndex(0),
    };
    group.members[1] = Raft::new(Config::new(MemberId(2)), empty).unwrap();
    group.members[1].enable_pipelining();
    group.members[1].set_participation(Participation::Abstains);
    group.members[0].reset_progress(MemberId(2), LogIndex(0));
    group.members[0].propose("nonce".into()).unwrap();
    let mut exchange = |reached: u64| {
        for _ in 0..12 {
            group.members[0].tick();
            let messages: Vec<_> = group.members.iter_mut().flat_map(drain).collect();
            for message in messages.into_iter().filter(|message| message.to <= reached) {
                group.members[message.to as usize - 1].step(message).unwrap();
            }
        }
        [0, 1].map(|place| (group.members[place].status().last.0, group.members[place].status().commit.0))
    };
    assert_eq!(exchange(3), [(2, 1); 2], "the wiped member has the entry, and does not count");
    assert_eq!(exchange(4), [(2, 2); 2]);

    for request in requests.into_iter().filter(|request| request.to > 2) {
        let voter = &mut group.members[request.to as usize - 1];
        voter.step(request).unwrap();
        drain(voter).into_iter().for_each(|response| candidate.step(response).unwrap());
    }
    assert_ne!(candidate.status().role, Role::Leader);
}

#[test]
fn the_cache_fills_only_with_entries_that_a_follower_or_apply_still_needs() {
    let cached = |stalled, applies| {
        let mut group = Group { stalled, ..Group::new(3, 0) };
        (0..8).for_each(|_| group.members[0].propose(vec![0; 1000].into()).unwrap());
        group.settle();
        for raft in group.members.iter_mut().filter(|_| applies) {
            let last = raft.take_committed().last().unwrap().index;
            raft.applied(LogIndex(last));
        }
        [0, 1].map(|place| group.members[place].cached_entries())
    };
    assert_eq!(cached(None, true), [1, 1]);
    assert_eq!(cached(Some(2), true), [8, 1]);
    assert_eq!(cached(None, false), [8, 9]);
}

/// Member 2 of voters 1 and 2, with learner 3, in term 2. It does not know whether entry 2, which removes member 1, is committed.
fn unaware_of_removal() -> Raft {
    let removal = ConfChange {
        r#type: ConfChangeType::ConfChangeRemoveNode as i32,
        node_id: 1,
        ..ConfChange::default()
    };
    let data = Some(prost::Message::encode_to_vec(&removal).into());
    let restored = Restored {
        hard_state: HardState { term: 2, vote: 0, commit: 1 },
        conf_state: ConfState { voters: vec![1, 2], learners: vec![3], ..ConfState::default() },
        snapshot: (Term(2), LogIndex(1)),
        entries: vec![Entry { r#type: EntryType::EntryConfChange as i32, term: 2, index: 2, data }],
        applied: LogIndex(1),
    };
    let mut raft = Raft::new(Config::new(MemberId(2)), restored).unwrap();
    raft.enable_pipelining();
    raft
}

#[test]
fn a_rejection_tells_a_candidate_of_a_committed_change() {
    let mut knowing = unaware_of_removal();
    knowing.learn_commit(LogIndex(2), Term(2));
    knowing
        .step(Message { r#type: Kind::MsgPreVote as i32, from: 1, term: 3, ..Message::default() })
        .unwrap();
    let completion = knowing.take_persist().unwrap().completion;
    let rejection = knowing.persisted(completion).unwrap().remove(0);
    let mut candidate = unaware_of_removal();
    candidate.campaign();
    candidate.step(Message { from: 1, to: 2, ..rejection }).unwrap();
    assert_eq!(candidate.status().commit, LogIndex(2));
}

#[test]
fn a_missed_change_ends_a_campaign_and_brings_the_term_of_its_sender() {
    for (commit, commit_term, expected) in [
        (2, 2, (Role::Follower, 5, 2)),
        (9, 2, (Role::Follower, 5, 2)),
        (1, 2, (Role::PreCandidate, 2, 1)),
        (2, 3, (Role::PreCandidate, 2, 1)),
    ] {
        let mut raft = unaware_of_removal();
        raft.campaign();
        let request = Message { r#type: Kind::MsgPreVote as i32, from: 1, term: 6, ..Message::default() };
        raft.step(Message { commit, reject_hint: commit_term, ..request }).unwrap();
        let status = raft.status();
        assert_eq!((status.role, status.term.0, status.commit.0), expected);
    }
}

#[test]
fn a_learner_without_a_leader_tells_the_voter_of_a_committed_change() {
    let restored = Restored {
        hard_state: HardState { term: 2, vote: 0, commit: 2 },
        conf_state: ConfState { voters: vec![2], learners: vec![3], ..ConfState::default() },
        snapshot: (Term(2), LogIndex(2)),
        entries: Vec::new(),
        applied: LogIndex(2),
    };
    let config = Config::new(MemberId(3));
    let ticks = 2 * config.election_ticks;
    let (mut learner, mut voter) = (Raft::new(config, restored).unwrap(), unaware_of_removal());
    learner.enable_pipelining();
    (0..ticks).for_each(|_| learner.tick());
    voter.campaign();
    learner.take_messages().into_iter().for_each(|message| voter.step(message).unwrap());
    assert_eq!(voter.status().commit, LogIndex(2));
}
