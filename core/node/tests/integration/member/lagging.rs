//! A leader beside a learner that has to catch up.

use crate::common::{Machine, config};
use membership::{Change, Member};
use node::{BootConfig, Event, Input};
use proto::raftpb::{Message, MessageType};
use types::{LogIndex, MemberId};
use vfs::mem::MemDisk;

const LEARNER: MemberId = MemberId(7);
const MS: u64 = 1_000_000;

/// A member that takes a snapshot of its own after every 20 entries, and has a learner.
fn leader(puts_before: usize) -> Machine {
    let config = BootConfig { snapshot_count: 20, catch_up_entries: 5, ..config() };
    let mut machine = Machine::boot(MemDisk::new(), config).unwrap();
    put(&mut machine, puts_before);
    let peer_urls = vec!["http://m7:2380".to_owned()];
    let learner = Member { id: LEARNER, peer_urls, is_learner: true, ..Member::default() };
    machine.change(Change::Add(learner)).unwrap();
    machine
}

fn put(machine: &mut Machine, times: usize) {
    for _ in 0..times {
        machine.put("k", "v");
        machine.after_commit_interval();
    }
}

#[test]
fn a_leader_is_heard_between_the_syncs_of_a_snapshot() {
    let mut machine = leader(0);
    machine.sync_ns = 300 * MS;
    put(&mut machine, 30);
    assert!(machine.notes().iter().any(|note| matches!(note, Event::SnapshotSaved(_))));
    let pauses = machine.heartbeats_at.windows(2).map(|pair| pair[1] - pair[0]);
    let longest = pauses.max().unwrap();
    assert!(longest <= 700 * MS, "nothing for {} ms", longest / MS);
}

#[test]
fn the_log_is_kept_for_a_member_that_starts_on_a_snapshot() {
    for (is_delivered, starts) in [(true, true), (true, false), (false, false)] {
        send_snapshot(is_delivered, starts);
    }
}

fn send_snapshot(is_delivered: bool, starts: bool) {
    let mut machine = leader(30);
    let known = machine.notes().iter().rev().find_map(|note| match note {
        Event::SnapshotSaved(index) => Some(*index),
        _ => None,
    });
    let status = machine.member.status();
    let refusal = Message {
        r#type: MessageType::MsgAppResp as i32,
        to: status.leader.unwrap().0,
        from: LEARNER.0,
        term: status.term.0,
        index: status.last.0 - 1,
        reject: true,
        ..Message::default()
    };
    machine.member.handle(Input::Message(Box::new(refusal.clone())));
    machine.run();
    machine.after_commit_interval();
    assert_eq!(machine.snapshots_for, [LEARNER]);
    let known = known.unwrap();
    // What comes behind the snapshot; `is_kept` looks after more entries than are kept otherwise.
    let needed = LogIndex(machine.member.status().last.0 + 1);
    let is_kept = |machine: &mut Machine| {
        put(machine, 60);
        // Consensus looks at the entry that it knew the snapshot to end with, and sends what is behind.
        machine.member.raft().term_of(needed).is_some() && machine.member.raft().term_of(known).is_some()
    };
    assert!(is_kept(&mut machine), "it is under way");
    machine.member.handle(Input::SnapshotSent { to: LEARNER, is_delivered });
    assert_eq!(is_kept(&mut machine), is_delivered, "who did not get it gets another one");
    machine.pass(60_000 * MS);
    assert_eq!(is_kept(&mut machine), is_delivered, "a large database takes longer");
    if starts {
        let index = machine.member.status().last.0;
        let answer = Message { reject: false, index, ..refusal };
        machine.member.handle(Input::Message(Box::new(answer)));
    } else {
        machine.pass(900_000 * MS);
    }
    assert!(!is_kept(&mut machine), "not for ever");
}
