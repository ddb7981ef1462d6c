//! The private messages of a peer, and the entries that only oxetcd reads: whatever they hold, the member goes on serving.
//!
//! The first byte chooses the carrier, and the rest is its context and the data of its entry.
#![no_main]

#[path = "../../core/node/tests/integration/common.rs"]
#[allow(clippy::unwrap_used, reason = "test code")]
mod common;

use bytes::Bytes;
use common::{Machine, config};
use fuzz::Outcome;
use membership::{Change, Member};
use node::Input;
use proto::raftpb::{Entry, Message, MessageType};
use stdx::Instant;
use types::MemberId;
use vfs::mem::MemDisk;

fuzz::target!(run, seeds);

const PEER: MemberId = MemberId(7);

fn run(bytes: &[u8]) -> Outcome {
    let Some((carrier, payload)) = bytes.split_first() else { return Outcome::Refused };
    let entry = Entry { data: Some(Bytes::copy_from_slice(payload)), ..Entry::default() };
    drop(apply::PrivateEntry::decode(&entry));
    let (kind, context) = match carrier % 3 {
        0 => (MessageType::MsgSnapStatus, entry.data.clone()),
        1 => (MessageType::MsgSnapStatus, Some("oxetcd-repair".into())),
        _ => (MessageType::MsgReadIndex, None),
    };
    let mut machine = Machine::boot(MemDisk::new(), config()).expect("an empty directory boots");
    let learner = Member {
        id: PEER,
        peer_urls: vec!["http://peer:2380".into()],
        is_learner: true,
        ..Member::default()
    };
    machine.change(Change::Add(learner)).expect("a sole voter adds a learner");
    machine.member.handle(Input::Connections(vec![(PEER, Instant::ZERO)]));
    // No state has that index, so no snapshot is sent.
    let message = Message {
        r#type: kind as i32,
        from: PEER.0,
        index: u64::MAX,
        context,
        entries: vec![entry],
        ..Message::default()
    };
    machine.member.handle(Input::Message(Box::new(message)));
    machine.pass(100_000_000);
    machine.put("k", "v");
    assert_eq!(machine.get("k").as_deref(), Some("v"));
    Outcome::Accepted
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let seeds: [&[u8]; 7] = [
        b"\0oxetcd-history-1\x12\x00\x1a\x04\x08\x02\x10\x02\x28\x02\x38\x09",
        b"\0oxetcd-priority-1\0\0\0\0\0\0\0\x03\x01",
        b"\0oxetcd-status-1\x0a\x08\x04\0\0\0\0\0\0\0\x10\x01",
        b"\0oxetcd-reset-1",
        b"\x01\x12\x00\x1a\x04\x08\x02\x10\x02\x38\x09",
        b"\x02oxetcd-challenge\0\0\0\0\0\0\0\x07",
        b"\x02\x1a\x1b\x0a\x10\0oxetcd-releases\x12\x053.5.9\x20\x07",
    ];
    seeds.iter().enumerate().map(|(number, seed)| (number.to_string(), seed.to_vec())).collect()
}
