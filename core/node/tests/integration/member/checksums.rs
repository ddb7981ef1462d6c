//! A member's page checksums: at boot, in hashes and apply, and across defragmentation, snapshots and restores.

use crate::common::{Machine, config};
use node::start::Directory;
use node::{BootConfig, BootError, verify_database, verify_received};
use std::path::Path;
use std::sync::Arc;
use stdx::prng::Prng;
use types::{LogIndex, Revision};
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, Job, OpenMode, drive};

const DB: &str = "/data/member/snap/db";
const SUMS: &str = "/data/member/db.checksums";

fn stopped() -> MemDisk {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    machine.put("key", &"v".repeat(10_000));
    machine.stop()
}

/// Writes `byte` where `pattern` first occurs.
fn overwrite(disk: &MemDisk, path: &str, pattern: &[u8], byte: u8) {
    let (file, mut bytes) = (disk.open(Path::new(path), OpenMode::ReadWrite).unwrap(), vec![0; 1 << 17]);
    file.read_at(0, &mut bytes).unwrap();
    let at = bytes.windows(pattern.len()).position(|window| window == pattern).unwrap();
    file.write_at(at as u64, &[byte]).unwrap();
}

fn rot(disk: &MemDisk, path: &str) {
    overwrite(disk, path, b"vvvvvvvv", b'w');
}

#[track_caller]
fn assert_corrupt(disk: &MemDisk) {
    let booted = Machine::boot(disk.clone(), config());
    assert!(matches!(booted, Err(BootError::Backend(bolt::Error::Corrupt { .. }))));
}

fn store(machine: &Machine) -> mvcc::View {
    machine.view.as_ref().unwrap().state.store.clone()
}

#[test]
fn a_rejected_directory_stays_unchanged() {
    let disk = stopped();
    rot(&disk, DB);
    let before = disk.digest();
    assert_corrupt(&disk);
    assert!(verify_database(&disk, Path::new(DB), &mut |_, _| {}).is_err());
    assert_eq!(disk.digest(), before);

    disk.open(Path::new(SUMS), OpenMode::Truncate { mode: 0o600 }).unwrap().write_at(0, b"accept").unwrap();
    let before = disk.digest();
    let held = BootConfig { hold: Some("3.5.0".parse().unwrap()), ..config() };
    assert!(matches!(Machine::boot(disk.clone(), held), Err(BootError::Refused { .. })));
    assert_eq!(disk.digest(), before);

    let mut machine = Machine::boot(disk, config()).unwrap();
    let mut events = std::iter::from_fn(|| machine.member.poll_event());
    assert!(events.any(|event| matches!(event, node::Event::ChecksumsRebuilt { .. })));
}

#[test]
fn hashes_and_the_reads_of_apply_mark_the_file() {
    for finder in 0..4 {
        let machine = Machine::boot(stopped(), config()).unwrap();
        let view = store(&machine);
        let root = view.data().file().root.clone();
        if finder < 3 {
            rot(&machine.disk, DB);
        }
        let mut hash = mvcc::HashRead::new(view.clone(), 0).unwrap();
        assert!(match finder {
            0 => mvcc::FileHashRead::new(root.clone()).step(1000).is_err(),
            1 => (0..3).any(|_| hash.step(1000).is_err()),
            2 => view.pair(&view.find(b"key").unwrap()).is_err(),
            _ => view.data().with_value(Revision::new(2, 1), |_| ()).is_err(),
        });
        assert!(root.corruption().is_some());
    }
}

#[test]
fn pages_are_covered_at_every_point_of_a_defragmentation() {
    let disk = stopped();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    disk.record_images();
    let job = Job::new(|cx| async move {
        let (options, loader) = (bolt::Options::default(), &mut bolt::Sequential(&mut |_, _, _| {}));
        let mut db =
            bolt::Db::open(&cx, &shared, Path::new(DB), options.with_checksums(Path::new(SUMS)), loader)
                .await?;
        backend::defragment(&cx, &shared, &mut db, backend::Defragmentation::default(), || {}).await
    });
    drive(&disk, job).unwrap();
    for image in disk.take_images() {
        for damage in Damage::ALL {
            let disk = image.disk.crash(damage, &mut Prng::new(image.op));
            verify_database(&disk, Path::new(DB), &mut |_, _| {}).unwrap();
            rot(&disk, DB);
            assert_corrupt(&disk);
        }
    }
}

