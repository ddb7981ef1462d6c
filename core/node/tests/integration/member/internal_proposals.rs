//! What a member does by itself, in virtual time.

use crate::common::{Machine, config};
use node::{BootConfig, Event, HistoryKept};
use proto::etcdserverpb::InternalRaftRequest;
use proto::membershippb::{ClusterVersionSetRequest, DowngradeInfoSetRequest};
use std::time::Duration;
use types::Version;
use vfs::mem::MemDisk;

const SECOND: u64 = 1_000_000_000;

fn keeping(kept: HistoryKept) -> BootConfig {
    BootConfig { auto_compaction: Some(kept), ..config() }
}

fn compact_revision(machine: &Machine) -> i64 {
    machine.view.as_ref().unwrap().state.store.compact_revision()
}

#[test]
fn history_older_than_the_period_goes_by_itself() {
    let kept = HistoryKept::Period(Duration::from_secs(10));
    let mut machine = Machine::boot(MemDisk::new(), keeping(kept)).unwrap();
    let mut revisions = Vec::new();
    for _ in 0..31 {
        revisions.push(machine.put("k", "v"));
        machine.pass(SECOND);
    }
    // One revision a second from 2 on; a second passes before the first sample of them.
    assert_eq!(compact_revision(&machine), 20);
    let begun: Vec<i64> = machine
        .notes()
        .iter()
        .filter_map(|note| match note {
            Event::AutoCompactionStarted(revision) => Some(*revision),
            Event::AutoCompactionEnded { failure, .. } => {
                assert_eq!(*failure, None);
                None
            }
            _ => None,
        })
        .collect();
    assert_eq!(begun, [1, 10, 20]);
    assert_eq!(machine.notes().len(), 9, "each has its end, and that of its deletes");
}

#[test]
fn revisions_beyond_the_number_to_keep_go_by_themselves() {
    let mut machine = Machine::boot(MemDisk::new(), keeping(HistoryKept::Revisions(100))).unwrap();
    for _ in 0..150 {
        machine.put("k", "v");
    }
    machine.pass(299 * SECOND);
    assert_eq!(compact_revision(&machine), -1);
    machine.pass(SECOND);
    assert_eq!(compact_revision(&machine), 51);
    let count = machine.notes().len();
    machine.pass(300 * SECOND);
    assert_eq!(machine.notes().len(), count, "nothing new, nothing to do");
}

fn set_downgrade(machine: &mut Machine, target: &str) {
    let set = DowngradeInfoSetRequest { enabled: !target.is_empty(), ver: target.into() };
    let request = InternalRaftRequest { downgrade_info_set: Some(set), ..InternalRaftRequest::default() };
    machine.propose(request).result.unwrap();
}

fn versions(machine: &Machine) -> (Option<Version>, Option<Version>) {
    let state = &machine.view.as_ref().unwrap().state;
    (state.cluster.version(), state.storage_version)
}

#[test]
fn a_downgrade_lowers_the_versions_once_and_its_end_raises_them() {
    let level = |minor| (Some(Version::new(3, minor, 0)), Some(Version::new(3, minor, 0)));
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    set_downgrade(&mut machine, "3.6.0");
    machine.pass(3 * SECOND);
    assert_eq!(versions(&machine), level(7), "who changes his mind at once finds nothing changed");
    machine.pass(SECOND);
    assert_eq!(versions(&machine), level(6));
    // Everything that speaks of 3.7 lies behind a snapshot now.
    machine.after_commit_interval();
    let disk = machine.stop();
    let snapshots = wal::valid_snapshots(&disk, "/data/member/wal".as_ref()).unwrap();
    let newest = snapshots.into_iter().max_by_key(|snapshot| snapshot.index).unwrap();
    let replay = wal::read_only(&disk, "/data/member/wal".as_ref(), &newest).unwrap();
    let raises = |entry: &proto::raftpb::Entry| match apply::decode_payload(entry) {
        Ok(apply::Payload::Request(request)) => {
            request.cluster_version_set == Some(ClusterVersionSetRequest { ver: "3.7.0".into() })
        }
        _ => false,
    };
    assert!(!replay.entries.iter().any(raises));
    // A member of this release that starts meanwhile leaves the versions alone.
    let mut machine = Machine::boot(disk, config()).unwrap();
    machine.pass(10 * SECOND);
    assert_eq!(versions(&machine), level(6));
    set_downgrade(&mut machine, "");
    assert_eq!(versions(&machine), level(7));
    // And down once more.
    set_downgrade(&mut machine, "3.6.0");
    machine.pass(SECOND);
    machine.pass(4 * SECOND);
    assert_eq!(versions(&machine), level(6));
}

#[test]
fn a_downgrade_that_has_arrived_ends_by_itself() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    // As a cluster of 3.8 leaves it behind.
    set_downgrade(&mut machine, "3.7.0");
    machine.pass(SECOND);
    assert!(!machine.view.as_ref().unwrap().state.cluster.downgrade_is_enabled());
}
