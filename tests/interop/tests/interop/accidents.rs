//! etcdctl and etcdutl mention what may be an accident, and end on a signal.

use crate::clusters::id_of;
use interop::{
    Cluster, MemberSlot, Outcome, Programs, Relay, Scratch, Server, Traffic, ours, skip, wait_for,
    wait_until, words,
};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// oxetcd's etcdctl at some endpoints.
struct Ctl<'a>(&'a Programs, String);

impl Ctl<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = self.0.etcdctl(&self.1).command(&[]);
        command.args(words(line));
        command
    }

    fn run(&self, line: &str) -> Outcome {
        let (line, input) = line.split_once(" <<< ").unwrap_or((line, ""));
        self.0.run_command_with_input(&mut self.command(line), input)
    }

    /// Runs `program` with a terminal as stderr. With `set -m` as `setup`, it runs as if typed at a prompt.
    fn on_terminal(&self, setup: &str, program: &Command, input: &str) -> Outcome {
        let scratch = Scratch::new("terminal");
        std::fs::write(scratch.path().join("in"), input).expect("a file can be made");
        let mut command = terminal(setup, program, "<in >out");
        let mut outcome = self.0.run_command(command.current_dir(scratch.path()));
        outcome.stderr = outcome.stdout.replace('\r', "");
        outcome.stdout = std::fs::read_to_string(scratch.path().join("out")).expect("the shell made it");
        outcome
    }

    /// Checks that the command succeeds at a prompt, with `warning`.
    #[track_caller]
    fn advised(&self, line: &str, warning: &str) -> Outcome {
        let (line, input) = line.split_once(" <<< ").unwrap_or((line, ""));
        let outcome = self.on_terminal("set -m", &self.command(line), input);
        assert!(outcome.code() == 0 && outcome.stderr.contains(warning), "{line}: {outcome:?}");
        outcome
    }

    /// Checks the exit code and a part of stderr, and returns stdout.
    #[track_caller]
    fn check(&self, line: &str, code: i32, stderr: &str) -> String {
        let outcome = self.run(line);
        assert!(outcome.code() == code && outcome.stderr.contains(stderr), "{line}: {outcome:?}");
        outcome.stdout
    }

    /// Checks that the command succeeds without a word on stderr, and returns stdout.
    #[track_caller]
    fn quiet(&self, line: &str) -> String {
        let outcome = self.run(line);
        assert!(outcome.code() == 0 && outcome.stderr.is_empty(), "{line}: {outcome:?}");
        outcome.stdout
    }

    /// Repeats a command until stderr has `text`: a note depends on responses that arrive within a second.
    #[track_caller]
    fn until_noted(&self, line: &str, text: &str) -> Outcome {
        wait_for(text, || Some(self.run(line)).filter(|outcome| outcome.stderr.contains(text)))
    }
}

fn terminal(setup: &str, program: &Command, redirections: &str) -> Command {
    let words = std::iter::once(program.get_program()).chain(program.get_args());
    let line = words.map(|word| format!("'{}'", word.display())).collect::<Vec<_>>().join(" ");
    let mut command = Command::new("script");
    command.env("SHELL", "/bin/sh").args([
        "-qec",
        &format!("{setup}; {line} {redirections}; exit $?"),
        "/dev/null",
    ]);
    command
}

fn pid(text: &str) -> Pid {
    Pid::from_raw(text.trim().parse().expect("a number")).expect("a PID")
}

