//! Outputs that hang, fill up or vanish. Each request is written or counted in a gap, and none fails.

use super::{count, parse, read};
use interop::http::send;
use interop::{MemberSlot, Programs, Server, metric, ours, skip, wait_until};
use serde_json::{Value, json};
use std::fs;
use std::io::Read as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::process::Command;

/// Puts a key of `3 * size` zeros, whose line has about `36 * size` bytes, up to 12 KiB.
pub(super) fn put(slot: &MemberSlot, times: usize, size: usize) {
    for _ in 0..times {
        let body = json!({"key": "AAAA".repeat(size)}).to_string();
        assert_eq!(send(&slot.endpoint(), "POST /v3/kv/put", &[], &body).status, "200");
    }
}

pub(super) fn settle(slot: &MemberSlot) {
    wait_until("the queue is empty", || metric(&slot.endpoint(), "oxetcd_audit_queued_lines") == 0.0);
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
    let slot = MemberSlot::new("audit-pipe");
    let pipe = slot.path().join("pipe");
    programs.run_command(Command::new("mkfifo").arg(&pipe)).expect_success();
    let server = slot.start(&ours("etcd"), &["--audit-log", pipe.to_str().unwrap(), "--unsafe-no-fsync"]);
    put(&slot, 750, 340);
    let (dropped, reader) = (
        metric(&slot.endpoint(), "oxetcd_audit_dropped_lines_total") as usize,
        std::thread::spawn(move || read(&pipe)),
    );
    settle(&slot);
    put(&slot, 1, 1);
    server.stop();
    assert!(dropped > 0);
    assert_eq!(account(&parse(&reader.join().unwrap())), (751, dropped));
}

#[test]
fn a_full_volume_leaves_whole_lines_and_a_gap() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    if !Command::new("unshare").args(["-rm", "true"]).status().is_ok_and(|it| it.success()) {
        return skip("user namespaces are needed");
    }
    // On the volume of the data directory, the member's reserve is the limit.
    for (shares_volume, size, filler) in [(false, "1m", "900K"), (true, "512m", "300M")] {
        let slot = MemberSlot::new("audit-full");
        let volume = slot.path().join("volume");
        let data = if shares_volume { volume.join("data") } else { slot.data() };
        let etcd = slot.command_on(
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
        let mut server = Server::start(command, slot.path());
        let volume = PathBuf::from(format!("/proc/{}/root{}", server.id(), volume.display()));
        settle(&slot);
        assert!(
            Command::new("fallocate")
                .args(["-l", filler])
                .arg(volume.join("filler"))
                .status()
                .unwrap()
                .success()
        );
        put(&slot, 50, 200);
        settle(&slot);
        server.wait_for("dropping audit lines");
        fs::remove_file(volume.join("filler")).unwrap();
        let text = || read(&volume.join("audit.log"));
        wait_until("the gap is recorded without another request", || {
            text().lines().last().is_some_and(|it| it.contains("AuditGap"))
        });
        put(&slot, 1, 1);
        settle(&slot);
        assert_eq!(
            account(&parse(&text())),
            (51, metric(&slot.endpoint(), "oxetcd_audit_dropped_lines_total") as usize)
        );
    }
}

#[test]
fn rotation_keeps_the_newest_lines_and_follows_the_path() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-rotation");
    let (dir, moved) = (slot.path().join("logs"), slot.path().join("moved"));
    let log = dir.join("audit.log");
    fs::create_dir(&dir).unwrap();
    fs::write(&log, "{\"torn").unwrap();
    // The clock was once far ahead.
    for day in 1..3 {
        fs::write(dir.join(format!("audit-2999-01-0{day}T00-00-00.000.log")), "").unwrap();
    }
    let flags =
        ["--audit-log", log.to_str().unwrap(), "--audit-log-max-bytes=65536", "--audit-log-max-files=2"];
    let _server = slot.start(&ours("etcd"), &flags);
    wait_until("the start is recorded", || read(&log).ends_with("}\n"));
    assert_eq!(parse(read(&log).strip_prefix("{\"torn\n").unwrap())[0]["method"], "AuditStart");
    put(&slot, 40, 200);
    settle(&slot);
    let files =
        || std::collections::BTreeSet::from_iter(fs::read_dir(&dir).unwrap().map(|it| it.unwrap().path()));
    wait_until("old files are deleted", || files().len() == 3);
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
        put(&slot, 1, 1);
        settle(&slot);
        let methods =
            ["AuditDeleted", "Put"].map(|method| count(&parse(&read(&log)), &json!({"method": method})));
        assert_eq!(methods, [usize::from(is_deleted), 1]);
    }
}

