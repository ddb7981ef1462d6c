//! What cannot be served is refused: one line that says which and why, status 1, nothing touched.

use interop::{MemberSlot, Outcome, Programs, Server, contents, ours, skip};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

/// The one line with which the program ended, as JSON.
fn fatal_line(outcome: &Outcome) -> serde_json::Value {
    let text = format!("{}{}", outcome.stdout, outcome.stderr);
    let lines =
        text.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}")));
    let mut fatal: Vec<serde_json::Value> =
        lines.filter(|line: &serde_json::Value| line["level"] == "fatal").collect();
    assert_eq!(fatal.len(), 1, "one line says it:\n{text}");
    fatal.remove(0)
}

/// Starts ours with `command`; it must end with status 1 and a line that contains each of `reasons`.
#[track_caller]
fn check_refused(programs: &Programs, mut command: Command, reasons: &[&str]) {
    let outcome = programs.run_command(&mut command);
    assert_eq!(outcome.code(), 1, "{outcome:?}");
    let error = fatal_line(&outcome)["error"].as_str().expect("the line has an error").to_owned();
    for reason in reasons {
        assert!(error.contains(reason), "no {reason:?} in {error:?}");
    }
}

/// As [`check_refused`] for the directory of `slot`, of which nothing may be touched.
#[track_caller]
fn check_untouched(programs: &Programs, slot: &MemberSlot, reason: &str) {
    let before = contents(&slot.data());
    let data = slot.data();
    check_refused(
        programs,
        slot.command(&ours("etcd"), &[]),
        &[reason, data.to_str().expect("the path is text")],
    );
    assert!(contents(&slot.data()) == before, "{reason}: something was touched");
}

#[test]
fn a_directory_in_use_is_waited_for_unless_the_port_is_in_use_too() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7"]) else { return };
    let slot = MemberSlot::new("in-use");
    let elsewhere = MemberSlot::new("in-use-elsewhere");
    for program in [programs.path("etcd-3.7"), ours("etcd")] {
        let server = slot.start(&program, &[]);
        let command = elsewhere.command_on(&ours("etcd"), &slot.data(), &[]);
        check_refused(&programs, slot.command(&ours("etcd"), &[]), &["address already in use"]);
        let mut successor = Server::spawn(command, elsewhere.path());
        successor.wait_for("db file is flocked by another process");
        server.stop();
        successor.wait_until_ready();
        successor.stop();
    }
}

#[test]
fn a_port_in_use_is_refused_before_a_directory_is_made() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    for is_client in [true, false] {
        let slot = MemberSlot::new("port");
        let address = if is_client { slot.endpoint() } else { slot.peer() };
        let _taken = TcpListener::bind(&address).expect("the port is free until now");
        let reason = format!("listen tcp {address}: bind: address already in use");
        check_refused(&programs, slot.command(&ours("etcd"), &[]), &[&reason]);
        assert!(!slot.data().exists(), "a data directory was made");
    }
}

#[test]
fn a_directory_without_permission_is_refused() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("permission");
    let (data, mode) = (slot.path().join("locked/data"), std::os::unix::fs::PermissionsExt::from_mode(0o500));
    std::fs::create_dir(slot.path().join("locked")).expect("a directory can be made");
    std::fs::set_permissions(slot.path().join("locked"), mode).expect("its mode can be set");
    let mut command = slot.command_on(&ours("etcd"), &data, &[]);
    if rustix::process::getuid().is_root() {
        // Without this capability, file modes apply to root too.
        let server = std::mem::replace(&mut command, Command::new("setpriv"));
        command.args(["--bounding-set=-dac_override", "--inh-caps=-dac_override"]);
        command.arg(server.get_program()).args(server.get_args());
    }
    check_refused(&programs, command, &["locked", "ermission denied"]);
}

