//! `etcdutl analyze` on the files of Go etcd and oxetcd.

use interop::{MemberSlot, Outcome, Programs, contents};
use serde_json::{Value, json};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

const FAST: &[&str] = &["--heartbeat-interval=10", "--election-timeout=100"];
const VALUE: &str = "a-value-never-to-be-shown";

fn analyze(programs: &Programs, path: &Path, flags: &[&str]) -> Outcome {
    programs.run("etcdutl", &[&["analyze", path.to_str().expect("a scratch path is text")], flags].concat())
}

/// Prefix, keys and revisions of each row.
fn rows(analysis: &Value) -> Value {
    let rows = analysis["prefixes"].as_array().into_iter().flatten();
    rows.map(|row| json!([row["prefix"], row["keys"], row["revisions"]])).collect()
}

#[test]
fn every_release_s_database_and_snapshot_are_summed_up_by_prefix() {
    let servers = ["etcd", "etcd-3.4", "etcd-3.5", "etcd-3.6", "etcd-3.7"];
    let Some(programs) = Programs::find(&[&servers[..], &["etcdutl", "etcdctl-3.7"]].concat()) else {
        return;
    };
    for name in servers {
        let slot = MemberSlot::new(&format!("analyze-{name}"));
        let server = slot.start(&programs.path(name), FAST);
        let (pod, large) = ("/registry/pods/prod/web", VALUE.repeat(100));
        for (key, value) in
            [(pod, &*large), (pod, &large), (pod, &large), ("/gone/a", VALUE), ("\x1b[2J", "")]
        {
            programs.go_etcdctl(&slot.endpoint()).ok(&["put", key, value]);
        }
        programs.go_etcdctl(&slot.endpoint()).ok(&["del", "/gone/a"]);
        programs.go_etcdctl(&slot.endpoint()).ok(&["compaction", "--physical", "3"]);
        let snapshot = slot.path().join("snapshot");
        programs.go_etcdctl(&slot.endpoint()).ok(&["snapshot", "save", snapshot.to_str().unwrap()]);
        server.stop();
        std::fs::set_permissions(&snapshot, std::fs::Permissions::from_mode(0o400)).unwrap();

        let before = contents(&slot.data());
        let json = |path: &Path, flags: &[&str]| -> Value {
            serde_json::from_str(&analyze(&programs, path, &[flags, &["-w=json"]].concat()).expect_success())
                .unwrap()
        };
        for path in [&snapshot, &slot.data(), &slot.data().join("member/snap/db")] {
            let found = json(path, &[]);
            let expected = json!([["/registry/pods/", 1, 2], ["/gone/", 0, 2], [r"\x1b[", 1, 1]]);
            assert_eq!(rows(&found), expected, "{name}");
            assert_eq!(
                [&found["revision"], &found["compactRevision"], &found["total"]["revisions"]],
                [7, 3, 5]
            );
            // Key, value, three revision numbers, and their protobuf framing.
            let record = pod.len() + large.len() + 11;
            assert_eq!(
                [&found["prefixes"][0]["liveBytes"], &found["prefixes"][0]["totalBytes"]],
                [record, 2 * record]
            );
        }
        let narrowed = json(&snapshot, &["--prefix=/registry/pods/", "--depth=1"]);
        assert_eq!(rows(&narrowed), json!([["/registry/pods/prod/", 1, 2]]));
        assert_eq!(json(&snapshot, &["--limit=1"])["more"]["prefixes"], 2);
        for format in ["-w=simple", "-w=table", "-w=json"] {
            let text = analyze(&programs, &snapshot, &[format]).expect_success();
            assert!(text.contains("members") && !text.contains(VALUE) && !text.contains('\x1b'), "{text}");
        }
        assert!(contents(&slot.data()) == before);
    }
}

#[test]
fn unusable_files_are_rejected_with_cause_and_remedy() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("analyze-errors");
    let rejected = |path: &Path, cause: &str| {
        let outcome = analyze(&programs, path, &["--timeout=1ms"]);
        assert!(
            outcome.code() == 1 && outcome.stdout.is_empty() && outcome.stderr.contains(cause),
            "{outcome:?}"
        );
    };
    let (server, file) = (slot.start(&programs.path("etcd"), FAST), slot.path().join("file"));
    programs.go_etcdctl(&slot.endpoint()).ok(&["put", "key-to-find", &VALUE.repeat(100)]);
    programs.go_etcdctl(&slot.endpoint()).ok(&["snapshot", "save", file.to_str().unwrap()]);
    rejected(&slot.data(), "in use by another process; stop the member");
    server.stop();
    rejected(&slot.path().join("missing"), "no such file");

    let good = std::fs::read(&file).unwrap();
    let mut bad_record = good.clone();
    // The length of the key.
    (1..good.len())
        .filter(|at| good[*at..].starts_with(b"key-to-find"))
        .for_each(|at| bad_record[at - 1] = 0xff);
    // Without the meta digests, as Go etcd leaves a file.
    let mut without_digests = bad_record.clone();
    [0x50, 0x1050].into_iter().for_each(|at| without_digests[at..at + 16].fill(0));
    let files: [(&[u8], _); 5] = [
        (b"", "not an etcd database"),
        (&[b'x'; 20_000], "not an etcd database"),
        (&good[..9000], "truncated or corrupt"),
        (&bad_record, "checksum mismatch"),
        (&without_digests, "a revision is malformed"),
    ];
    for (bytes, cause) in files {
        std::fs::write(&file, bytes).unwrap();
        rejected(&file, cause);
    }
}