#[test]
fn a_wrong_path_or_size_is_rejected_before_any_data_is_written() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-flags");
    let database = format!("--audit-log={}/member/snap/db", slot.data().display());
    for (flags, error) in [
        (&[&*database][..], "collides with the member's WAL or database"),
        (&["--audit-log=/dev/null/audit.log"], "cannot open --audit-log"),
        (&["--audit-log=stdout", "--audit-log-max-bytes=100"], "bytes from 65536 up"),
        (&["--audit-level=all"], "needs --audit-log"),
        (&["--audit-exclude-users=node"], "needs --audit-log"),
        (&["--audit-log=stdout", "--audit-exclude-prefixes=/a/,"], "has an empty item"),
    ] {
        let outcome = programs.run_command(&mut slot.command(&ours("etcd"), flags));
        assert!(outcome.code() != 0 && outcome.stderr.contains(error), "{outcome:?}");
        assert!(!slot.data().join("member").exists());
    }
}

#[test]
fn a_start_is_recorded_before_the_gap_that_follows_it() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-start");
    let log = slot.path().join("audit.log");
    std::os::unix::fs::symlink("/dev/full", &log).unwrap();
    let server = slot.start(&ours("etcd"), &["--audit-log", log.to_str().unwrap()]);
    put(&slot, 3, 1);
    settle(&slot);
    fs::remove_file(&log).unwrap();
    assert!(server.end_with(rustix::process::Signal::TERM).1.contains("the audit log lacks lines"));
    let lines = parse(&read(&log));
    assert_eq!(
        Vec::from_iter(lines.iter().map(|line| &line["method"])),
        ["AuditStart", "AuditGap", "AuditStop"]
    );
    assert_eq!(account(&lines), (3, 3));
}

#[test]
fn a_fifo_keeps_its_lines_for_the_next_reader() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-fifo");
    let pipe = slot.path().join("pipe");
    programs.run_command(Command::new("mkfifo").arg(&pipe)).expect_success();
    let flags = rustix::fs::OFlags::NONBLOCK.bits().cast_signed();
    let hung = fs::File::options().read(true).custom_flags(flags).open(&pipe).unwrap();
    let server = slot.start(&ours("etcd"), &["--audit-log", pipe.to_str().unwrap(), "--unsafe-no-fsync"]);
    put(&slot, 20, 1);
    settle(&slot);
    drop(hung);
    put(&slot, 20, 1);
    let reader = std::thread::spawn(move || read(&pipe));
    settle(&slot);
    server.stop();
    assert_eq!(account(&parse(&reader.join().unwrap())), (40, 0));
}