#[test]
fn a_received_snapshot_is_verified_and_covered_from_then_on() {
    let path = Path::new("/received");
    let receive = |root: &bolt::Root| {
        let (disk, bytes) = (MemDisk::new(), root.image().pieces(1 << 20).next().unwrap().unwrap());
        disk.open(path, OpenMode::Create { mode: 0o600 }).unwrap().write_at(0, &bytes).unwrap();
        let found = verify_database(&disk, path, &mut |_, _| {}).unwrap();
        (disk, found.consistent_index, found.has_checksums)
    };
    let (disk, index, has_checksums) =
        receive(&store(&Machine::boot(stopped(), config()).unwrap()).data().file().root);
    assert!(has_checksums);
    rot(&disk, "/received");
    let verify = |disk: &MemDisk, index| {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        verify_received(&shared, path, index, None)
    };
    assert!(verify(&disk, index).unwrap_err().to_string().contains("checksum mismatch"));

    // Without a meta digest, as from Go etcd.
    let (disk, index, has_checksums) =
        receive(&bolt::Root::open_read_only(&stopped(), Path::new(DB)).unwrap());
    assert!(!has_checksums);
    assert!(verify(&disk, LogIndex(index.0 + 1)).is_err());
    let malformed = disk.kill();
    overwrite(&malformed, "/received", b"\x0a\x03key", 0x0f);
    assert!(verify(&malformed, index).unwrap_err().to_string().contains("malformed record"));
    verify(&disk, index).unwrap();
    rot(&disk, "/received");
    assert!(verify_database(&disk, path, &mut |_, _| {}).is_err());
}

#[test]
fn a_snapshot_takes_the_position_of_a_database_that_is_ahead() {
    let (disk, path) = (stopped(), Path::new(DB));
    let index = verify_database(&disk, path, &mut |_, _| {}).unwrap().consistent_index.0;
    let own = Machine::boot(stopped(), config()).unwrap().view.as_ref().unwrap().state.cluster.conf_state();
    let advanced = |index, conf_state| {
        let mut metadata = proto::raftpb::SnapshotMetadata { index, term: 1, conf_state };
        node::advance_to_received(&disk, path, &mut metadata);
        (metadata.index, metadata.term)
    };
    assert_eq!(advanced(index - 1, own.clone()), (index, 2));
    assert_eq!(advanced(index + 1, own), (index + 1, 1));
    assert_eq!(advanced(index - 1, Default::default()), (index - 1, 1), "the members have changed");
}

#[test]
fn a_backup_does_not_copy_a_corrupt_page() {
    let disk = stopped();
    let back_up = |disk: MemDisk| {
        let mut config = node::BackupConfig::default();
        (config.data_dir, config.backup_dir, config.with_v3) = ("/data".into(), "/backup".into(), true);
        drive(&disk.clone(), Job::new(|cx| async move { node::backup(&cx, Arc::new(disk), config).await }))
    };
    back_up(disk.kill()).unwrap();
    rot(&disk, DB);
    assert!(back_up(disk).unwrap_err().to_string().contains("checksum mismatch"));
}

#[test]
fn a_malformed_user_is_rejected_before_it_is_checksummed() {
    let disk = stopped();
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let job = Job::new(async move |cx| {
        let mut db = bolt::Db::open(
            &cx,
            &shared,
            Path::new(DB),
            Default::default(),
            &mut bolt::Sequential(&mut |_, _, _| {}),
        )
        .await
        .unwrap();
        let mut batch = bolt::Batch::new();
        batch.put(b"authUsers", "user".into(), vec![0xff].into());
        db.commit(&cx, batch).await.unwrap();
    });
    drive(&disk, job);
    let before = disk.digest();
    assert!(
        Machine::boot(disk.clone(), config())
            .is_err_and(|error| Directory::after(&error) == Directory::BackendLost)
    );
    assert_eq!(disk.digest(), before);
}
