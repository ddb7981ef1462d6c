//! A sole member with a corrupt database, which its WAL mostly cannot rebuild.

use crate::common::{Machine, config};
use crate::recovery::files::{
    DB, SNAP, WAL, boot, clone, copy, corrupt, count, has_temporary, image, open_repair, put, restore, step,
    value, write,
};
use node::salvage::{FromWal, MemberSettings, Salvage};
use node::start::Directory;
use node::{BootError, Links, RepairEvent, RepairStep, Runtime, offline_check};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stdx::prng::Prng;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, ErrorKind, Job, drive};

const SUMS: &str = "/data/member/db.checksums";
const KEEP_DATABASE: &str = "`etcdutl salvage --data-dir /data`";
const KEEP_WAL: &str = "`etcdutl salvage --data-dir /data --from-wal --accept-data-loss`";

fn stopped(change: fn(&mut [u8], usize)) -> MemDisk {
    let disk = MemDisk::new();
    restore(&disk, &image(5), None);
    let mut machine = Machine::boot(disk, config()).unwrap();
    put(&mut machine, 5..30);
    let disk = machine.stop();
    // The crash test copies the file at every step, and most of it is preallocated.
    let used = bolt::Root::open_read_only(&disk, Path::new(DB)).unwrap().size_bytes() as usize;
    write(&disk, Path::new(DB), &disk.content(Path::new(DB)).unwrap()[..used]);
    corrupt(&disk, 20, change);
    disk
}

/// The databases that were set aside, oldest first.
fn kept_databases(disk: &MemDisk) -> Vec<Vec<u8>> {
    let is_kept = |path: &PathBuf| path.ends_with("db") && path.to_string_lossy().contains("replaced-");
    disk.files()
        .into_iter()
        .map(|(path, _)| path)
        .filter(is_kept)
        .map(|it| disk.content(&it).unwrap())
        .collect()
}

fn in_padding(bytes: &mut [u8], at: usize) {
    assert_eq!(bytes[(at | 4095) - 3..=at | 4095], [0; 4]);
    bytes[(at | 4095) - 3..=at | 4095].fill(7);
}

fn one_bit(bytes: &mut [u8], at: usize) {
    bytes[at] ^= 1;
}

fn many_bits(bytes: &mut [u8], at: usize) {
    bytes[at..at + 5].copy_from_slice(b"wrong");
}

fn examine(disk: &MemDisk) -> Result<Option<Salvage>, BootError> {
    Salvage::examine(disk, Path::new("/data"), &mut |_, _, _| {})
}

fn salvage(disk: &MemDisk) -> Result<Option<PathBuf>, BootError> {
    let Some(salvage) = examine(disk)? else { return Ok(None) };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    drive(disk, Job::new(async move |cx| salvage.run(&cx, &shared, |_, _, _| {}).await)).map(Some)
}

#[test]
fn changed_padding_is_repaired_without_an_operator_or_disk_space() {
    for has_checksum_file in [true, false] {
        let disk = stopped(in_padding);
        if !has_checksum_file {
            disk.remove_file(Path::new(SUMS)).unwrap();
        }
        let repair = open_repair(&disk, config()).unwrap();
        disk.set_capacity(Some(disk.files().iter().map(|(_, len)| len).sum()));
        let (result, mut repair) = step(&disk, repair, 0);
        assert!(matches!(result, Ok(RepairStep::Repaired { from: None })));
        assert!(
            matches!(repair.poll_event(), Some(RepairEvent::PagesRewritten { pages }) if pages.len() == 1)
        );
        let disk = clone(&disk.crash(Damage::LoseAll, &mut Prng::new(1)));
        assert_eq!(count(&Machine::boot(disk, config()).unwrap()), 30);
    }
}

#[test]
fn changed_data_is_left_to_the_operator_who_is_told_the_command_and_the_key() {
    for change in [one_bit, many_bits] {
        let disk = stopped(change);
        let before = disk.digest();
        let error = open_repair(&disk, config()).err().unwrap().to_string();
        assert!(error.contains("etcdutl salvage --data-dir /data"), "{error}");
        let checks = offline_check::data_dir(&disk, Path::new("/data"), None, &mut |_, _, _| {});
        assert!(checks[0].remedy.as_ref().unwrap().contains("etcdutl salvage"));
        let salvage = examine(&disk).unwrap().unwrap();
        assert!(salvage.diagnosis.is_complete && !salvage.diagnosis.is_harmless());
        assert!(salvage.records.iter().any(|record| record.key == "k20" && record.revision == Some(22)));
        assert!(salvage.records.len() < 15);
        assert_eq!(disk.digest(), before);
    }
}