#[test]
fn members_are_selected_by_name_and_pruned_as_listed() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdctl-3.7"]) else { return };
    let cluster =
        Cluster::start("names", &[&*ours("etcd"); 3], &["--strict-reconfig-check=false", "--max-learners=2"]);
    let ctl = Ctl(&programs, cluster.endpoints());
    let keep = |index| format!("--keep={}={}", cluster.name(index), cluster.peer_url(index));
    let (all, two) = ([0, 1, 2].map(keep).join(" "), [0, 1].map(keep).join(" "));
    let (name, id) = (cluster.name(2), id_of(&programs, &ctl.1, cluster.name(2)));

    assert_eq!(ctl.check(&format!("member prune {all}"), 0, ""), "");
    let typo = "--keep=typo=http://127.0.0.1:1";
    ctl.check(&format!("member prune {two} {typo}"), 1, "peer URL of \"typo\" in --keep");
    ctl.check(&format!("member prune {two} {typo} --if-available"), 1, "peer URL of \"typo\" in --keep");
    // The hooks of chart 0.3.0 and of today's chart, when the cluster grows.
    ctl.check(&format!("member prune {all} {typo} --if-available"), 0, "Warning: no member has");
    let mut hook = ctl.command(&format!("member prune {all} {typo}"));
    assert_eq!(programs.run_command(hook.env("ETCDCTL_ALLOW_MISSING", "true")).expect_success(), "");

    assert!(ctl.quiet(&format!("move-leader {name}")).ends_with(&format!(" to {id}\n")));
    let plan = ctl.check(&format!("member prune {two} --dry-run"), 0, "");
    assert!(plan.starts_with("Would transfer leadership to "), "{plan}");
    assert!(plan.ends_with(&format!("\nWould remove member {id} ({name})\n")), "{plan}");
    let by_name = format!("member prune --keep {} --keep {}", cluster.name(0), cluster.name(1));
    assert_eq!(ctl.check(&format!("{by_name} --dry-run"), 0, ""), plan);
    ctl.check(&format!("{by_name} --keep typo"), 1, "peer URL of \"typo\" in --keep");
    assert_eq!(ctl.quiet("member list").lines().count(), 3);

    assert!(ctl.quiet(&format!("member update {name} --peer-urls={}", cluster.peer_url(2))).contains(&id));
    ctl.check(&format!("member promote {name}"), 1, "can only promote a learner");
    ctl.quiet("member add new --learner --peer-urls=http://127.0.0.1:1");
    ctl.check("member remove new", 128, "A member has no name until it has started");
    let namesake = format!("member add {name} --learner --peer-urls=http://127.0.0.1:2");
    ctl.advised(&namesake, &format!("Warning: member {id} ({name}) already has this name"));
    let prune = format!("member prune {all} --if-available --wait-timeout=0s --command-timeout=1s");
    let wrong_scheme = format!("https://{}", cluster.endpoint(0).trim_start_matches("http://"));
    Ctl(&programs, wrong_scheme).until_noted(&prune, "failed to connect to endpoint");
    ctl.check("member remove ''", 128, "Error: bad member ID arg");
    ctl.quiet(&format!("move-leader {}", cluster.name(0)));
    let removed = Ctl(&programs, cluster.endpoint(0)).check(&format!("member remove {name}"), 0, "");
    assert!(removed.contains(&format!("{id} removed from")), "{removed}");
}

