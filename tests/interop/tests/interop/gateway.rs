//! `etcd gateway`, ours and Go's.

use interop::{MemberSlot, Programs, Server, holds_within};
use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

/// How long a member may be there again before it is used.
const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn a_gateway_leads_to_whichever_member_is_there() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for gateway in ["etcd", "etcd-3.7"] {
        let (one, two, door) =
            (MemberSlot::new("gateway-one"), MemberSlot::new("gateway-two"), MemberSlot::new("gateway-door"));
        let start = |slot: &MemberSlot| slot.start(&programs.path("etcd-3.7"), &[]);
        let ctl = |slot: &MemberSlot, words: &[&str]| {
            programs.go_etcdctl(&slot.endpoint()).ok(&[&["--command-timeout=60s"], words].concat())
        };
        let (server_one, server_two) = (start(&one), start(&two));
        ctl(&one, &["put", "who", "one"]);
        ctl(&two, &["put", "who", "two"]);
        let mut command = Command::new(programs.path(gateway));
        command.args(["gateway", "start", "--listen-addr", &door.endpoint(), "--retry-delay=100ms"]);
        command.args(["--endpoints", &format!("http://{},{}", one.endpoint(), two.endpoint())]);
        let mut running = Server::spawn(command, door.path());
        running.wait_for("ready to proxy client requests");
        let who = || ctl(&door, &["get", "who", "--print-value-only"]);

        let seen: BTreeSet<String> = (0..4).map(|_| who()).collect();
        assert_eq!(seen.len(), 2, "{gateway}: all lead to {seen:?}");
        server_one.kill();
        (0..3).for_each(|_| assert_eq!(who(), "two\n", "{gateway}"));
        running.wait_for("deactivated endpoint");
        let server_one = start(&one);
        assert!(holds_within(LIMIT, || who() == "one\n"), "{gateway}: {}", running.log());
        running.wait_for("\"activated\"");
        running.kill();
        server_one.kill();
        server_two.kill();
    }
}

#[test]
fn what_a_gateway_cannot_do_is_refused_in_the_same_words() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7"]) else { return };
    for flags in [
        "--endpoints foo",
        "--endpoints=127.0.0.1:1,::1:3",
        "--endpoints name.invalid:1",
        "--listen-addr nowhere",
        "--listen-addr name.invalid:1",
        "--listen-addr 127.0.0.1:5 --endpoints localhost:4,http://127.0.0.1:5",
        "--endpoints=",
        "--retry-delay 5",
    ] {
        let words: Vec<&str> = ["gateway", "start"].into_iter().chain(flags.split(' ')).collect();
        let outcome = |program| {
            let outcome = programs.run(program, &words);
            (outcome.code(), outcome.stdout)
        };
        assert_eq!(outcome("etcd"), outcome("etcd-3.7"), "{flags}");
    }
}
