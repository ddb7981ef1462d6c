//! A request without permission during an alarm at cluster version 3.5: the Raft log decides whether it takes effect.

use crate::apply::requests::*;
use crate::common::{Machine, config, put_entry};
use membership::PeerRelease;
use node::{BootConfig, BootError, Input, Repair, RepairStep, Submission};
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::*;
use proto::raftpb::{Entry, EntryType};
use std::path::Path;
use std::sync::Arc;
use stdx::Instant;
use types::{LogIndex, MemberId, RequestId, Version};
use vfs::mem::MemDisk;
use vfs::{Disk, Job, drive};

const OLD: PeerRelease = PeerRelease::Etcd(Version::new(3, 5, 35));
const NEW: PeerRelease = PeerRelease::Etcd(Version::new(3, 5, 36));
const OXETCD: PeerRelease = PeerRelease::Oxetcd(Version::new(0, 3, 0));
const SECOND: u64 = 1_000_000_000;

fn held() -> BootConfig {
    BootConfig { hold: Some(Version::new(3, 5, 0)), max_learners: 3, ..config() }
}

/// With auth on, NOSPACE raised, and the keys `a` and `b`, which `user` may not delete.
fn member(config: BootConfig, peers: &[PeerRelease]) -> Machine {
    let mut machine = Machine::boot(MemDisk::new(), config).unwrap();
    machine.add_peers(peers);
    machine.put("a", "v");
    machine.put("b", "v");
    enable_auth("user").into_iter().for_each(|request| machine.forwarded("", request));
    let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Nospace.into());
    let member_id = machine.member.status().leader.unwrap().0;
    machine.forwarded("root", request!(alarm: AlarmRequest { action, member_id, alarm }));
    machine.after_commit_interval();
    machine
}

fn entry(machine: &Machine, user: &str, request: InternalRaftRequest) -> Entry {
    Entry { data: Some(machine.encode(1, user, request).into()), ..Default::default() }
}

fn delete(machine: &Machine, user: &str, key: &'static str) -> Entry {
    entry(machine, user, request!(delete_range: DeleteRangeRequest { key: key.into(), ..Default::default() }))
}

/// A delete of `a` without permission, and then the entries of `following`.
fn delete_then(machine: &Machine, following: impl IntoIterator<Item = Entry>) -> Vec<Entry> {
    [delete(machine, "user", "a")].into_iter().chain(following).collect()
}

fn marker(machine: &Machine, first: u64, peer: PeerRelease) -> Entry {
    entry(machine, "root", apply::release_marker(LogIndex(first), [peer]))
}

