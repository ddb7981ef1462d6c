//! Repairs and snapshot transfers that cannot succeed yet.

use crate::common::{Machine, config};
use crate::recovery::files::{SNAP, corrupt, count, has_temporary, open_repair, put, step, write};
use membership::{Change, Member};
use node::{BootConfig, Input, RepairEvent, RepairStep};
use proto::raftpb::{Message, MessageType};
use std::path::Path;
use types::MemberId;
use vfs::mem::MemDisk;
use vfs::{Disk, ErrorKind};

const TICK_NS: u64 = 100_000_000;
const PEER: MemberId = MemberId(7);

fn flags() -> BootConfig {
    BootConfig { snapshot_count: 20, catch_up_entries: 5, ..config() }
}

fn rotten() -> MemDisk {
    let mut machine = Machine::boot(MemDisk::new(), flags()).unwrap();
    put(&mut machine, 0..50);
    let disk = machine.stop();
    corrupt(&disk, 20, |bytes, at| bytes[at] ^= 1);
    disk
}

#[test]
fn a_rebuild_on_a_full_disk_leaves_no_file_backs_off_and_succeeds_once_there_is_room() {
    let disk = rotten();
    let mut repair = open_repair(&disk, flags()).unwrap();
    disk.set_capacity(Some(disk.files().iter().map(|(_, len)| len).sum::<u64>() + 20_000));
    let mut events = Vec::new();
    for tick in 0..1500 {
        let stepped;
        (stepped, repair) = step(&disk, repair, tick * TICK_NS);
        assert!(matches!(stepped, Ok(RepairStep::Send(_))) && !has_temporary(&disk), "{stepped:?}");
        events.extend(std::iter::from_fn(|| repair.poll_event()));
    }
    assert!(matches!(events[0], RepairEvent::LacksRoom { needed, free, .. } if free < needed));
    assert_eq!(events.iter().filter(|event| matches!(event, RepairEvent::RebuildFailed(_))).count(), 3);
    disk.set_capacity(None);
    assert!(matches!(step(&disk, repair, 1500 * TICK_NS).0, Ok(RepairStep::Repaired { from: None })));
    assert_eq!(count(&Machine::boot(disk.kill(), flags()).unwrap()), 50);
}

#[test]
fn no_failure_of_a_rebuild_leaves_a_file() {
    let rotten = rotten();
    for ops in 1.. {
        let disk = rotten.kill();
        let repair = open_repair(&disk, flags()).unwrap();
        let at = disk.op_count() + ops;
        disk.fail_at(at, ErrorKind::Other);
        drop(step(&disk, repair, 0));
        if disk.op_count() <= at {
            break;
        }
        assert!(!has_temporary(&disk), "{ops}");
    }
}

#[test]
fn a_repair_frees_the_room_of_a_snapshot_that_was_never_installed() {
    let (disk, received) = (rotten(), Path::new(SNAP).join("0000000000000099.snap.db"));
    write(&disk, &received, b"a whole database");
    open_repair(&disk, flags()).unwrap();
    assert_eq!(disk.exists(&received), Ok(false));
}

/// The ticks at which a leader sends a snapshot to a peer that sends `ask` at every tick, and fails every transfer.
fn transfers(ask: impl Fn(&Machine) -> Vec<Message>) -> Vec<u64> {
    let mut machine = Machine::boot(MemDisk::new(), flags()).unwrap();
    put(&mut machine, 0..30);
    let peer_urls = vec!["http://m7:2380".to_owned()];
    machine
        .change(Change::Add(Member { id: PEER, peer_urls, is_learner: true, ..Member::default() }))
        .unwrap();
    let is_sent = |_: &u64| {
        ask(&machine)
            .into_iter()
            .for_each(|message| machine.member.handle(Input::Message(Box::new(message))));
        machine.pass(TICK_NS);
        let is_sent = machine.snapshots_for.pop().is_some();
        if is_sent {
            machine.member.handle(Input::SnapshotSent { to: PEER, is_delivered: false });
        }
        is_sent
    };
    (0..600).filter(is_sent).collect()
}

#[test]
fn a_failed_transfer_is_repeated_after_a_growing_pause() {
    let message = |machine: &Machine, kind: MessageType| {
        let status = machine.member.status();
        Message {
            r#type: kind as i32,
            to: status.leader.unwrap().0,
            from: PEER.0,
            term: status.term.0,
            ..Message::default()
        }
    };
    let of_follower = transfers(|machine| {
        let index = machine.member.status().last.0 - 1;
        let rejection = Message { index, reject: true, ..message(machine, MessageType::MsgAppResp) };
        vec![message(machine, MessageType::MsgHeartbeatResp), rejection]
    });
    let of_repair = transfers(|machine| {
        let context = Some("oxetcd-repair".into());
        vec![Message { context, term: 0, ..message(machine, MessageType::MsgSnapStatus) }]
    });
    for ticks in [of_follower, of_repair] {
        let pauses: Vec<_> = ticks.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(
            pauses[0] < 10 && (100..110).contains(pauses.last().unwrap()) && pauses.len() < 12,
            "{pauses:?}"
        );
    }
}
