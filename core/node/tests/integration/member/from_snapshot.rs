//! Data directories made from snapshots: whole or not at all.

use crate::common::{Machine, config};
use aws_lc_rs::digest::{SHA256, digest};
use node::{BootConfig, RestoreConfig, RestoreError, Restored, restore_snapshot};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stdx::prng::Prng;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, ErrorKind, Job, OpenMode, drive};

const SNAPSHOT: &str = "/backup.db";

/// What a client saves of a member with the keys `a` and `b` at revision 5, compacted at 3.
fn snapshot() -> Vec<u8> {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    machine.put("a", "1");
    machine.put("a", "2");
    machine.compact(3);
    machine.put("b", "3");
    machine.put("b", "4");
    let disk = machine.stop();
    let image = bolt::Root::open_read_only(&disk, Path::new("/data/member/snap/db")).unwrap().image();
    let mut bytes = vec![0; image.size_bytes() as usize];
    let read = image.read_at(0, &mut bytes).unwrap();
    assert_eq!(read, bytes.len());
    let digest = digest(&SHA256, &bytes);
    bytes.extend(digest.as_ref());
    bytes
}

fn disk_with(snapshot: &[u8]) -> MemDisk {
    let disk = MemDisk::new();
    disk.open(Path::new(SNAPSHOT), OpenMode::Truncate { mode: 0o600 })
        .unwrap()
        .write_at(0, snapshot)
        .unwrap();
    disk.settle();
    disk
}

fn restore_config() -> RestoreConfig {
    RestoreConfig {
        snapshot: SNAPSHOT.into(),
        data_dir: "/new/data".into(),
        wal_dir: None,
        name: "m1".into(),
        initial_cluster: vec![("m1".into(), vec!["http://localhost:1".into()])],
        token: "restored".into(),
        checks_digest: true,
        revisions_added: 0,
        segment_size_bytes: 1 << 20,
    }
}

fn restore(disk: &MemDisk, config: RestoreConfig) -> Result<Restored, RestoreError> {
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    drive(disk, Job::new(move |cx| async move { restore_snapshot(&cx, shared, config, |_| {}).await }))
}

/// Flags of the first start; those about the cluster count for nothing then.
fn boot_config() -> BootConfig {
    BootConfig { data_dir: "/new/data".into(), ..config() }
}

#[track_caller]
fn check_data(machine: &Machine) {
    assert_eq!((machine.get("a"), machine.get("b")), (Some("2".into()), Some("4".into())));
}

#[test]
fn the_new_member_has_the_data_and_its_own_cluster() {
    for wal_dir in [None, Some(PathBuf::from("/fast/new/wal"))] {
        let disk = disk_with(&snapshot());
        let config = RestoreConfig { wal_dir: wal_dir.clone(), ..restore_config() };
        let restored = restore(&disk, config).unwrap();
        // It is durable.
        let disk = disk.crash(Damage::LoseAll, &mut Prng::new(1));
        let mut machine = Machine::boot(disk, BootConfig { wal_dir, ..boot_config() }).unwrap();
        check_data(&machine);
        let view = machine.view.as_ref().unwrap();
        let members: Vec<_> = view.state.cluster.members().map(|member| member.id).collect();
        assert_eq!(members, [restored.member]);
        assert_eq!(restored.member, membership::member_id(&["http://localhost:1".into()], "restored", None));
        assert_eq!(machine.put("a", "3"), restored.revision + 1);
    }
}

#[test]
fn added_revisions_are_compacted_away() {
    let disk = disk_with(&snapshot());
    let restored = restore(&disk, RestoreConfig { revisions_added: 1000, ..restore_config() }).unwrap();
    assert_eq!(restored.revision, 1005);
    let mut machine = Machine::boot(disk.kill(), boot_config()).unwrap();
    check_data(&machine);
    assert_eq!(machine.put("a", "3"), 1006);
    machine.after_commit_interval();
    let mut machine = Machine::boot(machine.stop(), boot_config()).unwrap();
    assert_eq!(machine.put("a", "4"), 1007);

    let too_many = RestoreConfig { revisions_added: u64::MAX, data_dir: "/other".into(), ..restore_config() };
    assert!(matches!(restore(&disk, too_many), Err(RestoreError::RevisionTooHigh { latest: 5, .. })));
}