/// On a file system of its own, which only root can mount.
#[test]
fn a_full_disk_is_refused_and_a_disk_that_fills_up_stops_the_member_without_loss() {
    let Some(programs) = Programs::find(&["etcd", "probe", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("full");
    let mount = slot.path().join("disk");
    std::fs::create_dir(&mount).expect("a directory can be made");
    let mounted = |size: &str| {
        let arguments = ["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs"];
        Command::new("mount").args(arguments).arg(&mount).output().is_ok_and(|output| output.status.success())
    };
    if !mounted("1m") {
        return skip("no file system can be mounted here");
    }
    let unmount = Unmount(&mount);
    let data = mount.join("data");
    check_refused(&programs, slot.command_on(&ours("etcd"), &data, &[]), &["no space left on device"]);
    drop(unmount);

    assert!(mounted("80m"));
    let _unmount = Unmount(&mount);
    let mut server = Server::start(slot.command_on(&ours("etcd"), &data, &[]), slot.path());
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let value = "v".repeat(1 << 20);
    let mut acknowledged = 0;
    while etcdctl.run_with_input(&["put", &format!("k{acknowledged}")], &value).code() == 0 {
        acknowledged += 1;
        assert!(acknowledged < 200, "the disk never fills up");
    }
    assert!(acknowledged > 0);
    let status = server.wait();
    assert_eq!(status.code(), Some(1), "{status}");
    assert!(server.log().contains("after a fatal error"), "{}", server.log());
    // More room: everything acknowledged is there.
    let remount = ["-o", "remount,size=400m"];
    assert!(Command::new("mount").args(remount).arg(&mount).status().is_ok_and(|status| status.success()));
    let server = Server::start(slot.command_on(&ours("etcd"), &data, &[]), slot.path());
    let outcome = etcdctl.run(&["get", "k", "--prefix", "--keys-only"]);
    let keys = outcome.expect_success();
    for number in 0..acknowledged {
        assert!(keys.lines().any(|line| line == format!("k{number}")), "k{number} is lost");
    }
    server.stop();
}

/// Takes a mount away again, also after a failure.
pub(crate) struct Unmount<'a>(pub &'a Path);

impl Drop for Unmount<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0).status();
    }
}

#[test]
fn a_damaged_file_is_refused_with_its_name() {
    let Some(programs) = Programs::find(&["etcd", "probe", "etcdctl-3.7", "etcdutl-3.7"]) else { return };
    let slot = MemberSlot::new("damage");
    // Restored, so that its WAL cannot repair it.
    let (server, backup) = (slot.start(&ours("etcd"), &[]), slot.path().join("backup").display().to_string());
    programs.go_etcdctl(&slot.endpoint()).ok(&["snapshot", "save", &backup]);
    server.stop();
    std::fs::remove_dir_all(slot.data()).expect("it exists");
    programs
        .run("etcdutl-3.7", &["snapshot", "restore", &backup, "--data-dir", &slot.data().to_string_lossy()])
        .expect_success();
    let server = slot.start(&ours("etcd"), &[]);
    programs.probe(&["fill", "--endpoint", &slot.endpoint(), "--seed", "9"]);
    server.stop();
    let log = "member/wal/0000000000000000-0000000000000000.wal";
    // The middle of a record; both metas; a page that the newest root reaches.
    for (file, slots) in [(log, &[1500..1504, 1504..1510][..]), ("member/snap/db", &[24..28, 4120..4124])] {
        let path = slot.data().join(file);
        let whole = std::fs::read(&path).expect("the file can be read");
        let mut damaged = whole.clone();
        for slot in slots {
            damaged[slot.clone()].iter_mut().for_each(|byte| *byte ^= 0xff);
        }
        std::fs::write(&path, damaged).expect("the file can be written");
        check_untouched(&programs, &slot, file.rsplit('/').next().unwrap_or(file));
        std::fs::write(&path, whole).expect("the file can be written");
    }
    slot.start(&ours("etcd"), &[]).stop();
}
