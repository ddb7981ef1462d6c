//! `etcdctl make-mirror`: one cluster follows another.

use interop::{MemberSlot, Programs, Server, eventually, holds_within, ours};
use std::time::Duration;

/// How long the mirror may lag.
const LIMIT: Duration = Duration::from_secs(60);

/// Waits until `mirror` has the keys of `source` below `x/`, with `y/` in its place.
fn wait_until_equal(programs: &Programs, source: &MemberSlot, mirror: &MemberSlot) {
    let wanted = programs.go_etcdctl(&source.endpoint()).ok(&["get", "x/", "--prefix"]).replace("x/", "y/");
    eventually(|| {
        let found = programs.go_etcdctl(&mirror.endpoint()).ok(&["get", "y/", "--prefix"]);
        if found == wanted { Ok(()) } else { Err(format!("the mirror has {found} and not {wanted}")) }
    });
}

#[test]
fn a_mirror_follows_and_outlives_the_death_of_both_servers() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (source, mirror) = (MemberSlot::new("mirror-source"), MemberSlot::new("mirror"));
    let go = programs.path("etcd-3.7");
    let (mut source_server, mut mirror_server) = (source.start(&ours("etcd"), &[]), mirror.start(&go, &[]));
    let put = |key: &str, value: &str| programs.go_etcdctl(&source.endpoint()).ok(&["put", key, value]);
    (0..300).step_by(100).for_each(|number| _ = put(&format!("x/{number}"), "before"));
    put("other", "key");

    let mut command = programs.etcdctl(&source.endpoint()).command(&["make-mirror", &mirror.endpoint()]);
    command.args(["--prefix=x/", "--dest-prefix=y/", "--max-txn-ops=2"]);
    let running = Server::spawn(command, mirror.path());
    wait_until_equal(&programs, &source, &mirror);
    assert_eq!(
        programs.go_etcdctl(&mirror.endpoint()).ok(&["get", "y/", "--prefix", "--rev=2"]),
        "y/0\nbefore\n"
    );
    let txn = "\nput x/a 1\nput x/b 2\nput x/c 3\ndel x/0\n\n\n";
    programs.go_etcdctl(&source.endpoint()).run_with_input(&["txn"], txn).expect_success();
    wait_until_equal(&programs, &source, &mirror);

    mirror_server.kill();
    put("x/while", "it is down");
    mirror_server = mirror.start(&go, &[]);
    wait_until_equal(&programs, &source, &mirror);
    source_server.kill();
    source_server = source.start(&ours("etcd"), &[]);
    put("x/behind", "it");
    wait_until_equal(&programs, &source, &mirror);
    assert_eq!(programs.go_etcdctl(&mirror.endpoint()).ok(&["get", "other"]), "");
    running.kill();
    source_server.stop();
    mirror_server.stop();
}

/// Tokens are kept in memory: a server that was restarted knows none.
#[test]
fn a_mirror_logs_in_again_at_both_servers() {
    let Some(programs) = Programs::find(&["etcdctl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let slots = [MemberSlot::new("mirror-users-source"), MemberSlot::new("mirror-users")];
    let start = || slots.each_ref().map(|slot| slot.start(&programs.path("etcd-3.7"), &[]));
    let ctl = |slot: &MemberSlot, words: &[&str]| {
        programs
            .go_etcdctl(&slot.endpoint())
            .ok(&[&["--user=root:secret", "--command-timeout=60s"], words].concat())
    };
    let servers = start();
    for slot in &slots {
        ctl(slot, &["user", "add", "root:secret"]);
        ctl(slot, &["auth", "enable"]);
    }
    let [source, mirror] = &slots;
    let mut command = programs.etcdctl(&source.endpoint()).command(&["--user=root:secret"]);
    command.args(["make-mirror", &mirror.endpoint(), "--dest-user=root", "--dest-password=secret"]);
    let running = Server::spawn(command, mirror.path());
    let put = |value: &str| {
        ctl(source, &["put", "a", value]);
        let has_arrived = holds_within(LIMIT, || ctl(mirror, &["get", "a"]) == format!("a\n{value}\n"));
        assert!(has_arrived, "{value} does not arrive: {}", running.log());
    };
    put("1");
    servers.into_iter().for_each(Server::kill);
    let servers = start();
    put("2");
    servers.into_iter().for_each(Server::kill);
}
