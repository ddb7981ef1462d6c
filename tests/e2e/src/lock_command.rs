//! `etcdctl lock` with a command, and signals.

use interop::{MemberSlot, Programs, Server, ours};
use rustix::process::Signal;

#[test]
fn a_lock_is_given_back_though_a_signal_came_while_its_command_ran() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("lock-command");
    let server = slot.start(&ours("etcd"), &[]);
    let endpoint = slot.endpoint();
    let runs_on = &["--stop-on-loss=false"][..];
    for (signal, flags, code) in
        [(Signal::INT, runs_on, 0), (Signal::TERM, runs_on, 0), (Signal::TERM, &[], 255)]
    {
        let end = slot.path().join(format!("end-{}-{code}", signal.as_raw()));
        let script = format!("echo started; until [ -e '{}' ]; do sleep 0.02; done", end.display());
        let mut command = programs.etcdctl(&endpoint).command(&["lock", "l"]);
        command.args(flags).args(["--", "sh", "-c", &script]);
        let mut lock = Server::spawn(command, slot.path());
        lock.wait_for("started");
        lock.signal(signal);
        if flags == runs_on {
            std::fs::write(&end, "").expect("a file can be made");
        }
        assert_eq!(lock.wait().code(), Some(code), "{}", lock.log());
        let left = programs.etcdctl(&endpoint).run(&["get", "l/", "--prefix"]);
        assert_eq!(left.expect_success(), "", "the key of the lock is gone");
    }
    server.stop();
}
