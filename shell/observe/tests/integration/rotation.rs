//! Log files are put aside when they are full, and those put aside are tidied up.

use observe::log::{Level, Log, Options, Rotation};
use std::path::{Path, PathBuf};

fn names(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

fn new_directory(name: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&path);
    std::fs::create_dir_all(&path).unwrap();
    path
}

/// Waits for the thread that tidies up.
fn wait_for(directory: &Path, expected: impl Fn(&[String]) -> bool) {
    let found = (0..2000).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(5));
        expected(&names(directory))
    });
    assert!(found, "{:?}", names(directory));
}

#[test]
fn full_files_are_put_aside_compressed_and_removed_in_time() {
    let directory = new_directory("rotation");
    std::fs::write(directory.join("etcd-2001-01-01T00-00-00.000.log"), "of long ago").unwrap();
    std::fs::write(directory.join("etcd-notes.log"), "not ours").unwrap();
    let path = directory.join("etcd.log");
    let rotation =
        Rotation { bytes_max: 300, days_max: 30, files_max: 2, is_local_time: false, compresses: true };
    let outputs = vec![path.to_str().unwrap().to_owned()];
    let log = Log::start(&Options { outputs, rotation: Some(rotation), ..Options::default() }).unwrap();
    // Two lines fit.
    for number in 0..9 {
        log.write(Level::Info, &format!("line {number} {}", "x".repeat(20)), &[]);
        assert!(log.flush());
        // Names are told apart by milliseconds.
        std::thread::sleep(std::time::Duration::from_millis(2));
    }
    assert!(std::fs::read_to_string(&path).unwrap().contains("line 8"));
    let is_compressed = |name: &String| name.ends_with(".log.gz");
    // The next file that is full lets the rest be tidied up.
    wait_for(&directory, |names| {
        log.write(Level::Info, &"y".repeat(200), &[]);
        log.flush();
        names.iter().filter(|name| is_compressed(name)).count() >= 1
            && !names.contains(&"etcd-2001-01-01T00-00-00.000.log".to_owned())
            && names.len() <= 5
    });
    assert!(names(&directory).contains(&"etcd-notes.log".to_owned()));
    // The thread that tidies up may be at work still, and make a file in a directory that is being removed.
    let is_removed = (0..2000).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(1));
        std::fs::remove_dir_all(&directory).is_ok()
    });
    assert!(is_removed);
}
