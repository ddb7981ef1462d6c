//! Archives with a missing, truncated or corrupt object.

use super::fixture::{Archive, PROGRAMS, archived, content, content_at, put};
use interop::{MemberSlot, Programs, ours, wait_until};
use std::path::Path;

/// The file with one bit flipped, without its last byte, and empty.
fn corruptions(path: &Path) -> [Vec<u8>; 3] {
    let intact = std::fs::read(path).expect("the object exists");
    let mut flipped = intact.clone();
    flipped[intact.len() / 2] ^= 1;
    [flipped, intact[..intact.len() - 1].to_vec(), Vec::new()]
}

fn is_corrupt(path: &Path) -> String {
    format!("{} is corrupt", path.file_name().expect("it is a file").display())
}

fn verify_error(archive: &Archive<'_>) -> String {
    let outcome = archive.run("verify", &[]);
    assert_eq!(outcome.code(), 1, "{outcome:?}");
    outcome.stdout + &outcome.stderr
}

#[test]
fn a_bad_segment_is_named_with_the_last_reachable_point() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-bad-segment"));
    let (server, endpoint) = (archive.start(&slot, &[]), slot.endpoint());
    archived(&endpoint);
    let [_, bad, _] = ["2", "3", "4"].map(|key| {
        put(&programs, &endpoint, key);
        archived(&endpoint);
        archive.files("log").pop().unwrap()
    });
    let expected = content_at(&programs, &endpoint, 2);
    server.stop();
    archive.run("verify", &[]).expect_success();

    let check = |cause: &str| {
        let restores = [&[][..], &["--to-revision=3"]].map(|flags| archive.restore_error(flags));
        for error in restores.into_iter().chain([verify_error(&archive)]) {
            assert!(error.contains(cause), "{error}");
            assert!(error.contains("the last reachable point is revision 2 at "), "{error}");
        }
        assert_eq!(archive.content(&["--to-revision=2"]), expected);
    };
    let another_segment = std::fs::read(archive.files("log").pop().unwrap()).unwrap();
    for bytes in corruptions(&bad).into_iter().chain([another_segment]) {
        std::fs::write(&bad, bytes).unwrap();
        check(&is_corrupt(&bad));
    }
    std::fs::remove_file(&bad).unwrap();
    check("are missing");
    assert_eq!(archive.ranges(), [(1, 2)]);
}

#[test]
fn a_corrupt_base_falls_back_to_an_older_one() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-bad-base"));
    let (server, endpoint) = (archive.start(&slot, &["--backup-base-interval=500ms"]), slot.endpoint());
    wait_until("there are two bases", || {
        put(&programs, &endpoint, "key");
        archived(&endpoint);
        archive.list(&["--bases"]).len() >= 2
    });
    server.stop();
    let _server = slot.start(&ours("etcd"), &[]);

    let mut older = archive.files("db");
    let newest = older.pop().unwrap();
    for bytes in corruptions(&newest) {
        std::fs::write(&newest, bytes).unwrap();
        let error = verify_error(&archive);
        assert!(error.contains(&is_corrupt(&newest)), "{error}");
        assert_eq!(archive.content(&[]), content(&programs, &endpoint));
    }
    older.iter().for_each(|base| std::fs::remove_file(base).unwrap());
    let error = archive.restore_error(&[]);
    assert!(error.contains(&is_corrupt(&newest)), "{error}");
}
