//! Offline commands that are killed, or lose power, after each disk operation.

use super::files::{DB, WAL, count, image, put, rejection, write};
use crate::common::{Machine, config};
use node::unfinished::{Builder, Unfinished};
use node::{BackupConfig, BootConfig, RestoreConfig, RestoreError};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use stdx::prng::Prng;
use types::Version;
use vfs::mem::{Damage, MemDisk};
use vfs::{Cx, Disk, Job, drive};

const KEYS: usize = 5;
const NEW: &str = "/volume/new";

/// Runs `command`, and returns what a kill and each kind of power loss would have left after each of its operations.
pub fn interruptions(disk: &MemDisk, command: impl FnOnce(&MemDisk)) -> Vec<(String, MemDisk)> {
    disk.record_images();
    command(disk);
    let (mut left, mut seen) = (Vec::new(), BTreeSet::new());
    for image in disk.take_images() {
        left.push((format!("a kill after operation {}", image.op), image.disk.kill()));
        for damage in Damage::ALL {
            let disk = image.disk.crash(damage, &mut Prng::new(image.op));
            if seen.insert(disk.digest()) {
                left.push((format!("{damage:?} after operation {}", image.op), disk));
            }
        }
    }
    left
}

fn run<T, F: Future<Output = T> + Send + 'static>(
    disk: &MemDisk,
    work: impl FnOnce(Cx, Arc<dyn Disk>) -> F,
) -> T {
    drive(disk, Job::new(|cx| work(cx, Arc::new(disk.clone()))))
}

fn lose_power(disk: &MemDisk) -> MemDisk {
    disk.crash(Damage::LoseAll, &mut Prng::new(1))
}

/// A stopped member in `/data`, and a copy of its database in `/backup.db`.
fn source() -> MemDisk {
    let mut machine = Machine::boot(MemDisk::new(), config()).unwrap();
    put(&mut machine, 0..KEYS);
    let disk = machine.stop();
    let used = bolt::Root::open_read_only(&disk, Path::new(DB)).unwrap().size_bytes() as usize;
    // The rest is preallocated, and would be copied at every step.
    let database = &disk.content(Path::new(DB)).unwrap()[..used];
    for path in [DB, "/backup.db"] {
        write(&disk, Path::new(path), database);
    }
    disk
}

fn restore_config(wal_dir: Option<&str>) -> RestoreConfig {
    let BootConfig { name, initial_cluster, token, .. } = config();
    RestoreConfig {
        snapshot: "/backup.db".into(),
        data_dir: NEW.into(),
        wal_dir: wal_dir.map(PathBuf::from),
        name,
        initial_cluster,
        token,
        checks_digest: false,
        revisions_added: 0,
        segment_size_bytes: 1 << 14,
    }
}

fn restore(disk: &MemDisk, config: RestoreConfig) -> Result<(), RestoreError> {
    run(disk, async move |cx, disk| node::restore_snapshot(&cx, disk, config, |_| {}).await.map(drop))
}

fn boot_config(wal_dir: Option<&str>) -> BootConfig {
    BootConfig { data_dir: NEW.into(), wal_dir: wal_dir.map(PathBuf::from), ..config() }
}

/// Whether the new directory is finished. Otherwise it must be untouched, or be rejected with and without `--wal-dir`.
#[track_caller]
fn is_finished(disk: &MemDisk, wal_dir: Option<&str>, when: &str) -> bool {
    let names = disk.list(Path::new(NEW)).unwrap_or_default();
    if names.iter().all(|name| name == "lost+found") {
        assert!(!disk.files().iter().any(|(path, _)| path.starts_with("/fast")), "{when}");
        return false;
    }
    if let Ok(machine) = Machine::boot(disk.kill(), boot_config(wal_dir)) {
        assert_eq!(count(&machine), KEYS, "{when}");
        return true;
    }
    for wal_dir in [wal_dir, None] {
        let error = rejection(disk, boot_config(wal_dir)).to_string();
        assert!(error.contains("has not finished writing it"), "{when}: {error}");
    }
    if names.iter().any(|name| name == "member") {
        // Go etcd initializes a database that is missing or empty.
        let opened = bolt::Root::open_read_only(disk, &Path::new(NEW).join("member/snap/db"));
        assert!(matches!(opened, Err(bolt::Error::NotBolt { .. })), "{when}");
        assert!(!disk.content(&Path::new(NEW).join("member/snap/db")).unwrap().is_empty(), "{when}");
    }
    false
}

