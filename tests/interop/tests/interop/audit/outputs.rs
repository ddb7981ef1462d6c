//! Outputs that hang, fill up or vanish. Each request is written or counted in a gap, and none fails.

use super::{count, parse, read, until};
use crate::monitoring::{get, send};
use interop::{Place, Programs, Server, ours, skip};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// Puts a key of `3 * size` zeros, whose line has about `36 * size` bytes.
fn put(place: &Place, times: usize, size: usize) {
    for _ in 0..times {
        let body = json!({"key": "AAAA".repeat(size)}).to_string();
        assert_eq!(send(&place.endpoint(), "POST /v3/kv/put", &[], &body).status, "200");
    }
}

fn metric(place: &Place, name: &str) -> usize {
    let page = get(&place.endpoint(), "/metrics").body;
    page.lines()
        .find_map(|line| line.strip_prefix(&format!("oxetcd_audit_{name} "))?.parse().ok())
        .expect(name)
}

fn settle(place: &Place) {
    until("the queue is empty", || metric(place, "queued_lines") == 0);
}

/// Checks that each gap counts exactly the revisions that are missing at its place. Returns the number of all puts and of the dropped ones.
fn account(lines: &[Value]) -> (usize, usize) {
    let (mut puts, mut dropped) = (0, 0);
    for line in lines {
        if let Some(missing) = line["dropped"].as_u64() {
            (puts, dropped) = (puts + missing as usize, dropped + missing as usize);
        } else if line["method"] == "Put" {
            puts += 1;
            assert_eq!(line["revision"], puts + 1);
        }
    }
    (puts, dropped)
}

#[test]
fn a_pipe_without_a_reader_costs_only_counted_lines() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let place = Place::new("audit-pipe");
    let pipe = place.path().join("pipe");
    programs.run_command(Command::new("mkfifo").arg(&pipe)).expect_success();
    let server = place.start(&ours("etcd"), &["--audit-log", pipe.to_str().unwrap(), "--unsafe-no-fsync"]);
    put(&place, 250, 1300);
    let (dropped, reader) = (metric(&place, "dropped_lines_total"), std::thread::spawn(move || read(&pipe)));
    settle(&place);
    put(&place, 1, 1);
    server.stop();
    assert!(dropped > 0);
    assert_eq!(account(&parse(&reader.join().unwrap())), (251, dropped));
}

#[test]
fn a_full_volume_leaves_whole_lines_and_a_gap() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    if !Command::new("unshare").args(["-rm", "true"]).status().is_ok_and(|it| it.success()) {
        return skip("user namespaces are needed");
    }
    // On the volume of the data directory, the member's reserve is the limit.
    for (shares_volume, size, filler) in [(false, "1m", "900K"), (true, "512m", "300M")] {
        let place = Place::new("audit-full");
        let volume = place.path().join("volume");
        let data = if shares_volume { volume.join("data") } else { place.data() };
        let etcd = place.command_on(
            &ours("etcd"),
            &data,
            &["--audit-log", volume.join("audit.log").to_str().unwrap()],
        );
        let mut command = Command::new("unshare");
        command.args([
            "-rm",
            "sh",
            "-c",
            &format!("mkdir $0 && mount -t tmpfs -o size={size} none $0 && exec \"$@\""),
        ]);
        command.arg(&volume).arg(etcd.get_program()).args(etcd.get_args());
        let mut server = Server::start(command, place.path());
        let volume = PathBuf::from(format!("/proc/{}/root{}", server.id(), volume.display()));
        settle(&place);
        assert!(
            Command::new("fallocate")
                .args(["-l", filler])
                .arg(volume.join("filler"))
                .status()
                .unwrap()
                .success()
        );
        put(&place, 50, 200);
        settle(&place);
        server.wait_for("dropping audit lines");
        fs::remove_file(volume.join("filler")).unwrap();
        let text = || read(&volume.join("audit.log"));
        until("the gap is recorded without another request", || {
            text().lines().last().is_some_and(|it| it.contains("AuditGap"))
        });
        put(&place, 1, 1);
        settle(&place);
        assert_eq!(account(&parse(&text())), (51, metric(&place, "dropped_lines_total")));
    }
}

