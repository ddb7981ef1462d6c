//! What a failing disk does to a process, seen from outside: the test starts itself again as that process.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio, exit};
use vfs::{Disk, OpenMode};

const ROLE: &str = "OXETCD_TEST_ROLE";

/// Starts this test binary again with only the test `name`, which must act when [`is_child`].
fn start(name: &str) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args([&format!("process::{name}"), "--exact", "--nocapture", "--test-threads=1"])
        .env(ROLE, "child")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

fn is_child() -> bool {
    std::env::var_os(ROLE).is_some()
}

#[test]
fn a_page_that_cannot_be_read_ends_the_process_with_file_and_offset() {
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("cut-{}/db", std::process::id()));
    if is_child() {
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let file = os::RealDisk::new()
            .with_unreadable_page_notes()
            .open(&path, OpenMode::Create { mode: 0o600 })
            .unwrap();
        file.write_at(0, &[1; 3 * 4096]).unwrap();
        let view = file.view().unwrap();
        assert_eq!(view.page(8192, 1).unwrap()[0], 1);
        // Cut behind our back.
        std::fs::OpenOptions::new().write(true).open(&path).unwrap().set_len(4096).unwrap();
        let page = view.page(8200, 100).unwrap();
        println!("read {}", page[7]);
        exit(0);
    }
    let child = start("a_page_that_cannot_be_read_ends_the_process_with_file_and_offset");
    let cut = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("cut-{}/db", child.id()));
    let output = child.wait_with_output().unwrap();
    let note = std::fs::read_to_string(cut.with_file_name(vfs::PrivateFile::UnreadablePage.name()));
    drop(std::fs::remove_dir_all(cut.parent().unwrap()));
    assert_eq!(note.unwrap(), "8207");
    let text = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{text}");
    let line = format!(
        "fatal: SIGBUS, disk I/O error or truncation of a memory-mapped file: {} at offset 8207\n",
        cut.display()
    );
    assert_eq!(text, line);
}
