//! The v2 store survives through `.snap` files and the WAL alone.

use crate::common::{Machine, config};
use node::{BootConfig, Event};
use prost::Message;
use v2api::v2store::{Request, Store};
use vfs::Disk;
use vfs::mem::MemDisk;

fn boot(disk: MemDisk, snapshot_count: u64) -> Machine {
    Machine::boot(disk, BootConfig { snapshot_count, ..config() }).unwrap()
}

fn append(machine: &mut Machine, count: usize) {
    for _ in 0..count {
        machine.commit_data(Request { val: "v".into(), ..Request::new("POST", "/1/queue") }.encode_to_vec());
    }
}

fn store(machine: &Machine) -> Store {
    machine.member.applier().v2_store().clone()
}

#[test]
fn each_write_is_applied_once_wherever_snapshot_and_backend_stand() {
    for snapshot_count in [1, 4, 1000] {
        let mut machine = boot(MemDisk::new(), snapshot_count);
        assert_eq!(store(&machine).index(), 3, "the member, its attributes and the cluster version");
        for round in 1..=4 {
            append(&mut machine, 3);
            machine.put("k", "v");
            machine.after_commit_interval();
            append(&mut machine, 2);
            let before = store(&machine);
            machine = boot(if round % 2 == 0 { machine.stop() } else { machine.disk.kill() }, snapshot_count);
            assert_eq!(before.children("/1/queue").len(), 5 * round);
            assert_eq!(store(&machine).children("/1/queue"), before.children("/1/queue"));
            assert_eq!(store(&machine).index(), before.index() + 1, "a start publishes the attributes");
        }
    }
}

#[test]
fn requests_force_no_snapshots_at_cluster_version_3_7() {
    let mut machine = boot(MemDisk::new(), 1000);
    append(&mut machine, 5);
    assert!(!machine.notes().iter().any(|note| matches!(note, Event::SnapshotSaved(_))));
}

#[test]
fn an_older_snapshot_replaces_a_missing_one() {
    let mut machine = boot(MemDisk::new(), 4);
    append(&mut machine, 13);
    let (keys, disk) = (store(&machine).children("/1/queue"), machine.stop());
    let dir = config().data_dir.join("member/snap");
    let newest =
        disk.list(&dir).unwrap().iter().filter_map(|name| wal::snap::SnapshotName::parse(name)).max();
    disk.remove_file(&dir.join(newest.unwrap().to_string())).unwrap();
    assert_eq!(store(&boot(disk, 4)).children("/1/queue"), keys);
}

#[test]
fn alignment_replaces_only_an_unused_store() {
    let mut machine = boot(MemDisk::new(), 1000);
    let mut other = store(&machine);
    other.set("/0/version", "3.7.0").unwrap();
    let align = Request { val: other.to_json().into(), ..Request::new(apply::v2::ALIGN, "") }.encode_to_vec();
    machine.commit_data(align.clone());
    assert_eq!(store(&machine).index(), 4);
    append(&mut machine, 1);
    machine.commit_data(align);
    assert_eq!(store(&boot(machine.stop(), 1000)).children("/1/queue"), ["/1/queue/00000000000000000005"]);
}

#[test]
fn deep_and_binary_keys_survive_a_snapshot() {
    let mut machine = boot(MemDisk::new(), 1);
    let path = [b"/1/\xff", "/d".repeat(500).as_bytes()].concat();
    let put = Request { path: path.clone().into(), val: vec![0xfe].into(), ..Request::new("PUT", "") };
    machine.commit_data(put.encode_to_vec());
    append(&mut machine, 4);
    let disk = machine.stop();
    assert!(node::V2Keys::find(&disk, &config().data_dir, None).unwrap().in_snapshot);
    assert_eq!(store(&boot(disk, 1)).get(&path, false, 0).unwrap().node.value, Some(put.val));
}