#[test]
fn a_salvage_survives_a_crash_or_a_failure_at_every_step_and_keeps_the_original() {
    for (change, expected) in
        [(one_bit as fn(&mut [u8], usize), value(20)), (many_bits, value(20).replacen("<020>", "wrong", 1))]
    {
        let stopped = stopped(change);
        let original = stopped.content(Path::new(DB)).unwrap();
        for ops in 1.. {
            // All of `stopped` is durable. These copies share its pages.
            let (crashing, failing) = (stopped.kill(), stopped.kill());
            crashing.crash_after(crashing.op_count() + ops);
            let is_complete = salvage(&crashing).is_ok();
            failing.fail_at(failing.op_count() + ops, ErrorKind::NoSpace);
            drop(salvage(&failing));
            let failing = failing.kill();
            assert!(!has_temporary(&failing), "{ops}");
            for disk in [crashing.kill(), crashing.crash(Damage::LoseAll, &mut Prng::new(ops)), failing] {
                salvage(&disk).unwrap();
                assert!(kept_databases(&disk)[0] == original, "{ops}");
                let machine = Machine::boot(disk, config()).unwrap();
                assert_eq!(
                    (machine.get("k20"), machine.get("k29")),
                    (Some(expected.clone()), Some(value(29))),
                    "{ops}"
                );
            }
            if is_complete {
                assert!(examine(&crashing.crash(Damage::LoseAll, &mut Prng::new(ops))).unwrap().is_none());
                break;
            }
        }
    }
}

#[test]
fn a_malformed_page_is_not_salvaged() {
    let disk = stopped(|bytes, at| bytes[at & !4095..][..64].fill(0xff));
    let before = disk.digest();
    assert!(salvage(&disk).unwrap_err().to_string().contains("nothing was changed"));
    assert_eq!(disk.digest(), before);
}

#[test]
fn accept_in_the_checksum_file_still_works() {
    let disk = stopped(many_bits);
    write(&disk, Path::new(SUMS), b"accept\n");
    boot(&disk, config()).unwrap();
}

/// Without the checksum file, which a power loss may leave outdated, only the WAL's snapshot shows that a commit is missing.
#[test]
fn a_corrupt_meta_page_is_not_taken_for_an_older_copy() {
    let mut machine =
        Machine::boot(MemDisk::new(), node::BootConfig { snapshot_count: 0, ..config() }).unwrap();
    put(&mut machine, 0..3);
    let disk = machine.disk.kill();
    disk.remove_file(Path::new(SUMS)).unwrap();
    let mut bytes = disk.content(Path::new(DB)).unwrap();
    let newest_txid = [64, 4096 + 64].into_iter().max_by_key(|at| bytes[*at]).unwrap();
    one_bit(&mut bytes, newest_txid);
    write(&disk, Path::new(DB), &bytes);
    let error = boot(&disk, config()).err().unwrap();
    assert!(Directory::after(&error) == Directory::BackendLost, "{error}");
    let (result, _) = step(&disk, open_repair(&disk, config()).unwrap(), 0);
    assert!(matches!(result, Ok(RepairStep::Repaired { from: None })));
    assert_eq!(count(&Machine::boot(disk, config()).unwrap()), 3);
}

/// A WAL from the time of one key, and a database with `keys` keys.
fn with_short_wal(keys: usize) -> MemDisk {
    let (mut machine, disk) = (Machine::boot(MemDisk::new(), config()).unwrap(), MemDisk::new());
    put(&mut machine, 0..1);
    copy(&machine.disk, WAL, &disk);
    put(&mut machine, 1..keys);
    let stopped = machine.stop();
    [SNAP, SUMS].into_iter().for_each(|path| copy(&stopped, path, &disk));
    disk
}

fn start(disk: &MemDisk) -> Result<Runtime, BootError> {
    let shared = Arc::new(disk.clone());
    drive(disk, Job::new(async move |cx| Runtime::start(&cx, shared, config(), Links::default()).await))
}

/// The start and the offline check both suggest a salvage of the database exactly if that works.
fn assert_advises_on_a_short_wal(disk: &MemDisk, error: &BootError) {
    let can_salvage = matches!(salvage(&disk.kill()), Ok(Some(_)));
    assert_eq!(error.to_string().contains(KEEP_DATABASE), can_salvage, "{error}");
    assert!(error.to_string().contains(KEEP_WAL), "{error}");
    let checks = offline_check::data_dir(disk, Path::new("/data"), None, &mut |_, _, _| {});
    assert!(checks.iter().any(|check| check.detail.contains(" ends at index")), "{checks:?}");
    let suggests = |step| checks.iter().flat_map(|check| &check.remedy).any(|it| it.contains(step));
    assert_eq!(
        (suggests(KEEP_DATABASE), suggests(KEEP_WAL), suggests("start the member")),
        (can_salvage, true, false),
        "{checks:?}"
    );
}

