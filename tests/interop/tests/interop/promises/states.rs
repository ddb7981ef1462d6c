//! A seal, a lost Raft log and a release marker keep their meaning. `tests/compat/record_states.sh` made the fixtures.

use super::{archive_url, dump, fixture, unpack_file};
use interop::{MemberSlot, Outcome, Programs, Server, free_ports, wait_until};
use std::process::Command;

const RELEASE: &str = "0.4.0";

/// The unpacked members of one fixture.
struct Recorded {
    programs: Programs,
    slot: MemberSlot,
}

impl Recorded {
    fn unpack(name: &str) -> Option<Self> {
        let programs = Programs::find(&["etcd", "etcdctl", "etcdutl"])?;
        let slot = unpack_file(&programs, &fixture(RELEASE, &format!("{name}.tar.gz")));
        Some(Self { programs, slot })
    }

    fn spawn(&self, name: &str, flags: &[&str]) -> RecordedMember<'_> {
        let [url] = free_ports().map(|port| format!("http://127.0.0.1:{port}"));
        let (peer, mut etcd) = (format!("unix://{name}:0"), Command::new(self.programs.path("etcd")));
        etcd.current_dir(self.slot.path()).args(["--name", name, "--data-dir", name]);
        etcd.args(["--listen-client-urls", &url, "--advertise-client-urls", &url]);
        etcd.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]).args(flags);
        RecordedMember { programs: &self.programs, server: Server::spawn(etcd, self.slot.path()), url }
    }

    fn start(&self, name: &str, flags: &[&str]) -> RecordedMember<'_> {
        let mut member = self.spawn(name, flags);
        member.server.wait_until_ready();
        member
    }
}

struct RecordedMember<'a> {
    programs: &'a Programs,
    server: Server,
    url: String,
}

impl RecordedMember<'_> {
    fn run(&self, arguments: &[&str]) -> Outcome {
        self.programs
            .etcdctl(&self.url)
            .run(&[&["--user=root:secret", "--command-timeout=60s"], arguments].concat())
    }

    fn assert_is_sealed(&self) {
        let put = self.run(&["put", "k", "v"]);
        assert!(put.code() != 0 && put.stderr.contains("is sealed"), "{put:?}");
        assert_eq!(self.run(&["get", "app/a", "--consistency=s"]).expect_success(), "app/a\n4\n");
    }

    fn assert_serves(&self, recorded: &str) {
        let expected = std::fs::read_to_string(fixture(RELEASE, recorded)).expect("the fixture exists");
        assert_eq!(dump(self.programs, &self.url), expected);
        self.run(&["put", "k", "v"]).expect_success();
    }
}

#[test]
fn promise_a_released_seal_holds_until_the_switchover_is_aborted() {
    let Some(recorded) = Recorded::unpack("sealed") else { return };
    let primary = recorded.start("m1", &[]);
    primary.assert_is_sealed();
    let [stopped_standby] = free_ports().map(|port| format!("127.0.0.1:{port}"));
    primary
        .run(&["standby", "switchover", "--abort", "--force", "--standby", &stopped_standby])
        .expect_success();
    primary.assert_serves("snapshot.txt");
}

#[test]
fn promise_a_released_switchover_can_be_finished() {
    let Some(recorded) = Recorded::unpack("sealed") else { return };
    let url = archive_url(&recorded.slot, "archive");
    let primary = recorded.start("m1", &["--backup-url", &url, "--backup-max-lag=250ms"]);
    let standby = recorded.start("m2", &["--standby-url", &url]);
    primary.run(&["standby", "switchover", "--standby", &standby.url]).expect_success();
    primary.assert_is_sealed();
    standby.assert_serves("snapshot.txt");
}

#[test]
fn promise_a_released_handover_is_final() {
    let Some(recorded) = Recorded::unpack("handed-over") else { return };
    let [old_primary, promoted] = ["m1", "m2"].map(|name| recorded.start(name, &[]));
    let abort = old_primary.run(&["standby", "switchover", "--abort", "--standby", &promoted.url]);
    assert!(abort.code() != 0 && abort.stderr.contains("handed over"), "{abort:?}");
    old_primary.assert_is_sealed();
    promoted.assert_serves("snapshot.txt");
}

/// m3 has lost a write that m1 never had. With the vote of m3, m1 would lead without it.
#[test]
fn promise_a_released_recovering_member_waits_for_a_quorum_of_the_others() {
    let Some(recorded) = Recorded::unpack("recovering") else { return };
    let [_stale, mut recovering] = ["m1", "m3"].map(|name| recorded.spawn(name, &[]));
    recovering.server.wait_for("waiting to recover the lost Raft log");
    let _current = recorded.start("m2", &[]);
    wait_until("m3 has recovered", || !recorded.slot.path().join("m3/member/recovering").exists());
    recovering.server.wait_until_ready();
    recovering.assert_serves("recovering.txt");
}

#[test]
fn promise_a_released_marker_decides_how_an_entry_is_applied() {
    let Some(recorded) = Recorded::unpack("marker") else { return };
    let url = archive_url(&recorded.slot, "archive");
    let restored = recorded.start("m1", &["--initial-restore-url", &url, "--initial-cluster=m1=unix://m1:0"]);
    assert_eq!(restored.run(&["get", "nested"]).expect_success(), "nested\n\n");
}