#[test]
fn rotation_keeps_the_newest_lines_and_follows_the_path() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let place = Place::new("audit-rotation");
    let (dir, moved) = (place.path().join("logs"), place.path().join("moved"));
    let log = dir.join("audit.log");
    fs::create_dir(&dir).unwrap();
    fs::write(&log, "{\"torn").unwrap();
    // The clock was once far ahead.
    for day in 1..3 {
        fs::write(dir.join(format!("audit-2999-01-0{day}T00-00-00.000.log")), "").unwrap();
    }
    let flags =
        ["--audit-log", log.to_str().unwrap(), "--audit-log-max-bytes=65536", "--audit-log-max-files=2"];
    let _server = place.start(&ours("etcd"), &flags);
    until("the start is recorded", || read(&log).ends_with("}\n"));
    assert_eq!(parse(read(&log).strip_prefix("{\"torn\n").unwrap())[0]["method"], "AuditStart");
    put(&place, 40, 200);
    settle(&place);
    let files =
        || std::collections::BTreeSet::from_iter(fs::read_dir(&dir).unwrap().map(|it| it.unwrap().path()));
    until("old files are deleted", || files().len() == 3);
    let texts = Vec::from_iter(files().iter().map(|file| read(file)));
    assert!(texts.iter().all(|text| (1..=65536).contains(&text.len())));
    let kept = parse(&texts.concat());
    assert!(kept.iter().rev().zip((2..=41).rev()).all(|(line, revision)| line["revision"] == revision));

    let changes: [(&dyn Fn() -> _, _); 3] = [
        (&|| fs::rename(&log, &moved), false),
        (&|| fs::remove_file(&log), true),
        (&|| fs::write(&log, ""), true),
    ];
    for (change, is_deleted) in changes {
        change().unwrap();
        put(&place, 1, 1);
        settle(&place);
        let methods =
            ["AuditDeleted", "Put"].map(|method| count(&parse(&read(&log)), &json!({"method": method})));
        assert_eq!(methods, [usize::from(is_deleted), 1]);
    }
}

#[test]
fn a_wrong_path_or_size_is_rejected_before_any_data_is_written() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let place = Place::new("audit-flags");
    let database = format!("--audit-log={}/member/snap/db", place.data().display());
    for (flags, error) in [
        (&[&*database][..], "collides with the member's WAL or database"),
        (&["--audit-log=/dev/null/audit.log"], "cannot open --audit-log"),
        (&["--audit-log=stdout", "--audit-log-max-bytes=100"], "bytes from 65536 up"),
        (&["--audit-level=all"], "needs --audit-log"),
    ] {
        let outcome = programs.run_command(&mut place.command(&ours("etcd"), flags));
        assert!(outcome.code() != 0 && outcome.stderr.contains(error), "{outcome:?}");
        assert!(!place.data().join("member").exists());
    }
}

#[test]
fn a_start_is_recorded_before_the_gap_that_follows_it() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let place = Place::new("audit-start");
    let log = place.path().join("audit.log");
    std::os::unix::fs::symlink("/dev/full", &log).unwrap();
    let server = place.start(&ours("etcd"), &["--audit-log", log.to_str().unwrap()]);
    put(&place, 3, 1);
    settle(&place);
    fs::remove_file(&log).unwrap();
    assert!(server.end_with(rustix::process::Signal::TERM).1.contains("the audit log lacks lines"));
    let lines = parse(&read(&log));
    assert_eq!(
        Vec::from_iter(lines.iter().map(|line| &line["method"])),
        ["AuditStart", "AuditGap", "AuditStop"]
    );
    assert_eq!(account(&lines), (3, 3));
}