#[test]
fn a_short_wal_does_not_replace_a_corrupt_database() {
    let no_meta = |bytes: &mut [u8], _| bytes[..8192].fill(0xa5);
    // With two keys, they share a page with the consistent index.
    for (keys, change) in
        [2, 30].into_iter().flat_map(|keys| [one_bit, many_bits, no_meta].map(|it| (keys, it)))
    {
        let disk = with_short_wal(keys);
        corrupt(&disk, 1, change);
        let before = disk.digest();
        let Err(error) = start(&disk) else { panic!("{keys} keys: it starts") };
        assert_eq!((Directory::after(&error), disk.digest()), (Directory::WalLost, before));
        assert_advises_on_a_short_wal(&disk, &error);
    }
    let disk = with_short_wal(30);
    corrupt(&disk, 1, one_bit);
    salvage(&disk).unwrap();
    assert_eq!(count(&Machine::boot(disk, forced()).unwrap()), 30);
}

fn forced() -> node::BootConfig {
    node::BootConfig { forces_new_cluster: true, ..config() }
}

/// `etcdutl salvage --from-wal --accept-data-loss`.
fn salvage_from_wal(disk: &MemDisk) -> Result<(), BootError> {
    let Some(salvage) = FromWal::examine(disk, Path::new("/data"), None, &mut |_, _, _| {})? else {
        return Ok(());
    };
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let settings = MemberSettings { max_learners: 1, min_lease_ttl: 2 };
    drive(disk, Job::new(async move |cx| salvage.run(&cx, &shared, settings).await)).map(drop)
}

fn repair(disk: &MemDisk) -> MemDisk {
    drop(start(disk).unwrap());
    let (result, _) = step(disk, open_repair(disk, config()).unwrap(), 0);
    assert!(matches!(result, Ok(RepairStep::Repaired { from: None })));
    disk.kill()
}

fn newest_segment(disk: &MemDisk) -> PathBuf {
    Path::new(WAL).join(wal::segments(disk, Path::new(WAL)).unwrap().pop().unwrap().to_string())
}

#[test]
fn a_deleted_database_is_rebuilt_unless_the_wal_is_visibly_incomplete() {
    for segment_size_bytes in [1 << 20, 1 << 13] {
        let mut machine =
            Machine::boot(MemDisk::new(), node::BootConfig { segment_size_bytes, ..config() }).unwrap();
        put(&mut machine, 0..1);
        let lagging = machine.disk.content(Path::new(SUMS)).unwrap();
        put(&mut machine, 1..30);
        let disk = machine.disk.kill();
        disk.remove_file(Path::new(DB)).unwrap();
        write(&disk, Path::new(SUMS), &lagging);
        let (short, path) = (disk.kill(), newest_segment(&disk));
        if wal::segments(&disk, Path::new(WAL)).unwrap().len() > 1 {
            short.remove_file(&path).unwrap();
        } else {
            write(&short, &path, &disk.content(&path).unwrap()[..8192]);
        }
        assert_advises_on_a_short_wal(&short, &start(&short).err().expect("it is rejected"));
        assert_eq!(count(&Machine::boot(repair(&disk), config()).unwrap()), 30);
    }
}

#[test]
fn a_salvage_from_the_wal_survives_a_crash_at_every_step_and_keeps_the_database() {
    let flags = node::BootConfig { snapshot_count: 3, ..config() };
    let mut machine = Machine::boot(MemDisk::new(), flags).unwrap();
    put(&mut machine, 0..6);
    let stopped = machine.stop();
    write(&stopped, Path::new(DB), &[0xa5; 16384]);
    for ops in 1.. {
        let crashing = stopped.kill();
        crashing.crash_after(crashing.op_count() + ops);
        let is_complete = salvage_from_wal(&crashing).is_ok();
        for disk in [crashing.kill(), crashing.crash(Damage::LoseAll, &mut Prng::new(ops))] {
            salvage_from_wal(&disk).unwrap();
            assert!(kept_databases(&disk) == [[0xa5; 16384]], "{ops}");
            assert_eq!(count(&Machine::boot(disk, config()).unwrap()), 6, "{ops}");
        }
        if is_complete {
            break;
        }
    }
}

#[test]
fn a_member_with_peers_does_not_vote_after_a_salvage_from_its_wal() {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    put(&mut machine, 0..3);
    let peer = membership::Member {
        id: types::MemberId(7),
        peer_urls: vec!["http://m7:2380".into()],
        ..Default::default()
    };
    machine.change(membership::Change::Add(peer)).unwrap();
    let disk = machine.disk.kill();
    [DB, SUMS].into_iter().for_each(|path| disk.remove_file(Path::new(path)).unwrap());
    assert_eq!(Directory::after(&start(&disk).err().unwrap()), Directory::WalLost);
    salvage_from_wal(&disk).unwrap();
    assert_eq!(Directory::after(&start(&disk).err().unwrap()), Directory::Fenced);
    assert_eq!(count(&Machine::boot(disk, forced()).unwrap()), 3);
}