fn check_lost_quorum(server: &str, has_auth: bool) {
    let Some(programs) = Programs::find(&[server, "etcdctl"]) else { return };
    let slot = MemberSlot::new("lost-quorum").named("db1");
    let _server = slot.start(&programs.path(server), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    let user = if has_auth { "--user=root:secret" } else { "" };
    if has_auth {
        for line in ["user add root:secret", "auth enable"] {
            ctl.check(line, 0, "");
        }
    }
    let patient = format!("{user} --dial-timeout=30s --command-timeout=30s");
    let hex = ctl.until_noted(
        &format!("member promote db1 {patient}"),
        "\"db1\" is hexadecimal, so it was read as an ID",
    );
    assert_eq!(hex.code(), 1);

    let warning = "Warning: this change ends the quorum: 1 of 2 voters reachable";
    let added =
        ctl.advised(&format!("member add two --peer-urls=http://127.0.0.1:1 {patient}"), warning).stdout;
    assert!(added.contains(" added to cluster "), "{added}");
    let cause = if has_auth { "Note: no leader" } else { "Note: no leader: 1 of 2 voters reachable" };
    let put = ctl.until_noted(&format!("put k v --command-timeout=300ms --dial-timeout=300ms {user}"), cause);
    // The server may notice the deadline first.
    let errors = ["\nError: context deadline exceeded\n", "\nError: etcdserver: request timed out\n"];
    assert!(errors.iter().any(|error| put.stderr.ends_with(error)), "{put:?}");
    ctl.until_noted(&format!("endpoint health --command-timeout=300ms --dial-timeout=300ms {user}"), cause);
    assert_eq!((put.code(), &*put.stdout), (if has_auth { 2 } else { 1 }, ""));
}

#[test]
fn a_lost_quorum_is_announced_and_explained() {
    std::thread::scope(|scope| {
        for server in ["etcd", "etcd-3.7"] {
            scope.spawn(move || check_lost_quorum(server, false));
            scope.spawn(move || check_lost_quorum(server, true));
        }
    });
}

#[test]
fn removing_a_voter_that_the_quorum_needs_is_announced() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdctl-3.7"]) else { return };
    let mut cluster = Cluster::start("needed", &[&*ours("etcd"); 3], &["--strict-reconfig-check=false"]);
    let leader = cluster.leader(&programs);
    cluster.kill((leader + 1) % 3);
    let line = format!("member remove {} --command-timeout=30s", cluster.name((leader + 2) % 3));
    Ctl(&programs, cluster.endpoint(leader)).advised(&line, "ends the quorum: 1 of 2 voters reachable");
}

#[test]
fn dropped_arguments_and_empty_prefixes_are_mentioned() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    let slot = MemberSlot::new("dropped");
    let _server = slot.start(&ours("etcd"), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    for line in ["role add r", "put k v", "get a z", "del k --prefix", "member list", "lease", "version"] {
        ctl.quiet(line);
    }
    for (line, warning) in [
        ("get a b secret", "ignored the last argument of `etcdctl get`"),
        ("get a -test.secret", "ignored an argument that begins with -test."),
        ("get a --order=ASCEND --order=DESCEND", "ignored all but the last --order"),
        ("endpoint status secret", "ignored the last argument of `etcdctl endpoint status`"),
        ("defrag secret", "ignored the last argument of `etcdctl defrag`"),
        ("lease list secret", "ignored the last argument"),
        ("role grant-permission r read a b secret", "ignored the last argument"),
        ("role revoke-permission r a b secret", "ignored the last argument"),
        ("role grant-permission r read '' secret", "ignored the last argument"),
        ("user add u --interactive=false <<< two secret\n", "ignored the password after its first space"),
        ("txn <<< mod(\"a\") = \"0\" && secret\n\n\n\n", "ignored the text after the value"),
        ("del '' --prefix", "the key is empty, so `del --prefix` deletes every key"),
        ("del '' --from-key", "the key is empty, so `del --from-key` deletes every key"),
        ("txn <<< \ndel \"\" --prefix\n\n\n", "the key is empty"),
    ] {
        // A script is warned only if a part of its change is dropped.
        let is_advice =
            ["get ", "endpoint ", "defrag ", "lease ", "del "].iter().any(|word| line.contains(word));
        let outcome = if is_advice {
            ctl.quiet(line);
            ctl.advised(line, warning)
        } else {
            ctl.run(line)
        };
        assert!(
            outcome.code() == 0 && outcome.stderr.starts_with(&format!("Warning: {warning}")),
            "{line}: {outcome:?}"
        );
        assert!(
            outcome.stderr.lines().count() == 1 && !outcome.stderr.contains("secret"),
            "{line}: {outcome:?}"
        );
    }
    assert!(!ctl.run("alarm list x").stderr.contains("Warning"), "it rejects the argument");
    let version = ctl.on_terminal("set -m", Command::new(ours("etcdutl")).args(["version", "x"]), "");
    assert!(version.stderr.contains("ignored the last argument"), "{version:?}");
    ctl.quiet("compact 2");
    let watch = ctl.on_terminal("set -m", &ctl.command("watch a b c --rev=1"), "");
    assert!(watch.stderr.contains("ignored the 2 arguments after the key"), "{watch:?}");
    // As under `docker exec -t`.
    let added = ctl.on_terminal(":", &ctl.command("member add two --peer-urls=http://127.0.0.1:1"), "");
    assert_eq!((added.code(), &*added.stderr), (0, ""));
}