/// Interrupts `command` on `disk` everywhere, and runs it again. Returns the last unfinished disk that a kill has left.
fn check(
    disk: &MemDisk,
    wal_dir: Option<&str>,
    command: &dyn Fn(&MemDisk) -> Result<(), RestoreError>,
) -> MemDisk {
    let mut last = None;
    for (when, left) in interruptions(disk, |disk| command(disk).unwrap()) {
        if !is_finished(&left, wal_dir, &when) {
            last = when.starts_with("a kill").then(|| left.kill()).or(last);
            command(&left).unwrap_or_else(|error| panic!("{when}: {error}"));
            assert!(is_finished(&lose_power(&left), wal_dir, &when), "{when}");
            assert!(
                !left.files().iter().any(|(path, _)| path.to_str().unwrap().contains("unfinished")),
                "{when}"
            );
        }
    }
    assert!(is_finished(&lose_power(disk), wal_dir, "success"));
    last.unwrap()
}

#[test]
fn a_restore_leaves_a_whole_member_or_a_directory_that_only_a_restore_accepts() {
    for (wal_dir, is_volume) in [(None, false), (Some("/fast/wal"), true), (Some("/volume/new/wal"), false)] {
        let disk = source();
        for dir in [NEW, "/fast/wal"].into_iter().filter(|_| is_volume) {
            disk.create_dir_all(&Path::new(dir).join("lost+found"), 0o700).unwrap();
            disk.settle();
        }
        let command = |disk: &MemDisk| restore(disk, restore_config(wal_dir));
        // The second restore is interrupted too, while it removes what the first has written.
        check(&check(&disk, wal_dir, &command), wal_dir, &command);
    }
}

#[test]
fn a_backup_can_be_repeated_although_its_ids_change() {
    for wal_dir in [None, Some("/fast/deep/er/wal")] {
        let now = std::cell::Cell::new(0);
        check(&source(), wal_dir, &|disk| {
            let mut config = BackupConfig::default();
            (config.data_dir, config.backup_dir, config.with_v3) = ("/data".into(), NEW.into(), true);
            (config.backup_wal_dir, config.now) = (wal_dir.map(PathBuf::from), now.replace(now.get() + 1));
            run(disk, async move |cx, disk| node::backup(&cx, disk, config).await)
        });
    }
}

#[test]
fn a_member_that_was_restored_elsewhere_moves_in_whole() {
    check(&source(), None, &|disk| {
        let _ = disk.remove_dir_all(Path::new("/volume/new/restoring"));
        let config = RestoreConfig { data_dir: "/volume/new/restoring".into(), ..restore_config(None) };
        run(disk, async move |cx, disk| {
            let directory =
                Unfinished::begin(&cx, disk.clone(), Path::new(NEW), None, Builder::InitialRestore).await?;
            node::restore_snapshot(&cx, disk, config.clone(), |_| {}).await?;
            directory.take_files_of(&cx, &config.data_dir).await?;
            directory.finish(&cx).await
        })
    });
}

#[test]
fn a_failed_restore_can_be_interrupted_while_it_cleans_up() {
    let failing = || RestoreConfig { revisions_added: u64::MAX, ..restore_config(None) };
    for (when, left) in interruptions(&source(), |disk| drop(restore(disk, failing()).unwrap_err())) {
        assert!(!is_finished(&left, None, &when));
        let was_marked = node::unfinished::check(&left, Path::new(NEW)).is_err();
        restore(&left, failing()).unwrap_err();
        assert_eq!(node::unfinished::check(&left, Path::new(NEW)).is_err(), was_marked, "{when}");
        restore(&left, restore_config(None)).unwrap();
    }
}

