//! How `etcdctl txn` finds the end of its input. The shapes of that input are tested with its parser.

use interop::{MemberSlot, Programs, ours};
use std::io::Write as _;
use std::process::Stdio;

#[test]
fn a_pipe_is_read_past_the_transaction_but_need_not_be_closed() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("txn-input");
    let server = slot.start(&ours("etcd"), &[]);
    let etcdctl = programs.etcdctl(&slot.endpoint());
    let with_open_pipe = |input: &str| {
        let mut child = etcdctl.command(&["txn"]).stdin(Stdio::piped()).spawn().expect("etcdctl starts");
        let mut stdin = child.stdin.take().expect("it is piped");
        stdin.write_all(input.as_bytes()).expect("etcdctl reads");
        interop::wait_for("the exit of etcdctl", || child.try_wait().expect("it is a child")).code()
    };
    assert_eq!(with_open_pipe("\nput a 1\n\n\n"), Some(0));
    assert_eq!(with_open_pipe("\nput a 2\n\n\nput b 2\n"), Some(3));
    etcdctl.run_with_input(&["txn"], "value(\"a\") = \"1\"\n\nput c 3\n").expect_success();
    assert_eq!(etcdctl.ok_line("get a z"), "a\n1\nc\n3\n");
    server.stop();
}