#[test]
fn a_failure_leaves_the_disk_as_it_was() {
    let snapshot = snapshot();
    let disk = disk_with(&snapshot);
    let before = disk.digest();
    let start = disk.op_count();
    restore(&disk, restore_config()).unwrap();
    let operations = disk.op_count() - start;
    for operation in 1..=operations {
        let disk = disk_with(&snapshot);
        disk.fail_at(disk.op_count() + operation, ErrorKind::NoSpace);
        match restore(&disk, restore_config()) {
            Err(error) => assert_eq!(disk.digest(), before, "operation {operation}: {error}"),
            Ok(_) => check_data(&Machine::boot(disk.kill(), boot_config()).unwrap()),
        }
    }
}

#[test]
fn what_is_there_is_not_touched() {
    let disk = disk_with(&snapshot());
    let file = disk.open(Path::new("/file"), OpenMode::Create { mode: 0o600 }).unwrap();
    drop(file);
    disk.create_dir_all(Path::new("/full/member"), 0o700).unwrap();
    disk.create_dir_all(Path::new("/new/data"), 0o700).unwrap();
    let before = disk.digest();
    for data_dir in ["/full", "/file"] {
        let config = RestoreConfig { data_dir: data_dir.into(), ..restore_config() };
        assert!(matches!(restore(&disk, config), Err(RestoreError::DataDirInUse(_))), "{data_dir}");
    }
    let config = RestoreConfig { wal_dir: Some("/full".into()), ..restore_config() };
    assert!(matches!(restore(&disk, config), Err(RestoreError::WalDirExists(_))));
    assert_eq!(disk.digest(), before);
    // An empty one may be used.
    restore(&disk, restore_config()).unwrap();
    check_data(&Machine::boot(disk.kill(), boot_config()).unwrap());
}

#[test]
fn fresh_volumes_are_restored_into() {
    let disk = disk_with(&snapshot());
    let kept = ["/new/data/lost+found", "/wal/lost+found"].map(Path::new);
    kept.iter().for_each(|dir| disk.create_dir_all(dir, 0o700).unwrap());
    restore(&disk, RestoreConfig { wal_dir: Some("/wal".into()), ..restore_config() }).unwrap();
    assert!(kept.iter().all(|dir| disk.exists(dir).unwrap()));
    let mut config = boot_config();
    config.wal_dir = Some("/wal".into());
    check_data(&Machine::boot(disk.kill(), config).unwrap());
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let good = snapshot();
    let check = |bytes: &[u8], checks_digest: bool| {
        let disk = disk_with(bytes);
        let before = disk.digest();
        let result = restore(&disk, RestoreConfig { checks_digest, ..restore_config() });
        assert!(result.is_ok() || disk.digest() == before);
        result
    };
    let mut flipped = good.clone();
    flipped[good.len() / 2] ^= 1;
    assert!(matches!(check(&flipped, true), Err(RestoreError::WrongDigest { .. })));
    let database = &good[..good.len() - 32];
    assert!(matches!(check(database, true), Err(RestoreError::NoDigest)));
    assert!(check(database, false).is_ok());
    for len in [0, 1, 31, 32, 100, 512, 4096, 8192, database.len() / 2, database.len() - 4096] {
        let cut = &good[..len];
        assert!(check(cut, true).is_err(), "cut to {len} bytes");
        assert!(matches!(check(cut, false), Err(RestoreError::Unusable { .. })), "cut to {len} bytes");
    }
    let mut garbage = vec![7; 8192];
    garbage.extend_from_slice(digest(&SHA256, &[7; 8192]).as_ref());
    assert!(matches!(check(&garbage, true), Err(RestoreError::Unusable { .. })));
}

#[test]
fn a_member_that_replaces_the_directory_during_a_restore_is_not_removed() {
    let disk = disk_with(&snapshot());
    let others = ["/new/other-member", "/new/data/member/snap/db"].map(Path::new);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(move |cx| async move {
        let create = |path| {
            let _ = shared.remove_file(path);
            drop(shared.open(path, OpenMode::Create { mode: 0o600 }).unwrap());
        };
        restore_snapshot(&cx, shared.clone(), restore_config(), |_| others.into_iter().for_each(create)).await
    });
    assert!(matches!(drive(&disk, job), Err(RestoreError::DataDirInUse(_))));
    assert_eq!(others.map(|path| disk.open(path, OpenMode::Read).unwrap().len().unwrap()), [0, 0]);
}
