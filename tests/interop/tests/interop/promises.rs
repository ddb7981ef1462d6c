//! The stored data of earlier releases keeps working. `tests/compat/record.sh` made the fixtures with their programs.

mod states;

use interop::{MemberSlot, Programs};
use std::path::{Path, PathBuf};
use std::process::Command;

const RELEASES: [&str; 4] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0"];
/// The fixtures of `tests/compat/record_standby.sh`.
const WITH_STANDBY: &str = "0.3.0-standby";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn fixture(release: &str, name: &str) -> PathBuf {
    root().join("tests/compat/testdata").join(release).join(name)
}

fn unpack(programs: &Programs, release: &str) -> MemberSlot {
    unpack_file(programs, &fixture(release, "files.tar.gz"))
}

fn unpack_file(programs: &Programs, file: &Path) -> MemberSlot {
    let slot = MemberSlot::new("promise");
    programs.run_command(Command::new("tar").current_dir(slot.path()).arg("-xf").arg(file)).expect_success();
    slot
}

fn dump(programs: &Programs, endpoint: &str) -> String {
    let mut dump = Command::new(root().join("tests/compat/dump.sh"));
    programs.run_command(dump.arg(programs.path("etcdctl")).arg(endpoint)).expect_success()
}

/// A member on `directory` serves what the release served, also after a restart, and accepts writes.
fn assert_serves(programs: &Programs, slot: &MemberSlot, directory: &str, recorded: &Path) {
    let expected = std::fs::read_to_string(recorded).expect("the fixture exists");
    for is_restart in [false, true] {
        let server = slot.start(&programs.path("etcd"), &["--data-dir", directory]);
        assert_eq!(dump(programs, &slot.endpoint()), expected);
        if is_restart {
            programs.etcdctl(&slot.endpoint()).ok(&["--user=root:secret", "put", "k", "v"]);
        }
        server.stop();
    }
}

#[test]
fn promise_a_released_data_directory_opens_whole() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    for release in RELEASES {
        let slot = unpack(&programs, release);
        let backend_has_tail = || {
            let backend = std::fs::read(slot.path().join("data/member/snap/db")).unwrap();
            String::from_utf8_lossy(&backend).contains("only-in-the-wal")
        };
        assert!(!backend_has_tail());
        assert_serves(&programs, &slot, "data", &fixture(release, "data.txt"));
        assert!(backend_has_tail());
    }
}

#[test]
fn promise_a_released_snapshot_restores_whole() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    for release in RELEASES {
        let slot = unpack(&programs, release);
        let mut restore = Command::new(programs.path("etcdutl"));
        restore.current_dir(slot.path()).args(["snapshot", "restore", "snapshot.db", "--data-dir=restored"]);
        programs.run_command(&mut restore).expect_success();
        assert_serves(&programs, &slot, "restored", &fixture(release, "snapshot.txt"));
    }
}

/// `tests/compat/record_archive.sh` made the fixture.
#[test]
fn promise_an_archive_of_format_1_restores_whole() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    let (slot, recorded) = (MemberSlot::new("promise"), root().join("tests/compat/testdata/archive-1"));
    let run = |command: &mut Command| programs.run_command(command.current_dir(slot.path())).expect_success();
    run(Command::new("tar").arg("-xf").arg(recorded.join("files.tar.gz")));
    let url = format!("file://{}/archive", slot.path().display());
    programs.run("etcdutl", &["backup", "verify", &url]).expect_success();
    let time = std::fs::read_to_string(recorded.join("middle.time")).unwrap();
    for (name, target) in [("middle", &["--to-time", time.trim()][..]), ("newest", &[])] {
        run(Command::new(programs.path("etcdutl"))
            .args(["backup", "restore", &url, "--bump-revision=0", "--data-dir", name])
            .args(target));
        assert_serves(&programs, &slot, name, &recorded.join(name).with_extension("txt"));
    }
}

/// `tests/compat/record_mixed_archive.sh` made the fixture.
#[test]
fn promise_an_archive_without_release_markers_restores_whole() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    let (slot, recorded) = (MemberSlot::new("promise"), root().join("tests/compat/testdata/archive-1-mixed"));
    let run = |command: &mut Command| programs.run_command(command.current_dir(slot.path())).expect_success();
    run(Command::new("tar").arg("-xf").arg(recorded.join("files.tar.gz")));
    let url = format!("file://{}/archive", slot.path().display());
    programs.run("etcdutl", &["backup", "verify", &url]).expect_success();
    run(Command::new(programs.path("etcdutl")).args([
        "backup",
        "restore",
        &url,
        "--bump-revision=0",
        "--data-dir=restored",
    ]));
    assert_serves(&programs, &slot, "restored", &recorded.join("newest.txt"));
}