#[test]
fn each_repair_keeps_the_database_that_it_replaces() {
    let (mut disk, mut replaced) = (MemDisk::new(), Vec::new());
    for keys in [0..20, 20..30] {
        let mut machine = Machine::boot(disk, config()).unwrap();
        put(&mut machine, keys);
        disk = machine.stop();
        corrupt(&disk, 10, many_bits);
        replaced.push(disk.content(Path::new(DB)).unwrap());
        disk = repair(&disk);
    }
    assert!(kept_databases(&disk) == replaced);
}

#[test]
fn a_database_that_was_copied_in_is_not_rebuilt_from_a_wal_that_lacks_its_data() {
    // The same IDs, index and revision.
    let [disk, source] = [30..60, 0..30].map(|keys| {
        let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
        put(&mut machine, keys);
        machine.stop()
    });
    [DB, SUMS].into_iter().for_each(|path| copy(&source, path, &disk));
    let machine = Machine::boot(disk, config()).unwrap();
    assert_eq!(count(&machine), 30);
    let disk = machine.stop();
    corrupt(&disk, 20, many_bits);
    let error = start(&disk).err().expect("it is rejected").to_string();
    assert!(error.contains("not in the WAL") && error.contains(KEEP_DATABASE), "{error}");
}

#[test]
fn a_short_wal_does_not_replace_a_database_that_is_unreadable_or_missing() {
    let losses: [fn(&MemDisk, Vec<u8>); 4] = [
        |disk, bytes| write(disk, Path::new(DB), &bytes[..8192]),
        |disk, bytes| write(disk, Path::new(DB), &[&bytes[..8192], &vec![0; bytes.len() - 8192]].concat()),
        |disk, _| write(disk, Path::new(DB), &[]),
        |disk, _| disk.remove_file(Path::new(DB)).unwrap(),
    ];
    for (number, lose) in losses.into_iter().enumerate() {
        let disk = with_short_wal(30);
        lose(&disk, disk.content(Path::new(DB)).unwrap());
        let before = disk.digest();
        let Err(error) = start(&disk) else { panic!("loss {number}: it starts") };
        assert_eq!((Directory::after(&error), disk.digest()), (Directory::WalLost, before), "{error}");
        assert_advises_on_a_short_wal(&disk, &error);
        // A missing checksum file proves nothing.
        disk.remove_file(Path::new(SUMS)).unwrap();
        assert_advises_on_a_short_wal(&disk, &start(&disk).err().expect("it is rejected"));
        salvage_from_wal(&disk).unwrap();
        assert_eq!(count(&Machine::boot(disk, config()).unwrap()), 1, "loss {number}");
    }
}

#[test]
fn a_start_without_a_commit_leaves_the_watermark() {
    let histories: [fn(&MemDisk); 3] = [
        |_| {},
        |disk| disk.remove_file(Path::new(SUMS)).unwrap(),
        |disk| {
            corrupt(disk, 1, one_bit);
            salvage(disk).unwrap();
        },
    ];
    for (number, history) in histories.into_iter().enumerate() {
        let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
        put(&mut machine, 0..30);
        let disk = machine.stop();
        let applied = bolt::watermark(&disk, Path::new(SUMS));
        assert!(applied.index > 30);
        history(&disk);
        drop(start(&disk).unwrap());
        assert_eq!(bolt::watermark(&disk, Path::new(SUMS)), applied, "history {number}");
    }
}

#[test]
fn neither_changed_padding_nor_a_flip_in_the_consistent_index_prevents_a_repair() {
    let disk = with_short_wal(30);
    corrupt(&disk, 20, in_padding);
    salvage(&disk).unwrap();
    assert_eq!(count(&Machine::boot(disk, forced()).unwrap()), 30);

    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    put(&mut machine, 0..30);
    let (disk, key) = (machine.stop(), b"consistent_index");
    let mut bytes = disk.content(Path::new(DB)).unwrap();
    let used = bolt::Root::open_read_only(&disk, Path::new(DB)).unwrap().size_bytes() as usize;
    let copies = Vec::from_iter((0..used - key.len()).filter(|at| bytes[*at..].starts_with(key)));
    copies.into_iter().for_each(|at| one_bit(&mut bytes, at + key.len() + 4));
    write(&disk, Path::new(DB), &bytes);
    assert!(boot(&disk, config()).is_err() && start(&disk).is_ok());
}