fn add_third_learner() -> Entry {
    let data = Some(add_learner(MemberId(3)).to_conf_change(None).encode_to_vec().into());
    Entry { r#type: EntryType::EntryConfChange.into(), data, ..Default::default() }
}

#[test]
fn it_takes_effect_only_if_every_other_release_applies_it_and_replay_agrees() {
    for (peers, takes_effect) in [
        (&[OLD][..], true),
        (&[OLD, OXETCD], true),
        (&[NEW], false),
        (&[OLD, NEW], false),
        (&[OLD, PeerRelease::Etcd(Version::new(3, 6, 0))], false),
        (&[OXETCD], false),
        (&[], false),
    ] {
        let mut machine = member(held(), peers);
        let index = machine.member.status().last;
        machine.commit(delete_then(&machine, []));
        assert_eq!(machine.get("a").is_none(), takes_effect, "{peers:?}");
        assert!(machine.member.applier().durable_index() <= index, "the next boot replays it");
        let machine = Machine::boot(machine.disk.kill(), held()).unwrap();
        assert_eq!(machine.get("a").is_none(), takes_effect, "{peers:?} on replay");
    }
}

#[test]
fn an_upgraded_peer_changes_later_entries_only() {
    let mut machine = member(held(), &[OLD]);
    machine.commit(delete_then(&machine, []));
    machine.member.set_peer_releases(&[(MemberId(1), NEW)]);
    machine.commit(vec![delete(&machine, "user", "b")]);
    let machine = Machine::boot(machine.disk.kill(), held()).unwrap();
    assert_eq!(["a", "b"].map(|key| machine.get(key).is_some()), [false, true]);
}

#[test]
fn the_first_marker_that_covers_it_decides_whatever_this_member_knows() {
    for (own, logged) in [(OLD, NEW), (NEW, OLD)] {
        let mut machine = member(held(), &[own]);
        let index = machine.member.status().last.0 + 1;
        let markers = [(index + 1, own), (index, logged), (index, own)];
        machine.commit(delete_then(&machine, markers.map(|(first, peer)| marker(&machine, first, peer))));
        assert_eq!(machine.get("a").is_none(), logged == OLD);
        assert_eq!(machine.member.status().last.0, index + 3, "no further marker is proposed");
    }
}

#[test]
fn a_permitted_request_needs_no_marker() {
    let mut machine = member(held(), &[OLD]);
    let last = machine.member.status().last.0;
    machine.commit(vec![delete(&machine, "root", "a")]);
    assert_eq!((machine.get("a"), machine.member.status().last.0), (None, last + 1));
}

#[test]
fn a_peer_of_unknown_release_is_awaited_for_a_second() {
    for (known, late, takes_effect) in
        [(None, None, false), (Some(OLD), None, true), (None, Some(OLD), true), (Some(OLD), Some(NEW), false)]
    {
        let mut machine = member(held(), &[OXETCD, OXETCD]);
        let mut peers = vec![(MemberId(1), known.unwrap_or(OXETCD))];
        machine.member.set_peer_releases(&peers);
        machine.append(delete_then(&machine, []));
        machine.pass(SECOND / 2);
        assert!(machine.member.applier().awaits_marker().is_some());
        peers.extend(late.map(|release| (MemberId(2), release)));
        machine.member.set_peer_releases(&peers);
        machine.pass(if late.is_some() { 0 } else { SECOND / 2 });
        assert_eq!(machine.member.applier().awaits_marker(), None);
        assert_eq!(machine.get("a").is_none(), takes_effect, "{known:?} {late:?}");
    }
}

#[test]
fn a_marker_counts_within_32_mib() {
    let large =
        Entry { data: Some(put_entry(RequestId(1), "k", &"v".repeat(1 << 20))), ..Default::default() };
    for (count, takes_effect) in [(31, true), (32, false)] {
        let mut machine = member(held(), &[NEW]);
        let following = vec![large.clone(); count].into_iter().chain([marker(&machine, 0, OLD)]);
        machine.commit(delete_then(&machine, following));
        assert_eq!(machine.get("a").is_none(), takes_effect, "{count}");
    }
}

#[test]
fn before_a_membership_change_the_present_peers_decide_and_a_snapshot_records_that() {
    for (own, logged) in [(OLD, NEW), (NEW, OLD)] {
        let mut machine = member(held(), &[own]);
        let index = LogIndex(machine.member.status().last.0 + 1);
        machine.commit(delete_then(&machine, [add_third_learner(), marker(&machine, 0, logged)]));
        assert_eq!(machine.get("a").is_none(), own == OLD);
        assert_eq!(machine.member.raft().term_of(LogIndex(index.0 - 1)), None, "peers get a snapshot");
        assert_eq!(Machine::boot(machine.disk.kill(), held()).unwrap().get("a").is_none(), own == OLD);
    }
}

#[test]
fn what_was_applied_before_a_start_with_auth_is_not_replayed_to_peers() {
    for (hold, is_kept) in [(held().hold, false), (None, true)] {
        let config = || BootConfig { hold, ..held() };
        let mut machine = member(config(), &[]);
        machine.commit(vec![delete(&machine, "root", "a")]);
        let before = LogIndex(machine.member.status().last.0 - 1);
        let machine = Machine::boot(machine.stop(), config()).unwrap();
        assert_eq!(machine.member.raft().term_of(before).is_some(), is_kept);
    }
}

#[test]
fn a_member_that_awaits_a_marker_can_stop() {
    let mut machine = member(held(), &[OLD]);
    machine.member.set_peer_releases(&[]);
    machine.append(delete_then(&machine, []));
    machine.member.handle(Input::Stop);
    machine.run();
    let id = machine.member.request_ids().next_id();
    machine.member.handle(Input::Request(id, Submission::Flush));
    machine.run();
    assert!(machine.take_reply(id).is_none(), "only a member that has stopped ignores it");
}

fn rebuild(disk: MemDisk) -> Result<Machine, BootError> {
    disk.remove_file(Path::new("/data/member/snap/db")).unwrap();
    let cause = Machine::boot(disk.clone(), held()).err().unwrap();
    let (disk, mut now) = (disk.kill(), 0);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let repair = Job::new(async move |cx| {
        let mut repair = Repair::open(&cx, shared, held(), &cause).await?;
        while let RepairStep::Send(_) = repair.step(&cx, Input::Wake, Instant::from_nanos(now)).await? {
            now += SECOND;
            assert!(now < 100 * SECOND, "the WAL is not used");
        }
        Ok::<_, BootError>(())
    });
    drive(&disk, repair)?;
    Machine::boot(disk.kill(), held())
}

#[test]
fn a_rebuild_from_the_wal_finds_a_marker_after_the_snapshot() {
    let newest_snapshot = |machine: &Machine| {
        let snapshots = wal::valid_snapshots(&machine.disk, Path::new("/data/member/wal")).unwrap();
        snapshots.last().unwrap().index
    };
    let mut machine = member(BootConfig { snapshot_count: 2, ..held() }, &[OLD]);
    // Every third entry is followed by a snapshot.
    for _ in machine.member.status().last.0..newest_snapshot(&machine) + 2 {
        machine.commit(vec![Entry::default()]);
    }
    machine.commit(delete_then(&machine, []));
    assert_eq!(newest_snapshot(&machine) + 1, machine.member.status().last.0);
    assert_eq!(rebuild(machine.disk.kill()).unwrap().get("a"), None);
}

#[test]
fn a_rebuild_from_the_wal_does_not_guess_what_peers_have_applied() {
    let mut machine = member(BootConfig { snapshot_count: 2, ..held() }, &[OLD]);
    machine.commit(delete_then(&machine, [add_third_learner()]));
    machine.commit(vec![Entry::default(); 3]);
    let error = rebuild(machine.stop()).err().unwrap().to_string();
    assert!(error.contains("depends on the etcd release"), "{error}");
}