fn archive_url(slot: &MemberSlot, name: &str) -> String {
    format!("file://{}/{name}", slot.path().display())
}

#[test]
fn promise_compressed_and_encrypted_archives_restore_whole() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    let slot = unpack(&programs, WITH_STANDBY);
    for (name, flags) in [("compressed", &[][..]), ("encrypted", &["--identity=identity"])] {
        let (url, restored) = (archive_url(&slot, name), format!("{name}.etcd"));
        for command in
            [&["verify", &url][..], &["restore", &url, "--bump-revision=0", "--data-dir", &restored]]
        {
            let mut etcdutl = Command::new(programs.path("etcdutl"));
            etcdutl.current_dir(slot.path()).arg("backup").args(command).args(flags);
            programs.run_command(&mut etcdutl).expect_success();
        }
        assert_serves(&programs, &slot, &restored, &fixture(WITH_STANDBY, &format!("{name}.txt")));
    }
}

#[test]
fn promise_a_released_primary_continues_its_timeline() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = unpack(&programs, WITH_STANDBY);
    let identity = std::fs::read_to_string(slot.path().join("identity")).unwrap();
    let recipient = identity.lines().find_map(|line| line.strip_prefix("# public key: ")).unwrap();
    let url = archive_url(&slot, "encrypted");
    let flags = ["--data-dir=primary", "--backup-url", &url, "--backup-recipients", recipient];
    let mut server = slot.start(&programs.path("etcd"), &flags);
    server.wait_for("continuing a backup timeline");
    server.stop();
    assert_serves(&programs, &slot, "primary", &fixture(WITH_STANDBY, "encrypted.txt"));
}

#[test]
fn promise_a_released_standby_resumes_and_is_promoted() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = unpack(&programs, WITH_STANDBY);
    // Without a readable base it can only go on from its stored position.
    let objects = interop::contents(&slot.path().join("encrypted"));
    let (base, (_, bytes)) =
        objects.iter().find(|(path, _)| path.extension().is_some_and(|it| it == "db")).unwrap();
    std::fs::write(base, vec![0; bytes.len()]).unwrap();
    let url = archive_url(&slot, "encrypted");
    let flags = ["--data-dir=standby", "--standby-url", &url, "--standby-identity=identity"];
    let (server, endpoint) = (slot.start(&programs.path("etcd"), &flags), slot.endpoint());
    crate::backup::fixture::followed(&endpoint, 70);
    programs.etcdctl(&endpoint).ok(&["--user=root:secret", "standby", "promote", "--final-revision=70"]);
    server.stop();
    assert_serves(&programs, &slot, "standby", &fixture(WITH_STANDBY, "encrypted.txt"));
}

/// A member rebuilds a side file that it cannot read, so serving the right keys would not show that these still open.
#[test]
fn promise_a_released_index_file_checksums_and_history_digest_are_used() {
    /// The payload of `member/history`, as far as it is needed here.
    #[derive(prost::Message)]
    struct HistoryFile {
        #[prost(bytes, tag = "3")]
        lineage: Vec<u8>,
    }
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = unpack_file(&programs, &fixture(WITH_STANDBY, "large.tar.gz"));
    let lineage = || {
        let file = std::fs::read(slot.path().join("large/member/history")).unwrap();
        let length = u32::from_le_bytes(file[12..16].try_into().unwrap()) as usize;
        <HistoryFile as prost::Message>::decode(&file[16..][..length]).unwrap().lineage
    };
    let recorded = lineage();
    let mut server = slot.start(&programs.path("etcd"), &["--data-dir=large"]);
    server.wait_for("opened the backend from its index file");
    assert!(!server.log().contains("rebuilt backend checksums"));
    server.stop();
    assert_serves(&programs, &slot, "large", &fixture(WITH_STANDBY, "large.txt"));
    assert_eq!(lineage(), recorded);

    std::fs::write(slot.path().join("large/member/history"), "unusable").unwrap();
    slot.start(&programs.path("etcd"), &["--data-dir=large"]).stop();
    assert_ne!(lineage(), recorded, "an unusable digest begins a new lineage");
}