#[test]
fn a_command_that_cannot_do_what_it_says_fails_and_changes_nothing() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("rejected");
    let _server = slot.start(&ours("etcd"), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    ctl.quiet("put k kept");
    for (line, error) in [
        ("put k two secret words", "quote a value that has spaces"),
        ("txn <<< \nput k two secret\n\n\n", "quote a value that has spaces"),
        ("auth enabel", "unknown command \"enabel\" for \"etcdctl auth\""),
    ] {
        let outcome = ctl.run(line);
        assert!(outcome.code() != 0 && outcome.stderr.contains(error), "{line}: {outcome:?}");
        assert!(!outcome.stderr.contains("secret"), "{line}: {outcome:?}");
    }
    assert_eq!(ctl.quiet("get k"), "k\nkept\n");
}

#[test]
fn a_lost_lock_stops_the_command_unless_it_may_run_on() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("lost-lock");
    let server = slot.start(&ours("etcd"), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    let spawn = |line: &str, ready: &str| {
        let mut command = ctl.command(line);
        command.current_dir(slot.path());
        let mut running = Server::spawn(command, slot.path());
        running.wait_for(ready);
        running
    };
    let read = |name: &str| std::fs::read_to_string(slot.path().join(name)).expect("the command wrote it");
    assert_eq!(ctl.quiet("lock kept --stop-on-loss echo done"), "done\n");
    ctl.check("lock kept -- sh -c 'exit 7'", 7, "Error: exit status 7");

    // With the flag off, the command goes on and its exit code counts.
    let mut plain = spawn(
        "lock a --stop-on-loss=false -- sh -c 'echo started; until [ -e end ]; do sleep 0.05; done'",
        "started",
    );
    let mut holder = spawn("lock b --stop-on-loss=false", "b/");
    let mut loser = spawn("lock b2", "b2/");
    let mut leader = spawn("elect c me", "me");
    ctl.quiet("del a --from-key");
    plain.wait_for("Warning: lost the lock \"a\": its key was deleted");
    holder.wait_for("Warning: lost the lock \"b\"");
    leader.wait_for("Warning: lost the leadership of \"c\"");
    std::fs::write(slot.path().join("end"), "").expect("a file can be made");
    assert_eq!([plain.wait().code(), holder.stop().code(), leader.stop().code()], [Some(0); 3]);
    assert_eq!(loser.wait().code(), Some(1));

    // The descendants: an orphan in a session of its own, and a child that ignores SIGTERM.
    let script = "(setsid sleep 300 & echo $! >orphan); trap \"\" TERM; sleep 300 & echo $! >stubborn; echo started; wait";
    let mut revoked = spawn(&format!("lock d -- sh -c '{script}'"), "started");
    let key = ctl.quiet("get d/ --prefix --keys-only");
    ctl.quiet(&format!("lease revoke {}", key.trim().trim_start_matches("d/")));
    revoked.wait_for("Warning: lost the lock \"d\"");

    let mut cut_off = spawn("lock e --ttl=3 -- sh -c 'echo started; sleep 300'", "started");
    server.kill();
    for lock in [&mut revoked, &mut cut_off] {
        assert_eq!(lock.wait().code(), Some(1));
        assert!(lock.log().ends_with("Error: lock lost\n"), "{}", lock.log());
    }
    assert!(cut_off.log().contains("could not be renewed in time"), "{}", cut_off.log());
    for name in ["orphan", "stubborn"] {
        assert!(test_kill_process(pid(&read(name))).is_err(), "the {name} process still runs");
    }
}

