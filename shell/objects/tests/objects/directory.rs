//! The `file://` store.

use crate::{assert_fails, put, scratch};
use objects::Target;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;
use vfs::archive_store::{Store, StoreError, StoreResult};

fn target(root: &Path) -> Target {
    Target::parse(&format!("file://{}", root.display())).unwrap()
}

fn entries(directory: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        fs::read_dir(directory).unwrap().map(|it| it.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn everything_is_private_and_a_failure_leaves_nothing() {
    let root = scratch("private").join("a/b");
    let mode = |name: &str| root.join(name).metadata().unwrap().mode() & 0o777;
    let store = target(&root).open().unwrap();
    assert!(store.directories().unwrap().is_empty() && !root.exists());
    let mut failing =
        std::iter::once_with(|| Err(StoreError::Failed(format!("mode {:o}", mode(&entries(&root)[0])))));
    assert_fails(store.create("t/x", 1, &mut failing), "mode 600");
    assert!(entries(&root).is_empty());
    put(&*store, "t/log/x", 1).unwrap();
    assert_eq!(["..", ".", "t", "t/log", "t/log/x"].map(mode), [0o700, 0o700, 0o700, 0o700, 0o600]);
    assert_fails(put(&*store, "t/log", 1), "exists");
    assert_fails(target(&root.join("t/log/x")).open().unwrap().directories(), "not a directory");
}

#[test]
fn only_old_unlocked_temporary_files_are_removed_and_foreign_files_are_tolerated() {
    let root = scratch("foreign");
    let old = [".oxetcd-tmp-locked", ".oxetcd-tmp-stale", "README"]
        .map(|name| File::create(root.join(name)).unwrap());
    old.iter().for_each(|file| file.set_modified(std::time::UNIX_EPOCH).unwrap());
    old[0].lock().unwrap();
    File::create(root.join(".oxetcd-tmp-new")).unwrap();
    fs::create_dir(root.join("lost+found")).unwrap();
    let store = target(&root).open().unwrap();
    put(&*store, "t/x", 1).unwrap();
    assert_eq!(entries(&root), [".oxetcd-tmp-locked", ".oxetcd-tmp-new", "README", "lost+found", "t"]);
    symlink("nowhere", root.join("t/dangling")).unwrap();
    symlink(".", root.join("t/cycle")).unwrap();
    File::create(root.join("t/.nfs0001")).unwrap();
    let mut names = store.directories().unwrap();
    store.list("t", "", &mut |name, _| names.push(name.into())).unwrap();
    assert_eq!(names, ["t", "t/x"]);
}

#[test]
fn a_listing_does_not_open_directories_before_its_start() {
    let store = target(&scratch("pruning")).open().unwrap();
    // Opening it as a directory fails.
    put(&*store, "t/1", 1).unwrap();
    assert_fails(store.list("t/1", "t/1/x", &mut |_, _| {}), "not a directory");
    store.list("t/1", "t/2/x", &mut |_, _| {}).unwrap();
}

#[test]
fn members_write_while_others_remove_empty_directories() {
    let root = scratch("race");
    std::thread::scope(|threads| {
        for member in 0..3 {
            let (store, name) = (target(&root).open().unwrap(), format!("t/log/0/{member}"));
            threads.spawn(move || {
                for _ in 0..40 {
                    put(&*store, &name, 1).unwrap();
                    let mut is_listed = false;
                    store.list("t", "", &mut |found, _| is_listed |= found == name).unwrap();
                    assert!(is_listed);
                    store.delete(std::slice::from_ref(&name)).unwrap();
                }
            });
        }
    });
    assert!(entries(&root).is_empty());
}

#[test]
fn room_for_a_copy_of_the_backend_is_kept_also_during_a_write() {
    let [root, data] = ["reserve", "reserve-data"].map(scratch);
    let store = target(&root).protecting(std::slice::from_ref(&data)).open().unwrap();
    put(&*store, "t/fits", 1).unwrap();
    let space = rustix::fs::statvfs(&root).unwrap();
    let total = space.f_blocks * space.f_frsize;
    assert_fails(store.create("t/huge", total, &mut std::iter::empty()), "are reserved for");
    fs::create_dir_all(data.join("member/snap")).unwrap();
    let sparse = File::create(data.join("member/snap/db")).unwrap();
    let mut pieces = [Ok(vec![0; 3 << 20].into())].into_iter().inspect(|_| sparse.set_len(total).unwrap());
    assert_fails(store.create("t/late", 3 << 20, &mut pieces), "are reserved for");
    assert_eq!([entries(&root), entries(&root.join("t"))], [["t"], ["fits"]]);
    fs::remove_dir_all(data).unwrap();
}

#[test]
fn a_size_limit_is_streamed_and_only_real_bytes_count_against_the_reserve() {
    let [root, data] = ["limit", "limit-data"].map(scratch);
    let store = target(&root).protecting(std::slice::from_ref(&data)).open().unwrap();
    let written = || entries(&root).iter().map(|name| root.join(name).metadata().unwrap().len()).sum::<u64>();
    let mut pieces = (0..3).map(|n| {
        assert_eq!(written(), n << 20);
        Ok(vec![0; 1 << 20].into())
    });
    store.create_at_most("t/fits", u64::MAX, &mut pieces).unwrap();
    fs::create_dir_all(data.join("member/snap")).unwrap();
    let (sparse, space) =
        (File::create(data.join("member/snap/db")).unwrap(), rustix::fs::statvfs(&root).unwrap());
    let fill = |_: &_| sparse.set_len(space.f_blocks * space.f_frsize).unwrap();
    let mut pieces = [Ok(vec![0; 3 << 20].into())].into_iter().inspect(fill);
    assert_fails(store.create_at_most("t/late", u64::MAX, &mut pieces), "are reserved for");
    assert_eq!([entries(&root), entries(&root.join("t"))], [["t"], ["fits"]]);
    fs::remove_dir_all(data).unwrap();
}

#[test]
fn a_listing_has_the_modification_times() {
    let root = scratch("times");
    let store = target(&root).open().unwrap();
    for (name, time_us) in [("t/a", 1), ("t/b/c", 1_767_225_607_000_123)] {
        put(&*store, name, 1).unwrap();
        let time = std::time::UNIX_EPOCH + std::time::Duration::from_micros(time_us);
        File::open(root.join(name)).unwrap().set_modified(time).unwrap();
    }
    let mut times = Vec::new();
    store.list_times("t", "t/a", &mut |name, time_us| times.push((name.to_owned(), time_us))).unwrap();
    assert_eq!(times, [("t/b/c".into(), 1_767_225_607_000_123)]);
    assert_eq!(store.read("u/x", &mut |_| Ok(())), Err(StoreError::NotFound("u/x".into())));
}

const TIMELINE: &str = "000001-00000000000000ab-000000cd";
const SEGMENT: &str = "log/0000000000/001/0000000000001000-x.log";

/// Makes this thread subject to file modes, also as root.
fn obey_file_modes() {
    let mut sets = rustix::thread::capabilities(None).unwrap();
    sets.effective = rustix::thread::CapabilitySet::empty();
    rustix::thread::set_capabilities(None, sets).unwrap();
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// The segments that a restore finds.
fn segments(store: &dyn Store) -> StoreResult<Vec<String>> {
    let mut names = Vec::new();
    for timeline in store.directories()?.iter().filter(|name| *name == TIMELINE) {
        store.list(&format!("{timeline}/log"), "", &mut |name, _| names.push(name.to_owned()))?;
    }
    Ok(names)
}

#[test]
fn foreign_entries_of_any_kind_are_skipped_at_every_depth() {
    let (root, segment) = (scratch("unreadable"), format!("{TIMELINE}/{SEGMENT}"));
    let store = target(&root).open().unwrap();
    put(&*store, &segment, 1).unwrap();
    let directories = Vec::from_iter(Path::new(&segment).ancestors().skip(1).map(|it| root.join(it)));
    let locked =
        Vec::from_iter(directories.iter().flat_map(|it| ["lost+found", "private"].map(|name| it.join(name))));
    for directory in &directories {
        for (link, to) in [("loop", "loop"), ("dangling", "nowhere"), ("denied", "private/x"), ("cycle", ".")]
        {
            symlink(to, directory.join(link)).unwrap();
        }
        rustix::fs::mkfifoat(rustix::fs::CWD, directory.join("fifo"), 0o600.into()).unwrap();
        File::create(directory.join(std::ffi::OsStr::from_bytes(b"\xff"))).unwrap();
        File::create(directory.join("a\nb")).unwrap();
    }
    for directory in &locked {
        fs::create_dir(directory).unwrap();
        set_mode(directory, 0);
    }
    obey_file_modes();
    let found = segments(&*store);
    let written = put(&*store, &format!("{TIMELINE}/note/start"), 0);
    locked.iter().for_each(|directory| set_mode(directory, 0o700));
    assert_eq!((found, written), (Ok(vec![segment]), Ok(())));
    assert_fails(store.read("fifo", &mut |_| Ok(())), "not a regular file");
}

#[test]
fn an_unreadable_part_of_the_archive_is_never_taken_for_empty() {
    let (root, segment) = (scratch("own-unreadable"), format!("{TIMELINE}/{SEGMENT}"));
    let (store, moved) = (target(&root).open().unwrap(), root.join("moved"));
    put(&*store, &segment, 1).unwrap();
    obey_file_modes();
    for path in Path::new(&segment).ancestors().map(|it| root.join(it)).take_while(|it| *it != root) {
        for mode in [0, 0o400].into_iter().filter(|_| path.is_dir()) {
            set_mode(&path, mode);
            let found = segments(&*store);
            set_mode(&path, 0o700);
            assert_fails(found, "permission denied");
        }
        fs::rename(&path, &moved).unwrap();
        for (to, expected) in
            [(&path, Err("too many levels")), (&root.join("x"), Err("no such file")), (&moved, Ok(()))]
        {
            symlink(to, &path).unwrap();
            match expected {
                Ok(()) => assert_eq!(segments(&*store).unwrap(), [&*segment]),
                Err(text) => assert_fails(segments(&*store), text),
            }
            fs::remove_file(&path).unwrap();
        }
        fs::rename(&moved, &path).unwrap();
    }
}
