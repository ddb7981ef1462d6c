//! The `file://` store.

use crate::{assert_fails, put, scratch};
use archive_store::StoreError;
use objects::Target;
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::Path;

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