/// etcdctl, whose standard output and standard error are a full socket.
struct Blocked {
    child: Child,
    reader: UnixStream,
}

impl Blocked {
    fn spawn(mut command: Command, slot: &MemberSlot) -> Self {
        let (reader, mut writer) = UnixStream::pair().expect("a socket pair");
        writer.set_nonblocking(true).expect("the socket is open");
        while writer.write(&[0; 4096]).is_ok() {}
        writer.set_nonblocking(false).expect("the socket is open");
        reader.set_read_timeout(Some(Duration::from_secs(60))).expect("the socket is open");
        let stream = || OwnedFd::from(writer.try_clone().expect("a free descriptor"));
        command.current_dir(slot.path()).stdin(Stdio::null()).stdout(stream()).stderr(stream());
        Self { child: command.spawn().expect("etcdctl starts"), reader }
    }

    /// Unblocks the output, and reads until `text` has arrived.
    fn read_until(&mut self, text: &str) {
        let (mut seen, mut buffer) = (String::new(), [0; 4096]);
        while !seen.contains(text) {
            let count = self.reader.read(&mut buffer).unwrap_or(0);
            assert!(count > 0, "no {text:?} in {seen:?}");
            seen += String::from_utf8_lossy(&buffer[..count]).trim_start_matches('\0');
        }
    }

    fn exit_code(&mut self) -> Option<i32> {
        wait_for("the exit", || self.child.try_wait().expect("it is a child")).code()
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn blocked_output_stops_neither_renewals_nor_pings() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7"]) else { return };
    let slot = MemberSlot::new("blocked-output");
    // This server closes a connection that does not respond to its pings.
    let pings = ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=4s"];
    let _server = slot.start(&programs.path("etcd-3.7"), &pings);
    let ctl = Ctl(&programs, slot.endpoint());
    let spawn = |line: &str| Blocked::spawn(ctl.command(line), &slot);
    let grant =
        |ttl: u32| ctl.quiet(&format!("lease grant {ttl}")).split(' ').nth(1).expect("an ID").to_owned();
    let keys = || ctl.quiet("get held/ --prefix --keys-only").split_whitespace().count();

    ctl.quiet("put watched first");
    let mut watch = spawn("watch watched --rev=1");
    let lease = grant(5);
    let mut keep_alive = spawn(&format!("lease keep-alive {lease}"));
    ctl.quiet(&format!("put held/key v --lease={lease}"));
    let mut holders = ["lock held/a --ttl=5", "lock held/b --ttl=5", "elect held/c me"].map(spawn);
    wait_until("all keys", || keys() == 4);
    let clock = format!("lease timetolive {}", grant(8));
    wait_until("the passing of the TTLs", || ctl.quiet(&clock).contains("already expired"));
    assert_eq!(keys(), 4, "a lease has expired");

    // A watch that had lost its connection could not resume after this compaction.
    for line in ["put watched second", "put watched third"] {
        ctl.quiet(line);
    }
    let status = ctl.quiet("get watched -w fields");
    let revision = status.lines().find_map(|line| line.strip_prefix("\"Revision\" : ")).expect("a revision");
    ctl.quiet(&format!("compaction {revision}"));
    watch.read_until("PUT\nwatched\nfirst\nPUT\nwatched\nsecond\nPUT\nwatched\nthird\n");

    keep_alive.read_until("keepalived with TTL(5)\n");
    holders[0].read_until("held/a/");
    for holder in &mut holders {
        kill_process(Pid::from_child(&holder.child), Signal::TERM).expect("it runs");
    }
    assert_eq!(holders.each_mut().map(Blocked::exit_code), [Some(0); 3]);
    assert_eq!(keys(), 1, "the holders have released their keys");
}

#[test]
fn blocked_output_does_not_keep_a_command_running_without_its_lock() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("blocked-loss");
    let _server = slot.start(&ours("etcd"), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    let line = "lock l --ttl=600 -- sh -c 'echo $$ >new; mv new pid; exec sleep 100'";
    let mut lock = Blocked::spawn(ctl.command(line), &slot);
    let command = pid(&wait_for("the command", || std::fs::read_to_string(slot.path().join("pid")).ok()));
    ctl.quiet("del l/ --prefix");
    wait_for("the command's exit", || test_kill_process(command).err());
    wait_until("the revocation", || ctl.quiet("lease list").starts_with("found 0"));
    lock.read_until("Another client may hold it now\nError: lock lost\n");
    assert_eq!(lock.exit_code(), Some(1));
}

#[test]
fn a_killed_etcdctl_takes_its_command_with_it_and_one_that_exits_leaves_a_daemon() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("killed-lock");
    let _server = slot.start(&ours("etcd"), &[]);
    let spawn = |name: &str, script: &str| {
        let line = format!("lock {name} --ttl=600 -- sh -c '{script}'");
        let mut command = Ctl(&programs, slot.endpoint()).command(&line);
        command.current_dir(slot.path());
        Server::spawn(command, slot.path())
    };
    let read = |name: &str| std::fs::read_to_string(slot.path().join(name)).expect("the command wrote it");
    // A zombie has no executable.
    let runs = |name: &str| std::fs::read_link(format!("/proc/{}/exe", read(name).trim())).is_ok();
    assert_eq!(spawn("a", "setsid sleep 300 >/dev/null 2>&1 & echo $! >daemon").wait().code(), Some(0));

