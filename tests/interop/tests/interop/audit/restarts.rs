//! What the next start records, and the manual's recipes on such a log.

use super::outputs::{put, settle};
use super::{count, lines_of, read};
use interop::http::send;
use interop::{MemberSlot, Programs, ours, skip};
use serde_json::json;
use std::fs;
use std::process::Command;

/// Written by oxetcd 0.5.0.
const OLD_LOG: &str = r#"{"time":"2027-01-08T10:00:00.000000Z","member":"m1","method":"AuditStart","level":"writes"}
{"time":"2027-01-08T10:00:01.000000Z","member":"m1","address":"127.0.0.1:5000","via":"grpc","method":"Put","ranges":[{"op":"put","key":"k"}],"result":"ok","revision":2,"put":["k"]}
{"time":"2027-01-08T10:00:02.000000Z","member":"m1","method":"LeaseExpired","result":"ok","lease":"0000000000000007","revision":3,"deleted":["k"],"deleted_omitted":5}
{"time":"2027-01-08T10:00:04.000000Z","member":"m1","method":"AuditGap","dropped":3,"since":"2027-01-08T10:00:03.000000Z","error":"the output is too slow"}
"#;

#[test]
fn a_start_records_a_gap_unless_the_previous_process_has_completed_the_log() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-restarts");
    let log = slot.path().join("audit.log");
    let run = |flags: &[&str], is_killed: bool| {
        let server = slot.start(&ours("etcd"), flags);
        put(&slot, 1, 1);
        if is_killed {
            settle(&slot);
            server.kill();
        } else {
            server.stop();
        }
        Vec::from_iter(lines_of(&log).into_iter().filter(|line| line["method"] == "AuditGap"))
    };
    let flags = ["--audit-log", log.to_str().unwrap()];
    assert!(run(&flags, false).is_empty());
    assert!(run(&flags, true).is_empty());
    let last = lines_of(&log).pop().unwrap();
    assert_eq!(Vec::from_iter(run(&flags, true).iter().map(|gap| &gap["since"])), [&last["time"]]);

    // As for a pipe, no earlier line tells.
    fs::remove_file(&log).unwrap();
    assert_eq!(run(&flags, false).len(), 1);

    run(&[], false);
    let gaps = run(&flags, false);
    assert_eq!((gaps.len(), count(&gaps, &json!({"after_revision": 5, "up_to_revision": 6}))), (2, 1));
}

#[test]
fn the_recipes_of_the_manual_read_old_torn_and_mixed_logs() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    if Command::new("jq").arg("--version").output().is_err() {
        return skip("jq is needed");
    }
    let slot = MemberSlot::new("audit-recipes");
    let log = slot.path().join("audit.log");
    fs::write(&log, format!("{OLD_LOG}a line of the server log\n17\n{{\"time\":\"2027-01-\0\0\0")).unwrap();
    let server = slot.start(&ours("etcd"), &["--audit-log", log.to_str().unwrap()]);
    for path in ["put", "put", "put", "deleterange"] {
        send(&slot.endpoint(), &format!("POST /v3/kv/{path}"), &[], r#"{"key":"aw=="}"#);
    }
    server.stop();
    // As journald's rate limit does.
    let kept = read(&log).lines().filter(|line| !line.contains(r#""seq":2,"#)).collect::<Vec<_>>().join("\n");
    fs::write(&log, kept + "\n").unwrap();

    let page = read(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/security.md").as_ref());
    let blocks = page.split("```sh\n").skip(1).map(|block| block.split_once("```").unwrap().0);
    let outputs = blocks.filter_map(|block| block.find("jq ").map(|at| &block[at..])).map(|recipe| {
        let mut bash = Command::new("bash");
        bash.args(["-euc", recipe.trim_end().trim_end_matches("done")]).current_dir(slot.path());
        let outcome = programs.run_command(bash.env("key", "k").env("lease", "0000000000000007"));
        assert_eq!(outcome.stderr, "", "{recipe}");
        outcome.expect_success()
    });
    let [deletions, lease, gaps, holes] = &Vec::from_iter(outputs)[..] else { panic!("test the new recipe") };
    assert!(deletions.starts_with("k 3 LeaseExpired - -\nk 5 DeleteRange - 127."), "{deletions}");
    assert_eq!([lease, gaps, holes].map(|output| output.lines().count()), [1, 2, 1], "{lease}{gaps}{holes}");
}
