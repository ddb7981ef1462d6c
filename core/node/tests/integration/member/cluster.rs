//! A member of three, whose messages the test carries.

use crate::common::{boot_job, config};
use membership::{Change, Member};
use node::{BootConfig, End, InlineDriver, Input, Links, Output, Submission, Timing};
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use proto::raftpb::{ConfState, Entry, EntryType, Message, MessageType, Snapshot, SnapshotMetadata};
use proto::walpb;
use std::path::Path;
use std::sync::Arc;
use stdx::Instant;
use stdx::prng::Prng;
use types::{LogIndex, MemberId, Version};
use vfs::drive;
use vfs::mem::{Damage, MemDisk};

/// A member, and the time at which it wants to be woken.
struct One {
    disk: MemDisk,
    member: InlineDriver,
    now: u64,
    wake_at: Option<u64>,
    sent: Vec<Message>,
    refused: Vec<types::RequestId>,
    is_removed: bool,
}

impl One {
    fn boot() -> Self {
        Self::boot_with(&["default", "m2", "m3"])
    }

    fn boot_with(founders: &[&str]) -> Self {
        Self::boot_by(config(), founders)
    }

    fn boot_by(config: BootConfig, founders: &[&str]) -> Self {
        let cluster = founders.iter().map(|name| ((*name).into(), vec![format!("http://{name}:2380")]));
        let config = BootConfig { initial_cluster: cluster.collect(), ..config };
        Self::boot_on(MemDisk::new(), config).unwrap()
    }

    fn boot_on(disk: MemDisk, config: BootConfig) -> Result<Self, node::BootError> {
        let member = InlineDriver::start(Arc::new(disk.clone()), config, Links::default())?;
        let mut one = Self {
            disk,
            member,
            now: 0,
            wake_at: None,
            sent: Vec::new(),
            refused: Vec::new(),
            is_removed: false,
        };
        one.run();
        Ok(one)
    }

    /// Votes for the second member in term 2. A founder that hears of a leader without having voted takes itself for wiped.
    fn having_voted(mut self) -> Self {
        let index = self.member.status().last.0;
        self.receive(Message {
            r#type: MessageType::MsgVote as i32,
            log_term: 1,
            index,
            commit: 0,
            ..heartbeat()
        });
        self.sent.clear();
        self
    }

    fn receive(&mut self, message: Message) {
        self.member.handle(Input::Message(Box::new(message)));
        self.run();
    }

    /// The backend takes nothing until this is called.
    fn write_backend(&mut self) {
        while self.member.write_backend() {
            self.run();
        }
    }

    fn run(&mut self) {
        while let Some(output) = self.member.poll(Instant::from_nanos(self.now)) {
            match output {
                Output::Send(messages) => self.sent.extend(messages),
                Output::WakeAt(at) => self.wake_at = Some(at.as_nanos()),
                Output::Replies(replies) => self.refused.extend(replies.iter().map(|reply| reply.id)),
                Output::End(End::Removed) => self.is_removed = true,
                Output::End(End::Stopped) => {}
                Output::End(_) | Output::Recover(_) => panic!("the member ends: {output:?}"),
                output => drop(self.member.perform(output, Instant::from_nanos(self.now))),
            }
        }
    }

    /// Wakes the member whenever it wants, until `until`.
    fn pass_to(&mut self, until: u64) {
        while let Some(at) = self.wake_at.take_if(|at| *at <= until) {
            self.now = self.now.max(at);
            self.member.handle(Input::Wake);
            self.run();
        }
        self.now = until;
    }