    let script = "trap \"\" TERM; echo $$ >command; (setsid sleep 300 & echo $! >orphan); env -i sleep 300 & echo $! >bare; \
                  echo started; wait";
    let mut holder = spawn("b", script);
    holder.wait_for("started");
    assert!(["command", "orphan", "bare"].into_iter().all(runs));
    kill_process(pid(&holder.id().to_string()), Signal::KILL).expect("it runs");
    for name in ["command", "orphan", "bare"] {
        wait_until(name, || !runs(name));
    }

    // Ctrl-C signals the process group, and a shell's background processes ignore it.
    let lock = Ctl(&programs, slot.endpoint())
        .command("lock c -- sh -c '(echo started; exec sleep 300) & echo $! >background; echo noted; wait'");
    let mut command = Command::new("env");
    command.arg("--default-signal=INT").arg(lock.get_program()).args(lock.get_args());
    command.current_dir(slot.path()).process_group(0);
    let mut holder = Server::spawn(command, slot.path());
    ["started", "noted"].into_iter().for_each(|text| holder.wait_for(text));
    rustix::process::kill_process_group(pid(&holder.id().to_string()), Signal::INT).expect("it runs");
    holder.wait();
    assert!(!runs("background") && runs("daemon"));
    kill_process(pid(&read("daemon")), Signal::KILL).expect("it runs");
}

#[test]
fn a_failed_release_is_an_error_and_a_slow_one_is_not() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("release");
    let _server = slot.start(&ours("etcd"), &[]);
    let port = slot.endpoint().rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    let (dead, slow) = (Relay::start(port), Relay::start(port));
    let spawn = |relay: &Relay, line: &str| {
        let mut command = Ctl(&programs, format!("127.0.0.1:{}", relay.port())).command(line);
        command.current_dir(slot.path());
        let mut running = Server::spawn(command, slot.path());
        running.wait_for("ready");
        running
    };
    let job = "-- sh -c 'echo ready; until [ -e end ]; do sleep 0.05; done; exit $0'";
    let failing = [
        (format!("lock a --ttl=600 {job} 0"), 1, "Error: failed to release the lock: "),
        (format!("lock b --ttl=600 {job} 7"), 7, "Warning: failed to release the lock: "),
        ("lock ready --ttl=600".to_owned(), 1, "Error: failed to release the lock: "),
        ("elect c ready".to_owned(), 1, "Error: failed to leave the election: "),
    ]
    .map(|(line, code, text)| (spawn(&dead, &line), code, text));
    let mut patient = spawn(&slow, "lock slow/ready --ttl=600 --command-timeout=10m");

    dead.stall(Traffic::All);
    slow.stall(Traffic::All);
    for holder in [&patient, &failing[2].0, &failing[3].0] {
        holder.signal(Signal::INT);
    }
    std::fs::write(slot.path().join("end"), "").expect("a file can be made");
    for (mut holder, code, text) in failing {
        assert_eq!(holder.wait().code(), Some(code), "{}", holder.log());
        assert!(holder.log().contains(text), "{}", holder.log());
    }
    slow.stall(Traffic::None);
    assert_eq!(patient.wait().code(), Some(0), "{}", patient.log());
    assert_eq!(Ctl(&programs, slot.endpoint()).quiet("get slow/ --prefix"), "");
}

