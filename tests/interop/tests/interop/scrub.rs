//! Bit flips that the scrub of the WAL, a read or an offline tool finds.

use interop::{MemberSlot, Programs, contents};
use serde_json::Value;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

const NEEDED: &[&str] = &["etcd", "etcdutl", "etcd-3.7", "etcdctl-3.7"];
const VALUE: &str = "a-value-to-find";

/// Flips a bit in each copy of [`VALUE`].
fn flip(path: &Path) {
    let file = std::fs::File::options().read(true).write(true).open(path).expect("the file is usable");
    let mut bytes = vec![0; 128 << 10];
    let read = file.read_at(&mut bytes, 0).expect("the file is usable");
    for at in (0..read).filter(|at| bytes[*at..].starts_with(VALUE.as_bytes())) {
        file.write_all_at(&[bytes[at] ^ 2], at as u64).expect("the file is usable");
    }
}

#[track_caller]
fn verify(programs: &Programs, path: &Path, status: &str) -> Value {
    let outcome =
        programs.run("etcdutl", &["verify", "-w", "json", path.to_str().expect("the file is usable")]);
    let report: Value = serde_json::from_str(&outcome.stdout).expect(&outcome.stderr);
    assert_eq!(
        (report["status"].as_str(), outcome.code()),
        (Some(status), i32::from(status == "corrupt")),
        "{report}"
    );
    report
}

#[test]
fn a_running_member_repairs_its_wal_and_go_opens_the_result() {
    let Some(programs) = Programs::find(NEEDED) else { return };
    let slot = MemberSlot::new("scrub-wal");
    let mut server = slot.start(&programs.path("etcd"), &["--scrub-interval=20ms"]);
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    etcdctl.ok(&["put", "k", VALUE]);
    flip(&slot.data().join("member/wal/0000000000000000-0000000000000000.wal"));
    server.wait_for("detected WAL corruption");
    server.wait_for("repaired the WAL");
    server.kill();
    verify(&programs, &slot.data(), "ok");

    let server =
        slot.start(&programs.path("etcd-3.7"), &["--heartbeat-interval=10", "--election-timeout=100"]);
    assert!(etcdctl.ok(&["get", "k"]).contains(VALUE));
    let backup = slot.path().join("backup");
    etcdctl.ok(&["snapshot", "save", backup.to_str().unwrap()]);
    server.stop();
    verify(&programs, &slot.data(), "partial");
    verify(&programs, &backup, "partial");
    flip(&backup);
    verify(&programs, &backup, "corrupt");
}

#[test]
fn verify_names_file_place_and_remedy_and_changes_nothing() {
    let Some(programs) = Programs::find(NEEDED) else { return };
    let slot = MemberSlot::new("verify");
    let (data, backup) = (slot.data(), slot.path().join("backup"));
    let server = slot.start(&programs.path("etcd"), &[]);
    programs.go_etcdctl(&slot.endpoint()).ok(&["put", "k", VALUE]);
    programs.go_etcdctl(&slot.endpoint()).ok(&["snapshot", "save", backup.to_str().unwrap()]);
    let running = programs.run("etcdutl", &["verify", "--timeout=1ms", data.to_str().unwrap()]);
    assert!(running.code() == 1 && running.stderr.contains("in use"), "{running:?}");
    server.stop();
    verify(&programs, &backup, "ok");
    verify(&programs, &data, "ok");

    let files = [("member/snap/db", "page"), ("member/wal/0000000000000000-0000000000000000.wal", "offset")];
    for (file, _) in files {
        flip(&data.join(file));
    }
    let before = contents(&data);
    let report = verify(&programs, &data, "corrupt");
    for (position, (file, unit)) in files.into_iter().enumerate() {
        let check = &report["checks"][position];
        assert_eq!(check["file"].as_str(), data.join(file).to_str());
        assert!(check[unit].is_u64() && check["remedy"].is_string(), "{check}");
    }
    assert!(contents(&data) == before);
}

#[test]
fn without_the_scrub_neither_a_read_nor_an_offline_tool_reports_a_flipped_value() {
    let Some(programs) = Programs::find(NEEDED) else { return };
    let slot = MemberSlot::new("flip-under-reads");
    let (db, backup) = (slot.data().join("member/snap/db"), slot.path().join("backup"));
    let mut server = slot.start(&programs.path("etcd"), &["--scrub-interval=0"]);
    // Too large for an inline bucket, which is kept in memory. The snapshot commits it.
    let value = format!("{VALUE:.<2000}");
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    etcdctl.ok(&["put", "k", &value]);
    etcdctl.ok(&["snapshot", "save", backup.to_str().unwrap()]);
    let get = || etcdctl.ok(&["get", "k", "--print-value-only", "--command-timeout=30s"]);
    assert_eq!(get().trim(), value);

    // The client retries, and the repaired member responds.
    flip(&db);
    assert_eq!(get().trim(), value);
    server.wait_for("repaired the backend");

    // This client does not, and no other request wakes the idle member.
    etcdctl.ok(&["snapshot", "save", backup.to_str().unwrap()]);
    server.stop();
    let mut server = slot.start(&programs.path("etcd"), &["--scrub-interval=0"]);
    assert_eq!(get().trim(), value);
    flip(&db);
    let url = format!("http://{}/v3/kv/range", slot.endpoint().trim_start_matches("http://"));
    let curl = std::process::Command::new("curl").args(["-s", "-d", r#"{"key":"aw=="}"#, &url]).output();
    let response: Value = serde_json::from_slice(&curl.unwrap().stdout).unwrap();
    assert_eq!(response["code"], 14, "{response}");
    assert!(response["message"].as_str().unwrap().contains("checksum mismatch"), "{response}");
    server.wait_for("repaired the backend");
    assert_eq!(get().trim(), value);
    server.stop();

    for file in [&db, &backup] {
        flip(file);
        for command in [&["hashkv"][..], &["analyze"], &["snapshot", "status"]] {
            let outcome = programs.run("etcdutl", &[command, &[file.to_str().unwrap()]].concat());
            assert!(outcome.code() != 0 && outcome.stderr.contains("checksum mismatch"), "{outcome:?}");
        }
    }
}