    /// Has the vote of the second member.
    fn win_election(&mut self) {
        let m2 = member_id("m2");
        for kind in [MessageType::MsgPreVoteResp, MessageType::MsgVoteResp] {
            let asked = match kind {
                MessageType::MsgPreVoteResp => MessageType::MsgPreVote,
                _ => MessageType::MsgVote,
            };
            while !self.sent.iter().any(|message| message.r#type() == asked) {
                self.pass_to(self.now + SECOND / 10);
            }
            let term = self.sent.iter().map(|message| message.term).max().unwrap();
            let vote = Message { r#type: kind as i32, term, ..self.answer(m2) };
            self.member.handle(Input::Message(Box::new(vote)));
            self.run();
        }
        let index = self.member.status().last.0;
        let answer = Message { r#type: MessageType::MsgAppResp as i32, index, ..self.answer(m2) };
        self.member.handle(Input::Message(Box::new(answer)));
        self.run();
        assert!(self.member.status().has_committed_in_term);
    }

    /// From another member, in the term of this one.
    fn answer(&self, from: MemberId) -> Message {
        let term = self.member.status().term.0;
        Message { to: member_id("default").0, from: from.0, term, ..Message::default() }
    }

    fn count(&mut self, kind: MessageType) -> usize {
        let sent = std::mem::take(&mut self.sent);
        sent.iter().filter(|message| message.r#type() == kind).count()
    }
}

const SECOND: u64 = 1_000_000_000;

fn member_id(name: &str) -> MemberId {
    membership::member_id(&[format!("http://{name}:2380")], "etcd-cluster", None)
}

#[test]
fn a_snapshot_that_comes_without_its_database_is_dropped() {
    let mut one = One::boot().having_voted();
    let metadata = SnapshotMetadata {
        conf_state: ConfState { voters: vec![member_id("default").0], ..ConfState::default() },
        index: 100,
        term: 2,
    };
    let message = Message {
        r#type: MessageType::MsgSnap as i32,
        to: member_id("default").0,
        from: member_id("m2").0,
        term: 2,
        snapshot: Some(Snapshot { data: None, metadata }),
        ..Message::default()
    };
    one.member.handle(Input::Message(Box::new(message)));
    one.run();
    assert_eq!(one.member.status().commit, LogIndex(3), "only the first entries are there");
}

#[test]
fn a_commit_index_that_came_alone_is_durable_with_the_next_entries() {
    let mut one = One::boot().having_voted();
    let entry = |index| Entry { term: 2, index, ..Entry::default() };
    for (prev, entries, commit) in
        [((1, 3), vec![entry(4)], 3), ((2, 4), vec![], 4), ((2, 4), vec![entry(5)], 4)]
    {
        let (kind, (log_term, index)) = (MessageType::MsgApp as i32, prev);
        let append = Message { r#type: kind, log_term, index, entries, commit, ..heartbeat() };
        one.member.handle(Input::Message(Box::new(append)));
        one.run();
    }
    let disk = one.disk.crash(Damage::LoseAll, &mut Prng::new(1));
    let replay = wal::read_only(&disk, Path::new("/data/member/wal"), &walpb::Snapshot::default()).unwrap();
    assert_eq!((replay.last_index, replay.hard_state.commit), (LogIndex(5), 4));
}

#[test]
fn a_member_far_behind_is_sent_entries_from_the_disk_while_new_ones_never_end() {
    let [m2, m3] = ["m2", "m3"].map(member_id);
    let mut one = One::boot();
    one.win_election();
    let first = one.member.status().last;
    let propose = |one: &mut One, value_bytes: usize| {
        let id = one.member.request_ids().next_id();
        let data = crate::common::put_entry(id, "k", &"v".repeat(value_bytes));
        one.member.handle(Input::Request(id, Submission::Propose(data)));
    };
    let acknowledge = |one: &mut One, from: MemberId, index: LogIndex| {
        let answer = Message { r#type: MessageType::MsgAppResp as i32, index: index.0, ..one.answer(from) };
        one.member.handle(Input::Message(Box::new(answer)));
    };
    // More than stays in memory.
    for _ in 0..70 {
        propose(&mut one, 1 << 20);
        one.run();
        let last = one.member.status().last;
        acknowledge(&mut one, m2, last);
        one.run();
    }
    acknowledge(&mut one, m3, first);
    propose(&mut one, 1);
    for _ in 0..100 {
        match one.member.poll(Instant::from_nanos(one.now)).expect("there is always more to do") {
            turn @ Output::Wal(_) => {
                propose(&mut one, 1);
                one.member.perform(turn, Instant::from_nanos(one.now));
            }
            Output::Send(messages) => {
                let mut entries = messages.iter().filter(|message| message.to == m3.0);
                if entries.any(|message| message.index == first.0 && !message.entries.is_empty()) {
                    return;
                }
            }
            _ => {}
        }
    }
    panic!("it still waits");
}

#[test]
fn others_learn_what_is_committed_before_it_is_applied_here() {
    let mut one = One::boot();
    one.win_election();
    let id = one.member.request_ids().next_id();
    one.member.handle(Input::Request(id, Submission::Propose(crate::common::put_entry(id, "k", "v"))));
    one.run();
    let index = one.member.status().last;
    let answer =
        Message { r#type: MessageType::MsgAppResp as i32, index: index.0, ..one.answer(member_id("m2")) };
    one.member.handle(Input::Message(Box::new(answer)));
    while let Some(output) = one.member.poll(Instant::from_nanos(one.now)) {
        if matches!(output, Output::Send(_)) {
            assert!(one.member.applier().applied().0 < index && one.member.status().commit == index);
            return;
        }
    }
    panic!("nobody is told");
}

#[test]
fn a_leader_does_not_raise_the_version_by_what_it_knew_before_its_reign() {
    let mut one = One::boot();
    one.win_election();
    let releases = |one: &mut One, minor| {
        let lowest = Version::new(3, minor, 0);
        one.sent.clear();
        one.member.handle(Input::Releases { lowest, is_complete: true });
        one.run();
    };
    let proposes = |one: &One, version: &str| {
        let entries = one.sent.iter().flat_map(|message| &message.entries);
        let mut data = entries.filter_map(|entry| entry.data.as_ref());
        data.any(|data| data.windows(version.len()).any(|part| part == version.as_bytes()))
    };
    releases(&mut one, 6);
    assert!(proposes(&one, "3.6.0"));
    let acknowledge = |one: &mut One| {
        let index = one.member.status().last.0;
        let answer = Message { r#type: MessageType::MsgAppResp as i32, index, ..one.answer(member_id("m2")) };
        one.member.handle(Input::Message(Box::new(answer)));
        one.run();
    };
    acknowledge(&mut one);
    assert_eq!(one.member.applier().cluster().version(), Some(Version::new(3, 6, 0)));
    // Another member leads for a while, and a member of 3.7 is exchanged for one of 3.6.
    let term = one.member.status().term.0 + 1;
    one.member.handle(Input::Message(Box::new(Message { term, commit: 0, ..heartbeat() })));
    releases(&mut one, 7);
    one.win_election();
    acknowledge(&mut one);
    assert!(!proposes(&one, "3.7.0"));
    releases(&mut one, 7);
    assert!(proposes(&one, "3.7.0"), "now it knows");
}

#[test]
fn a_change_that_nobody_waits_for_any_more_is_not_made() {
    let mut one = One::boot();
    let mut pending = || {
        let id = one.member.request_ids().next_id();
        let change = Change::Remove(member_id("m3"));
        one.member.handle(Input::Request(id, Submission::ProposeChange(Box::new(change))));
        id
    };
    let wishes = [pending(), pending()];
    one.run();
    one.pass_to(6 * SECOND);
    assert!(!wishes.iter().any(|id| one.refused.contains(id)));
    one.member.handle(Input::Withdrawn(wishes[1]));
    one.run();
    assert_eq!(wishes.map(|id| one.refused.contains(&id)), [false, true]);
    one.pass_to(9 * SECOND);
    assert!(wishes.iter().all(|id| one.refused.contains(id)));
}

#[test]
fn a_sole_voter_with_a_learner_has_ticks() {
    let mut one = One::boot_with(&["default"]);
    let id = one.member.request_ids().next_id();
    let peer_urls = vec!["http://m2:2380".to_owned()];
    let learner = Member { id: MemberId(7), peer_urls, is_learner: true, ..Member::default() };
    one.member.handle(Input::Request(id, Submission::ProposeChange(Box::new(Change::Add(learner)))));
    one.run();
    one.pass_to(2 * SECOND);
    let count = one.count(MessageType::MsgHeartbeat);
    assert!((15..=20).contains(&count), "{count} heartbeats in two seconds");
}

#[test]
fn a_member_without_a_leader_keeps_standing_for_election() {
    let mut one = One::boot();
    one.pass_to(60 * SECOND);
    let count = one.count(MessageType::MsgPreVote);
    assert!((2 * 30..=2 * 60).contains(&count), "{count} requests for a pre-vote in a minute");
}

#[test]
fn a_member_that_reaches_others_hardly_waits_for_its_first_election() {
    let others = [(member_id("m2"), Instant::ZERO), (member_id("m3"), Instant::ZERO)];
    // When it stands for election, for any choice of the time that is up to chance.
    let stands_at = |skips_first_wait, connected| {
        (0..30).map(move |now_ms| {
            let timing = Timing { skips_first_wait, ..Timing::default() };
            let mut one = One::boot_by(BootConfig { timing, now_ms, ..config() }, &["default", "m2", "m3"]);
            one.member.handle(Input::Connections(others[..connected].to_vec()));
            one.run();
            while one.count(MessageType::MsgPreVote) == 0 {
                one.pass_to(one.now + SECOND / 10);
            }
            one.now
        })
    };
    assert!(stands_at(true, 2).all(|at| (SECOND / 5..=SECOND * 6 / 5).contains(&at)));
    assert!(stands_at(true, 1).all(|at| at >= SECOND), "a majority may have a leader without it");
    assert!(stands_at(false, 2).all(|at| at >= SECOND));
}

#[test]
fn a_member_that_could_not_tell_its_attributes_keeps_standing_for_election() {
    let mut one = One::boot().having_voted();
    one.member.handle(Input::Message(Box::new(first_append())));
    one.run();
    assert_eq!(one.count(MessageType::MsgProp), 0, "in which form depends on the releases of the others");
    let lowest = types::ETCD_VERSION.level();
    one.member.handle(Input::Releases { lowest, is_complete: false });
    one.run();
    assert_eq!(one.count(MessageType::MsgProp), 1, "it tells its attributes");
    // The leader is never heard of again, and so there is nobody to tell them when it is time to try again.
    one.pass_to(60 * SECOND);
    let count = one.count(MessageType::MsgPreVote);
    assert!((2 * 30..=2 * 60).contains(&count), "{count} requests for a pre-vote in a minute");
}

#[test]
fn a_founder_publishes_its_attributes_only_after_an_entry_of_a_leader() {
    let mut one = One::boot().having_voted();
    one.member.handle(Input::Releases { lowest: types::ETCD_VERSION.level(), is_complete: false });
    for (message, proposals) in [(heartbeat(), 0), (first_append(), 1)] {
        one.member.handle(Input::Message(Box::new(message)));
        one.run();
        assert_eq!(one.count(MessageType::MsgProp), proposals);
    }
}

/// The empty entry of the leader of term 2.
fn first_append() -> Message {
    let entries = vec![Entry { term: 2, index: 4, ..Entry::default() }];
    Message { r#type: MessageType::MsgApp as i32, index: 3, log_term: 1, entries, ..heartbeat() }
}

/// From the leader of term 2, when all have the first entries.
fn heartbeat() -> Message {
    Message {
        r#type: MessageType::MsgHeartbeat as i32,
        to: member_id("default").0,
        from: member_id("m2").0,
        term: 2,
        commit: 3,
        ..Message::default()
    }
}

#[test]
fn a_leader_whose_process_has_ended_is_followed_by_another_one_at_once() {
    let [own, m2, m3] = ["default", "m2", "m3"].map(member_id);
    let mut one = One::boot().having_voted();
    one.member.handle(Input::Message(Box::new(heartbeat())));
    one.run();
    one.sent.clear();
    // How often word has to come of `gone` until this member asks for a pre-vote.
    let words = |one: &mut One, gone| {
        (1..10).find(|_| {
            one.member.handle(Input::Gone(gone));
            one.run();
            one.count(MessageType::MsgPreVote) > 0
        })
    };
    assert_eq!(words(&mut one, m3), None, "it does not lead");
    assert_eq!(one.member.status().leader, Some(m2));
    let turn = usize::from(own > m3);
    assert_eq!(words(&mut one, m2), Some(1 + 2 * turn), "one after the other");
    one.member.handle(Input::Message(Box::new(heartbeat())));
    one.run();
    assert_eq!(one.member.status().leader, Some(m2), "it was not gone");
    // Somebody else stands for election.
    one.member.handle(Input::Gone(m2));
    let mut asks_for_vote = |term| {
        let kind = MessageType::MsgVote as i32;
        let asks = Message { r#type: kind, from: m3.0, term, log_term: 2, index: 9, ..heartbeat() };
        one.member.handle(Input::Message(Box::new(asks)));
        one.run();
        assert_eq!(one.count(MessageType::MsgVoteResp), 1, "its vote is free");
        words(&mut one, m2)
    };
    assert_eq!(asks_for_vote(3), Some(3 + 2 * turn), "it may still win");
    assert_eq!(asks_for_vote(4), None, "the usual timeout counts");
}

#[test]
fn a_survivor_without_a_quorum_returns_to_the_election_timeout() {
    let mut one = One::boot().having_voted();
    one.member.handle(Input::Message(Box::new(heartbeat())));
    let mut pre_votes = || {
        for _ in 0..50 {
            one.member.handle(Input::Gone(member_id("m2")));
            one.run();
        }
        one.count(MessageType::MsgPreVote)
    };
    assert!(pre_votes() > 0);
    assert_eq!(pre_votes(), 0);
}

#[test]
fn without_fast_failover_a_member_waits_for_the_election_timeout() {
    let mut one = One::boot_by(BootConfig { fast_failover: false, ..config() }, &["default", "m2", "m3"])
        .having_voted();
    one.member.handle(Input::Message(Box::new(heartbeat())));
    for _ in 0..10 {
        one.member.handle(Input::Gone(member_id("m2")));
        one.run();
    }
    assert_eq!((one.member.status().leader, one.count(MessageType::MsgPreVote)), (Some(member_id("m2")), 0));
    one.pass_to(2 * SECOND);
    assert!(one.count(MessageType::MsgPreVote) > 0);
}

#[test]
fn what_a_leader_took_with_it_is_answered_when_the_next_one_leads() {
    let [m2, m3] = ["m2", "m3"].map(member_id);
    let mut one = One::boot().having_voted();
    one.member.handle(Input::Message(Box::new(heartbeat())));
    one.run();
    let mut propose = || {
        let id = one.member.request_ids().next_id();
        let header = Some(RequestHeader { id: id.0, ..RequestHeader::default() });
        let data = InternalRaftRequest { header, ..InternalRaftRequest::default() }.encode_to_vec().into();
        (one.sent, one.refused) = (Vec::new(), Vec::new());
        one.member.handle(Input::Request(id, Submission::Propose(data)));
        one.run();
        id
    };
    let (lost, came_back) = (propose(), propose());
    let undelivered =
        one.sent.iter().find(|message| message.r#type() == MessageType::MsgProp).unwrap().clone();
    one.sent.clear();
    one.member.handle(Input::Gone(m2));
    one.member.handle(Input::Undelivered(Box::new(undelivered)));
    one.run();
    assert_eq!(one.refused, []);
    // The first entry of the next leader; whatever others had from the old one stands before it.
    let entry = Entry { term: 3, index: 4, ..Entry::default() };
    let append = Message {
        r#type: MessageType::MsgApp as i32,
        from: m3.0,
        term: 3,
        log_term: 1,
        index: 3,
        entries: vec![entry],
        commit: 4,
        ..heartbeat()
    };
    one.member.handle(Input::Message(Box::new(append)));
    one.run();
    assert_eq!(one.refused, [lost]);
    assert_eq!(one.count(MessageType::MsgProp), 1, "{came_back} goes to the next leader");
}

#[test]
fn a_proposal_waits_for_a_leader() {
    let mut one = One::boot().having_voted();
    let propose = |one: &mut One| {
        let id = one.member.request_ids().next_id();
        one.member.handle(Input::Request(id, Submission::Propose(vec![1].into())));
        one.run();
        id
    };
    let old = propose(&mut one);
    one.pass_to(6 * SECOND);
    assert!(!one.refused.contains(&old), "etcd's request timeout is 7 s");
    one.pass_to(9 * SECOND);
    assert_eq!(one.refused.last(), Some(&old), "nobody waits for it any more");
    propose(&mut one);
    one.member.handle(Input::Message(Box::new(heartbeat())));
    one.run();
    assert_eq!(one.count(MessageType::MsgProp), 1);
}

#[test]
fn a_withdrawn_proposal_reaches_no_leader() {
    let mut one = One::boot().having_voted();
    let [parked, overtaken, undelivered, kept] = [(); 4].map(|()| one.member.request_ids().next_id());
    let entry = |id: types::RequestId| {
        let header = Some(RequestHeader { id: id.0, ..RequestHeader::default() });
        bytes::Bytes::from(InternalRaftRequest { header, ..InternalRaftRequest::default() }.encode_to_vec())
    };
    let forwarded = |one: &mut One| {
        one.run();
        Vec::from_iter(one.sent.drain(..).filter(|message| message.r#type() == MessageType::MsgProp))
    };
    let data_of = |messages: &[Message]| {
        Vec::from_iter(
            messages.iter().flat_map(|message| &message.entries).flat_map(|entry| entry.data.clone()),
        )
    };
    for id in [parked, undelivered, kept] {
        one.member.handle(Input::Request(id, Submission::Propose(entry(id))));
    }
    one.run();
    one.member.handle(Input::Withdrawn(parked));
    one.member.handle(Input::Withdrawn(overtaken));
    one.member.handle(Input::Message(Box::new(heartbeat())));
    one.member.handle(Input::Request(overtaken, Submission::Propose(entry(overtaken))));
    let lost = forwarded(&mut one);
    assert_eq!(data_of(&lost), [entry(undelivered), entry(kept)]);
    assert!(one.refused.contains(&parked) && one.refused.contains(&overtaken));

    one.member.handle(Input::Withdrawn(undelivered));
    one.run();
    lost.into_iter().for_each(|message| one.member.handle(Input::Undelivered(Box::new(message))));
    one.member.handle(Input::Message(Box::new(Message { from: member_id("m3").0, term: 3, ..heartbeat() })));
    assert_eq!(data_of(&forwarded(&mut one)), [entry(kept)]);
}

#[test]
fn a_proposal_that_did_not_reach_the_leader_goes_to_the_next_one() {
    let mut one = One::boot().having_voted();
    one.member.handle(Input::Message(Box::new(heartbeat())));
    let id = one.member.request_ids().next_id();
    one.member.handle(Input::Request(id, Submission::Propose(vec![1].into())));
    one.run();
    let lost = one.sent.iter().find(|message| message.r#type() == MessageType::MsgProp).unwrap().clone();
    one.sent.clear();
    one.member.handle(Input::Undelivered(Box::new(lost)));
    one.run();
    assert_eq!(one.count(MessageType::MsgProp), 0);
    let m3 = Message { from: member_id("m3").0, term: 3, ..heartbeat() };
    one.member.handle(Input::Message(Box::new(m3)));
    one.run();
    assert_eq!(one.count(MessageType::MsgProp), 1);
}

#[test]
fn a_leader_that_cannot_hand_over_leads_nobody_any_more() {
    let mut one = One::boot();
    one.win_election();
    let m2 = member_id("m2");
    one.member.handle(Input::Connections(vec![(m2, Instant::ZERO)]));
    let read = one.member.request_ids().next_id();
    one.member.handle(Input::Request(read, Submission::ReadIndex));
    one.member.handle(Input::Stop);
    one.run();
    // Whoever proposes to it now waits for the next leader, who does not come.
    let entries = vec![Entry { data: Some(vec![1].into()), ..Entry::default() }];
    let proposal = Message { r#type: MessageType::MsgProp as i32, entries, ..one.answer(m2) };
    one.member.handle(Input::Message(Box::new(proposal)));
    one.pass_to(one.now + 2 * SECOND);
    one.sent.clear();
    one.pass_to(one.now + 10 * SECOND);
    assert_eq!(one.sent.len(), 0, "it would keep the others from an election");
}

#[test]
fn a_member_goes_on_alone_with_the_data_of_a_lost_cluster() {
    let one = One::boot();
    let disk = one.disk.kill();
    let config = BootConfig { forces_new_cluster: true, ..config() };
    let mut alone = crate::common::Machine::boot(disk, config).unwrap();
    assert_eq!(alone.view.as_ref().unwrap().state.cluster.members().len(), 1);
    alone.put("k", "v");
    let disk = alone.stop();
    let again = crate::common::Machine::boot(disk, crate::common::config()).unwrap();
    assert_eq!(again.get("k"), Some("v".into()));
}

#[test]
fn a_member_that_does_not_know_itself_yet_cannot_go_on_alone() {
    let joining = Some(node::Joining { cluster: types::ClusterId(5), member: MemberId(7) });
    let start = |disk: &MemDisk, forces_new_cluster| {
        let (shared, config) =
            (Arc::new(disk.clone()), BootConfig { joining, forces_new_cluster, ..config() });
        drive(disk, boot_job(shared, config))
    };
    let disk = MemDisk::new();
    drop(start(&disk, false).unwrap());
    let refused = start(&disk.kill(), true).err().unwrap();
    assert!(refused.to_string().contains("another member"), "{refused}");
}

#[test]
fn a_member_that_was_removed_ends() {
    let mut one = One::boot();
    one.member.handle(Input::Removed);
    one.run();
    assert!(one.is_removed);
}

/// The disk of a member that has applied its own removal, and has exited.
fn removed_from(founders: &[&str]) -> MemDisk {
    let mut one = One::boot_with(founders).having_voted();
    let change =
        one.member.applier().encode_change(&Change::Remove(member_id("default")), types::RequestId(0));
    let (index, data) = (founders.len() as u64, Some(change.encode_to_vec().into()));
    let entries = vec![Entry { r#type: EntryType::EntryConfChange as i32, term: 2, index: index + 1, data }];
    let append = Message { r#type: MessageType::MsgApp as i32, log_term: 1, index, entries, ..heartbeat() };
    one.receive(Message { commit: index + 1, ..append });
    one.pass_to(SECOND / 2);
    one.write_backend();
    one.pass_to(2 * SECOND);
    assert!(one.is_removed);
    one.disk.kill()
}

#[test]
fn a_removed_member_restarts_only_to_vote_for_the_last_voter() {
    let disk = removed_from(&["default", "m2"]);
    let mut one = One::boot_on(disk.kill(), config()).unwrap();
    one.pass_to(60 * SECOND);
    assert_eq!(one.count(MessageType::MsgPreVote), 0);
    one.receive(Message {
        r#type: MessageType::MsgVote as i32,
        term: 3,
        log_term: 2,
        index: 3,
        commit: 0,
        ..heartbeat()
    });
    assert!(one.sent.iter().any(|it| it.r#type() == MessageType::MsgVoteResp && !it.reject));
    one.member.handle(Input::Removed);
    one.run();
    assert!(one.is_removed);

    for (disk, forces_new_cluster) in [(disk, true), (removed_from(&["default", "m2", "m3"]), false)] {
        let error = One::boot_on(disk, BootConfig { forces_new_cluster, ..config() }).err().unwrap();
        assert!(error.to_string().contains("permanently removed"), "{error}");
    }
}

/// The history report of a peer at the last bootstrap entry, with a digest of 0 that began at entry `lineage`.
fn history_report(from: &str, lineage: u8) -> Message {
    let context =
        [b"oxetcd-history-1\x12\x02\x08".as_slice(), &[lineage], b"\x1a\x04\x08\x03\x10\x01"].concat();
    let (r#type, from) = (MessageType::MsgSnapStatus as i32, member_id(from).0);
    Message { r#type, from, context: Some(context.into()), ..Message::default() }
}

#[test]
fn a_member_with_a_key_takes_no_snapshot_that_it_has_not_compared() {
    let installs = |has_key: bool| {
        let mut one = One::boot().having_voted();
        let put = has_key.then(|| proto::etcdserverpb::PutRequest { key: "k".into(), ..Default::default() });
        let request =
            InternalRaftRequest { header: Some(RequestHeader::default()), put, ..Default::default() };
        let data = has_key.then(|| request.encode_to_vec().into());
        let entries = vec![Entry { term: 2, index: 4, data, ..Entry::default() }];
        let append = MessageType::MsgApp as i32;
        one.receive(Message { r#type: append, index: 3, log_term: 1, entries, commit: 4, ..heartbeat() });
        one.pass_to(SECOND / 2);
        let metadata = SnapshotMetadata { conf_state: one.member.raft().conf_state(), index: 100, term: 2 };
        let snapshot = Some(Snapshot { data: None, metadata });
        let message = Message { r#type: MessageType::MsgSnap as i32, snapshot, ..heartbeat() };
        one.member.handle(Input::Snapshot(Box::new(message)));
        one.member.status().commit == LogIndex(100)
    };
    assert_eq!([installs(false), installs(true)], [true, false]);
}

#[test]
fn a_founder_takes_no_snapshot_that_would_make_it_look_restored() {
    let mut one = One::boot_by(BootConfig { snapshot_count: 1, ..config() }, &["default", "m2", "m3"]);
    one.pass_to(SECOND / 2);
    one.write_backend();
    assert_eq!(one.member.raft().admission_of(&heartbeat()), raft::Admission::Recover);
}

#[test]
fn a_candidate_with_an_older_log_does_not_keep_a_member_with_a_stretched_timeout_from_campaigning() {
    let timing = Timing { has_pre_vote: false, ..Timing::default() };
    let mut one = One::boot_by(BootConfig { timing, ..config() }, &["default", "m2", "m3"]).having_voted();
    let from_peer = |kind: MessageType, term| Message { r#type: kind as i32, term, commit: 0, ..heartbeat() };
    // A member without an entry from a leader would hold a pre-vote.
    let entries = vec![Entry { term: 2, index: 4, ..Entry::default() }];
    one.receive(Message { index: 3, log_term: 1, entries, ..from_peer(MessageType::MsgApp, 2) });
    one.pass_to(10 * SECOND);
    one.receive(from_peer(MessageType::MsgVoteResp, 3));
    one.receive(from_peer(MessageType::MsgVote, 20));
    one.sent.clear();
    one.pass_to(12 * SECOND);
    assert_eq!(one.count(MessageType::MsgVote), 2);
    one.pass_to(20 * SECOND);
    assert_eq!(one.count(MessageType::MsgVote), 0, "it still gives its own votes the time that they took");
}

#[test]
fn a_leader_tells_a_member_that_it_ignores_of_the_conflict() {
    let (mut one, m3) = (One::boot(), member_id("m3"));
    one.win_election();
    one.member.handle(Input::Connections(vec![(m3, Instant::ZERO)]));
    one.receive(history_report("m3", 3));
    one.receive(Message { r#type: MessageType::MsgAppResp as i32, index: 100, ..one.answer(m3) });
    one.pass_to(one.now + 2 * SECOND);
    // Field 9 of a report, with the member and an index.
    let conflict = [b"\x4a\x0b\x09".as_slice(), &m3.0.to_le_bytes()].concat();
    let mut contexts = one.sent.iter().filter_map(|message| message.context.as_ref());
    assert!(contexts.any(|context| context.windows(conflict.len()).any(|bytes| bytes == conflict)));
}

#[test]
fn a_repair_request_tells_the_other_of_two_what_is_committed() {
    let mut one = One::boot_with(&["default", "m2"]).having_voted();
    let entries = vec![Entry { term: 2, index: 3, ..Entry::default() }];
    one.receive(Message {
        r#type: MessageType::MsgApp as i32,
        log_term: 1,
        index: 2,
        commit: 2,
        entries,
        ..heartbeat()
    });
    one.receive(Message {
        context: Some("oxetcd-repair".into()),
        log_term: 2,
        index: 3,
        ..history_report("m2", 0)
    });
    assert_eq!(one.member.status().commit, LogIndex(3));
}