#[test]
fn a_second_restore_removes_no_wal_but_that_of_the_first() {
    let (disk, wal_dir) = (source(), Some("/fast/wal"));
    let mut other = RestoreConfig { data_dir: "/other".into(), ..restore_config(Some("/other-wal")) };
    other.token.push('2');
    restore(&disk, other).unwrap();
    let mut left = interruptions(&disk, |disk| restore(disk, restore_config(wal_dir)).unwrap());
    left.retain(|(_, disk)| node::unfinished::check(disk, Path::new(NEW)).is_err());
    let (_, disk) = left.pop().unwrap();
    let before = disk.digest();
    // One has the same IDs and has served. The other is as new as the restore's own.
    for used in [WAL, "/other-wal"] {
        assert!(matches!(restore(&disk, restore_config(Some(used))), Err(RestoreError::WalDirExists(_))));
        assert_eq!(disk.digest(), before);
    }
}

#[test]
fn a_running_restore_keeps_out_members_and_other_restores() {
    let disk = MemDisk::new();
    write(&disk, Path::new("/backup.db"), &image(KEYS));
    let shared = disk.clone();
    let intrude = move |_| {
        assert!(
            rejection(&shared, boot_config(None)).to_string().contains("etcdutl snapshot restore has not")
        );
        assert!(
            restore(&shared, restore_config(None)).unwrap_err().to_string().contains("in use by another")
        );
    };
    run(&disk, async move |cx, disk| node::restore_snapshot(&cx, disk, restore_config(None), intrude).await)
        .unwrap();
    assert!(is_finished(&disk, None, "success"));
}

/// Interrupts a `command` that changes the database in place. The member starts with all keys, with or without a second run.
fn check_in_place(command: impl Fn(&MemDisk), is_done: impl Fn(&MemDisk) -> bool) {
    for (when, left) in interruptions(&source(), &command) {
        let repeated = left.kill();
        command(&repeated);
        let repeated = lose_power(&repeated);
        assert!(is_done(&repeated), "{when}");
        for disk in [left, repeated] {
            assert!(disk.exists(Path::new("/data/member/history")).unwrap(), "{when}");
            let machine = Machine::boot(disk, config()).unwrap_or_else(|error| panic!("{when}: {error}"));
            assert_eq!(count(&machine), KEYS, "{when}");
        }
    }
}

/// As `etcdutl` opens it.
async fn open(cx: &Cx, disk: &Arc<dyn Disk>) -> bolt::Db {
    let (path, loader) = (Path::new(DB), &mut bolt::Sequential(&mut |_, _, _| {}));
    let checksums = node::checksums_path(path).unwrap();
    let mut db = bolt::Db::open(cx, disk, path, bolt::Options::default().with_checksums(&checksums), loader)
        .await
        .unwrap();
    db.detach_checksum_file();
    db
}

#[test]
fn a_defragmentation_leaves_the_old_database_or_the_new() {
    let how = backend::Defragmentation { step_bytes: 1000 };
    let defragment = |disk: &MemDisk| {
        run(disk, async move |cx, disk| {
            backend::defragment(&cx, &disk, &mut open(&cx, &disk).await, how, || {}).await
        })
        .unwrap();
    };
    check_in_place(defragment, |disk| !super::files::has_temporary(disk));
}

#[test]
fn a_migration_leaves_the_old_version_or_the_new() {
    let migrate = |disk: &MemDisk| {
        let target = Version::new(3, 6, 0);
        run(disk, async move |cx, disk| {
            node::migrate(&cx, &*disk, &mut open(&cx, &disk).await, Path::new(WAL), target).await
        })
        .unwrap()
    };
    check_in_place(|disk| drop(migrate(disk)), |disk| migrate(&disk.kill()).is_empty());
}