#[test]
fn signals_stop_the_command_before_the_lock_is_released() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("stop-signals");
    let _server = slot.start(&ours("etcd"), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    let spawn = |signal_option: &str| {
        let get = format!("{} --endpoints={} get $ETCD_LOCK_KEY", ours("etcdctl").display(), ctl.1);
        let script = format!("trap \"{get}; exit 7\" TERM; sleep 100 & echo started; wait");
        let lock = ctl.command(&format!("lock held --stop-on-loss --ttl=600 -- sh -c '{script}'"));
        let mut command = Command::new("env");
        // Without a terminal.
        command.args([signal_option, "setsid"]).arg(lock.get_program()).args(lock.get_args());
        let mut running = Server::spawn(command, slot.path());
        running.wait_for("started");
        running
    };
    for signal in [Signal::HUP, Signal::TERM, Signal::QUIT, Signal::INT] {
        let (status, log) = spawn("--default-signal=HUP,QUIT,INT").end_with(signal);
        assert_eq!(status.code(), Some(7), "{signal:?}: {log}");
        assert!(log.contains("held/"), "the lock outlasts the command: {log}");
        assert_eq!(ctl.quiet("get held/ --prefix"), "");
    }
    let nohup = spawn("--ignore-signal=HUP");
    let status = std::fs::read_to_string(format!("/proc/{}/status", nohup.id())).expect("it runs");
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:")).expect("a mask");
    assert_eq!(u64::from_str_radix(ignored.trim(), 16).map(|mask| mask & 1), Ok(1), "SIGHUP stays ignored");
    assert_eq!(nohup.stop().code(), Some(7));
}

#[test]
fn a_graceful_shutdown_may_take_its_time_while_the_lock_is_held() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("slow-shutdown");
    let _server = slot.start(&ours("etcd"), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    let script = "trap \"echo stopping\" TERM; echo started; until [ -e end ]; do sleep 0.05; done; exit 7";
    let [mut patient, mut lost, mut explicit] = ["patient", "lost", "explicit --stop-on-loss"].map(|name| {
        let mut command = ctl.command(&format!("lock {name} --ttl=600 -- sh -c '{script}'"));
        command.current_dir(slot.path());
        let mut running = Server::spawn(command, slot.path());
        running.wait_for("started");
        running.signal(Signal::TERM);
        running.wait_for("stopping");
        running
    });
    ctl.quiet("del lost/ --prefix");
    assert_eq!([lost.wait().code(), explicit.wait().code()], [Some(1), Some(255)]);
    assert!(ctl.quiet("get patient/ --prefix").starts_with("patient/"));
    std::fs::write(slot.path().join("end"), "").expect("a file can be made");
    assert_eq!(patient.wait().code(), Some(7));
}

/// The first process of a new PID namespace.
struct Init(Server);

impl Init {
    const UNSHARE: [&str; 4] = ["--map-root-user", "--pid", "--fork", "--kill-child"];