#[test]
fn a_non_blocking_pipe_that_the_server_log_shares_loses_and_tears_no_line() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-non-blocking");
    let (mut reader, writer) = std::io::pipe().unwrap();
    rustix::io::ioctl_fionbio(&writer, true).unwrap();
    let flags = ["--audit-log=stdout", "--unsafe-no-fsync", "--log-level=debug"];
    let mut etcd = slot
        .command(&ours("etcd"), &flags)
        .stdout(writer.try_clone().unwrap())
        .stderr(writer)
        .spawn()
        .unwrap();
    let reading = std::panic::catch_unwind(|| {
        wait_until("it serves", || std::net::TcpStream::connect(slot.endpoint()).is_ok());
        put(&slot, 40, 200);
        let reading = std::thread::spawn(move || {
            let mut text = String::new();
            reader.read_to_string(&mut text).map(|_| text)
        });
        settle(&slot);
        reading
    });
    rustix::process::kill_process(rustix::process::Pid::from_child(&etcd), rustix::process::Signal::TERM)
        .unwrap();
    etcd.wait().unwrap();
    let mut lines = parse(&reading.unwrap().join().unwrap().unwrap());
    lines.retain(|line| line["seq"].is_u64());
    assert_eq!(account(&lines), (40, 0));
}

#[test]
fn lines_go_to_the_renamed_file_until_the_new_one_can_be_opened() {
    let Some(_) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("audit-logrotate");
    let [log, old] = ["audit.log", "audit.log.1"].map(|name| slot.path().join(name));
    let server =
        slot.start(&ours("etcd"), &["--audit-log", log.to_str().unwrap(), "--audit-log-max-bytes=0"]);
    put(&slot, 1, 1);
    settle(&slot);
    // Unlike a file of another user, a directory stops root too.
    fs::create_dir(&old).unwrap();
    rustix::fs::renameat_with(
        rustix::fs::CWD,
        &log,
        rustix::fs::CWD,
        &old,
        rustix::fs::RenameFlags::EXCHANGE,
    )
    .unwrap();
    put(&slot, 2, 1);
    settle(&slot);
    fs::remove_dir(&log).unwrap();
    put(&slot, 1, 1);
    server.stop();
    assert_eq!(account(&parse(&read(&old))), (3, 0));
    assert_eq!(account(&parse(&(read(&old) + &read(&log)))), (4, 0));
}

#[test]
fn a_member_does_not_start_with_a_log_on_a_read_only_mount() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    if !Command::new("unshare").args(["-rm", "true"]).status().is_ok_and(|it| it.success()) {
        return skip("user namespaces are needed");
    }
    let slot = MemberSlot::new("audit-read-only");
    let volume = slot.path().join("volume");
    let etcd = slot.command(&ours("etcd"), &["--audit-log", volume.join("audit.log").to_str().unwrap()]);
    let script = "mkdir $0 && mount -t tmpfs none $0 && touch $0/audit.log && mount -o remount,bind,ro $0 && exec \"$@\"";
    let mut command = Command::new("unshare");
    command.args(["-rm", "sh", "-c", script]).arg(&volume).arg(etcd.get_program()).args(etcd.get_args());
    let outcome = programs.run_command(&mut command);
    assert!(outcome.code() != 0 && outcome.stderr.contains("ReadWritePaths="), "{outcome:?}");
}

#[test]
fn every_file_of_a_filtered_log_begins_with_the_filter() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("audit-filter");
    let dir = slot.path().join("logs");
    let log = format!("--audit-log={}/audit.log", dir.display());
    let server =
        slot.start(&ours("etcd"), &[&log, "--audit-log-max-bytes=65536", "--audit-exclude-prefixes=/a/,/b/"]);
    put(&slot, 20, 200);
    for command in ["put /a/1 v", "put /b/1 v", "del --prefix /a/", "put /c v", "del --prefix /"] {
        programs.etcdctl(&slot.endpoint()).ok_line(command);
    }
    server.stop();
    let files = Vec::from_iter(fs::read_dir(&dir).unwrap().map(|file| parse(&read(&file.unwrap().path()))));
    assert!(
        files.len() > 1 && files.iter().all(|lines| lines[0]["exclude_prefixes"] == json!(["/a/", "/b/"]))
    );
    let lines = files.concat();
    assert_eq!([22, 23, 24, 25].map(|revision| count(&lines, &json!({"revision": revision}))), [0, 0, 0, 1]);
    assert_eq!(count(&lines, &json!({"deleted": ["/b/1", "/c"]})), 1);
}
