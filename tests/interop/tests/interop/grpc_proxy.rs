//! `etcd grpc-proxy`, ours and Go's, in front of a member.

mod lists;
mod revocation;
mod streams;

use crate::command_line::{unescape, without_log};
use crate::session::ask;
use interop::{MemberSlot, Programs, Scratch, Server, metric, wait_until, words};
use rustix::process::Signal;
use std::process::Command;
use std::time::Duration;

/// How long the member may keep a watch that nobody needs.
const LIMIT: Duration = Duration::from_secs(60);

/// What clients ask through a proxy, in order; what follows " <<< " is standard input. Go's goes on showing a range from its
/// cache after another range was deleted that holds it: that is not asked here.
const SESSION: &str = r#"
put a 1
get a --consistency=s
put a 2 --prev-kv
get a --consistency=s
get a -w json
put b 3
get a b -w fields
get "" --prefix
get "" --from-key --keys-only
get missing --consistency=s
get a --rev=99
txn <<< mod("a") > "0"\n\nput c 4\nget b\ndel a --prev-kv\n\n\n
get a --consistency=s
get "" --prefix
del b --prev-kv
del "" --prefix
get "" --prefix
compact 3
get a --rev=2
member list
member remove 1
endpoint health
lease grant 100000000000
lease timetolive 1234
lease list
lease revoke 1234
lease keep-alive 1234 --once
lock l true
watch a --rev=1
user add root:secret
user add guest:secret
auth enable
get a
--user root:wrong get a
--user root:secret put a secret
--user root:secret get a --consistency=s
--user guest:secret get a --consistency=s
--user guest:secret watch a
--user root:secret auth disable
get a
"#;

struct Proxy {
    member: Server,
    proxy: Server,
}

/// A proxy of `program` at `door`, before a new member at `slot`.
fn start(
    programs: &Programs,
    program: &str,
    [slot, door]: [&MemberSlot; 2],
    data: &Scratch,
    flags: &[&str],
) -> Proxy {
    let data = data.path().join(format!("{program}{}", flags.concat().replace('/', "")));
    let member = Server::start(slot.command_on(&programs.path("etcd-3.7"), &data, &[]), slot.path());
    Proxy { member, proxy: start_before(programs, program, [slot, door], flags) }
}

/// Another proxy, before a member that runs.
fn start_before(
    programs: &Programs,
    program: &str,
    [slot, door]: [&MemberSlot; 2],
    flags: &[&str],
) -> Server {
    let mut command = Command::new(programs.path(program));
    command.args(["grpc-proxy", "start", "--endpoints", &slot.endpoint(), "--listen-addr", &door.endpoint()]);
    command.args(["--advertise-client-url", &door.endpoint()]).args(flags);
    let mut proxy = Server::spawn(command, door.path());
    proxy.wait_for("started gRPC proxy");
    proxy
}

#[test]
fn clients_are_answered_the_same_through_each_proxy() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (slot, door, data) =
        (MemberSlot::new("proxy-member"), MemberSlot::new("proxy-door"), Scratch::new("proxy-data"));
    for flags in [&[][..], &["--namespace=ns/"]] {
        let run = |program: &str| {
            let running = start(&programs, program, [&slot, &door], &data, flags);
            let lines = SESSION.lines().filter(|line| !line.is_empty()).map(|line| {
                let (line, input) = line.split_once(" <<< ").unwrap_or((line, ""));
                let words = [vec!["--endpoints".to_owned(), door.endpoint()], words(line)].concat();
                let words: Vec<&str> = words.iter().map(String::as_str).collect();
                let outcome = programs.run_with_input("etcdctl-3.7", &words, &unescape(input));
                let took = |text: &str| text.split("took = ").next().unwrap_or_default().to_owned();
                let text = format!("{}{}", took(&outcome.stdout), without_log(&outcome.stderr));
                format!("$ {line}\nexit {}\n{text}", outcome.code())
            });
            let lines: Vec<String> = lines.collect();
            running.proxy.kill();
            running.member.kill();
            lines
        };
        for (ours, theirs) in run("etcd").iter().zip(run("etcd-3.7")) {
            assert_eq!(*ours, theirs, "{flags:?}");
        }
    }
}