    fn spawn(command: &Command, slot: &MemberSlot) -> Self {
        let mut unshare = Command::new("unshare");
        unshare.args(Self::UNSHARE).arg(command.get_program()).args(command.get_args());
        Self(Server::spawn(unshare, slot.path()))
    }

    /// Sends the signal once the program handles it, and returns the exit code.
    fn end_with(mut self, signal: Signal) -> Option<i32> {
        let child = wait_for("a signal handler", || {
            let id = self.0.id();
            let child = std::fs::read_to_string(format!("/proc/{id}/task/{id}/children")).ok()?;
            let status =
                std::fs::read_to_string(format!("/proc/{}/status", child.split(' ').next()?)).ok()?;
            let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:"))?;
            let is_caught = u64::from_str_radix(caught.trim(), 16).ok()? >> (signal.as_raw() - 1) & 1 == 1;
            (is_caught && status.starts_with("Name:\tetcd")).then(|| pid(&child))
        });
        kill_process(child, signal).expect("the program runs");
        self.0.wait().code()
    }
}

#[test]
fn signals_end_the_tools_as_pid_1() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcdutl"]) else { return };
    if !Command::new("unshare").args(Init::UNSHARE).arg("true").output().is_ok_and(|it| it.status.success()) {
        return skip("user namespaces are needed");
    }
    let slot = MemberSlot::new("pid-1");
    let _server = slot.start(&ours("etcd"), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    let granted = ctl.quiet("lease grant 600");
    let keep_alive = format!("lease keep-alive {}", granted.split(' ').nth(1).expect("an ID"));
    let mirror = format!("make-mirror --prefix=x --dest-prefix=y {}", slot.endpoint());
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let stuck = Ctl(&programs, silent.local_addr().expect("an address").to_string());
    // It waits for the lock on the server's file.
    let mut defrag = Command::new(ours("etcdutl"));
    defrag.args(["defrag", "--timeout=0", "--data-dir"]).arg(slot.data());
    let save = format!("snapshot save {}/saved", slot.path().display());
    let commands = [
        ctl.command("watch x"),
        ctl.command(&keep_alive),
        ctl.command(&mirror),
        stuck.command(&save),
        defrag,
    ];
    for command in &commands {
        assert_eq!(Init::spawn(command, &slot).end_with(Signal::TERM), Some(143), "{command:?}");
    }

    let keys =
        |prefix: &str| ctl.quiet(&format!("get {prefix} --prefix --keys-only")).split_whitespace().count();
    for signal in [Signal::TERM, Signal::INT] {
        let script = "trap \"exit 7\" TERM; sleep 300 & echo started; wait";
        let mut running = Init::spawn(&ctl.command(&format!("lock l -- sh -c '{script}'")), &slot);
        running.0.wait_for("started");
        let waiting = Init::spawn(&ctl.command("lock l"), &slot);
        wait_until("two keys", || keys("l/") == 2);
        assert_eq!([waiting.end_with(signal), running.end_with(signal)], [Some(1), Some(7)]);
        assert_eq!(keys("l/"), 0, "both have revoked their leases");
    }
    let perf = Init::spawn(&ctl.command("check perf --prefix=perf/ --user=any:one"), &slot);
    wait_until("a key", || keys("perf/") > 0);
    assert!(matches!(perf.end_with(Signal::TERM), Some(0 | 1)));
    assert_eq!(keys("perf/"), 0, "it has deleted its keys");
}

#[test]
fn signals_keep_their_status_also_after_a_password_prompt() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let slot = MemberSlot::new("prompted");
    let _server = slot.start(&ours("etcd"), &[]);
    let ctl = Ctl(&programs, slot.endpoint());
    ctl.quiet("put k v");
    for line in ["watch k --rev=1", "watch k --rev=1 --user=nobody"] {
        let mut watch = Server::spawn(ctl.command(line), slot.path());
        watch.wait_for("PUT");
        assert_eq!(watch.stop().signal(), Some(Signal::TERM.as_raw()), "{line}");
    }
}
