//! `etcdutl backup log`.

use super::fixture::{Archive, PROGRAMS, archived};
use interop::{MemberSlot, Programs};
use serde_json::{Value, json};

#[test]
fn the_log_names_who_deleted_what_after_a_compaction_and_hides_values() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-log"));
    let (_server, endpoint) = (archive.start(&slot, &["--bcrypt-cost=4"]), slot.endpoint());
    archived(&endpoint);
    for line in [
        "put /app/a hunter2",
        "put /app/\u{1b}[2J hunter2",
        "put /other x",
        "user add root:secret",
        "user grant-role root root",
        "auth enable",
        "--user=root:secret del --prefix /",
        "--user=root:secret put /later x",
        "--user=root:secret compaction 6 --physical",
        "--user=root:secret put /after-the-compaction x",
    ] {
        programs.go_etcdctl(&endpoint).ok(&Vec::from_iter(line.split(' ')));
    }
    archived(&endpoint);
    let log = |flags: &[&str]| archive.run("log", flags).expect_success();

    let changes: Vec<Value> = serde_json::from_str(&log(&["--prefix=/app/", "-w", "json"])).unwrap();
    let brief = |it: &Value| json!([it["revision"], it["request"], it["user"], it["put"], it["deleted"]]);
    let expected =
        [json!([2, "put", "", 1, 0]), json!([3, "put", "", 1, 0]), json!([5, "delete", "root", 0, 2])];
    assert_eq!(Vec::from_iter(changes.iter().map(brief)), expected);
    let since = format!("--since={}", changes[2]["time"].as_str().unwrap());
    assert_eq!(log(&[&since]).lines().count(), 3);
    assert!(log(&["--deletes"]).ends_with(": delete by \"root\": 0 put, 3 deleted: \"/app/\\x1b[2J\" ...\n"));
    for format in ["simple", "table", "fields", "json"] {
        let output = log(&["--keys", "-w", format]);
        assert!(
            !output.contains("hunter2") && !output.contains("aHVudGVyMg") && !output.contains('\u{1b}'),
            "{output}"
        );
    }
    assert!(log(&["--values"]).contains("put \"/app/a\" = \"hunter2\""));
}