#[test]
fn watches_of_one_range_share_one_at_the_member() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (slot, door, data) =
        (MemberSlot::new("share-member"), MemberSlot::new("share-door"), Scratch::new("share-data"));
    let flags = ["--enable-pprof", "--experimental-enable-grpc-logging"];
    let mut running = start(&programs, "etcd", [&slot, &door], &data, &flags);
    let ctl = |words: &[&str]| programs.go_etcdctl(&door.endpoint()).ok(words);
    let watch = |flags: &[&str]| {
        let mut command = programs.go_etcdctl(&door.endpoint()).command(&["watch", "k"]);
        command.args(flags);
        Server::spawn(command, door.path())
    };
    ctl(&["put", "k", "before"]);
    running.proxy.wait_for(r#""grpc.method":"Put""#);
    let mut watchers = [watch(&["--rev=2"]), watch(&["--rev=2"]), watch(&["--rev=3"]), watch(&["--rev=3"])];
    watchers[..2].iter_mut().for_each(|watcher| watcher.wait_for("PUT\nk\nbefore\n"));
    ctl(&["put", "k", "after"]);
    watchers.iter_mut().for_each(|watcher| watcher.wait_for("PUT\nk\nafter\n"));
    let metrics = ask(&door.endpoint(), "/proxy/metrics", "");
    assert!(metrics.contains("etcd_grpc_proxy_watchers_coalescing_total 3\n"), "{metrics}");
    // The member hears a little later of those that ended.
    wait_until("the member has one watcher", || {
        metric(&door.endpoint(), "etcd_debugging_mvcc_watcher_total") == 1.0
    });
    assert_eq!(ask(&door.endpoint(), "/proxy/health", ""), "200 OK\n{\"health\":\"true\",\"reason\":\"\"}");
    let command_line = ask(&door.endpoint(), "/debug/pprof/cmdline", "");
    assert!(command_line.contains("\0grpc-proxy\0start\0"), "{command_line}");
    for watcher in watchers {
        let log = watcher.end_with(Signal::KILL).1;
        assert_eq!(log.matches("after").count(), 1, "{log}");
    }
    running.proxy.kill();
    running.member.kill();
}

#[test]
fn members_are_called_where_they_say_that_they_are() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (slot, door, data) =
        (MemberSlot::new("follow-member"), MemberSlot::new("follow-door"), Scratch::new("follow-data"));
    let mut running =
        start(&programs, "etcd", [&slot, &door], &data, &["--endpoints-auto-sync-interval=100ms"]);
    running.proxy.wait_for("updated endpoints from the member list");
    programs.go_etcdctl(&door.endpoint()).ok(&["put", "k", "v"]);
    running.proxy.kill();
    running.member.kill();
}

#[test]
fn proxies_own_what_they_have_read_and_give_it_up_to_each_other() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let (slot, door, data) =
        (MemberSlot::new("lease-member"), MemberSlot::new("lease-door"), Scratch::new("lease-data"));
    let other = MemberSlot::new("lease-other");
    let flags = ["--experimental-leasing-prefix=owned/"];
    let running = start(&programs, "etcd", [&slot, &door], &data, &flags);
    let theirs = start_before(&programs, "etcd-3.7", [&slot, &other], &flags);
    let ctl = |door: &MemberSlot, words: &[&str]| programs.go_etcdctl(&door.endpoint()).ok(words);
    let owner = |door: &MemberSlot| {
        // A proxy owns nothing until it has a lease, nor what it has just given up.
        wait_until("the key that was read has an owner", || {
            let is_owned = ctl(&slot, &["get", "owned/k", "--print-value-only"]) == "\n";
            if !is_owned {
                ctl(door, &["get", "k"]);
            }
            is_owned
        });
    };
    ctl(&door, &["put", "k", "1"]);
    owner(&door);
    assert_eq!(ctl(&door, &["get", "k"]), "k\n1\n");
    running.member.signal(Signal::STOP);
    assert_eq!(ctl(&door, &["get", "k"]), "k\n1\n", "the answer needs no member");
    running.member.signal(Signal::CONT);
    ctl(&door, &["put", "k", "2"]);
    assert_eq!(ctl(&door, &["get", "k"]), "k\n2\n");
    for (writer, reader, value) in [(&other, &door, "3"), (&door, &other, "4")] {
        owner(reader);
        ctl(writer, &["put", "k", value]);
        assert_eq!(ctl(reader, &["get", "k"]), format!("k\n{value}\n"));
    }
    owner(&other);
    assert_eq!(ctl(&door, &["del", "", "--prefix"]), "1\n", "what told of the owner went before");
    assert_eq!(ctl(&other, &["get", "k"]), "");
    theirs.kill();
    running.proxy.kill();
    running.member.kill();
}

#[test]
fn a_watch_that_is_being_created_does_not_stall_the_others() {
    let Some(programs) = Programs::find(&["etcd", "stalls"]) else { return };
    let (slot, door) = (MemberSlot::new("stalls-member"), MemberSlot::new("stalls-door"));
    let _proxy = start_before(&programs, "etcd", [&slot, &door], &[]);
    let responses = programs.run("stalls", &["--member", &slot.endpoint(), "--proxy", &door.endpoint()]);
    assert_eq!(responses.expect_success(), "created: true events: 0\ncreated: false events: 1\n");
}
