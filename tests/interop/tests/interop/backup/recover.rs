//! `etcdutl backup recover`: keys from an archive back into a live cluster, oxetcd's or Go's.

use super::fixture::{Archive, PROGRAMS, QUICK_ELECTIONS, archived, content, to_revision};
use interop::{Authority, Cluster, MemberSlot, Outcome, Programs, Scratch, ours};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

const SERVERS: [&str; 2] = ["etcd", "etcd-3.7"];
/// Their listing is far more than a pipe holds.
const MANY: usize = 1500;

/// Each key with its lease and value, quoted as by Go.
fn stored(programs: &Programs, endpoint: &str) -> BTreeMap<String, String> {
    let entry = |line: &str| {
        let words: Vec<_> = line.splitn(5, ' ').collect();
        (words[0].to_owned(), words[4].to_owned())
    };
    content(programs, endpoint).lines().skip(1).map(entry).collect()
}

/// The archive of a member that has stopped.
struct Source<'a> {
    archive: Archive<'a>,
    point: String,
    keys: BTreeMap<String, String>,
}

impl<'a> Source<'a> {
    /// `puts` are lines of `etcdctl txn`.
    fn new(programs: &'a Programs, puts: impl Iterator<Item = String>) -> Self {
        let (archive, slot) = (Archive::on_disk(programs), MemberSlot::new("recover-source"));
        let (server, endpoint) = (archive.start(&slot, &["--max-txn-ops=10000"]), slot.endpoint());
        let input = format!("\n{}\n\n\n", Vec::from_iter(puts).join("\n"));
        programs.go_etcdctl(&endpoint).run_with_input(&["txn"], &input).expect_success();
        let (point, keys) = (to_revision(archived(&endpoint)), stored(programs, &endpoint));
        server.stop();
        Self { archive, point, keys }
    }

    fn with_many_keys(programs: &'a Programs) -> Self {
        Self::new(programs, (0..MANY).map(|n| format!("put /app/{n:0200} value-{n}")))
    }

    fn command(&self, flags: &[&str]) -> Command {
        let mut command = Command::new(ours("etcdutl"));
        let url = format!("file://{}", self.archive.path().display());
        command.args(["backup", "recover", &url, &self.point, "--all-keys"]).args(flags);
        command
    }

    fn recover(&self, endpoints: &str, flags: &[&str]) -> Outcome {
        self.archive.run("recover", &[&[&self.point, "--all-keys", "--endpoints", endpoints], flags].concat())
    }
}

/// A recovery of [`MANY`] keys that has begun to write, and cannot finish until its output is read.
struct Paused(Child, BufReader<std::process::ChildStdout>);

impl Paused {
    fn start(mut command: Command) -> Self {
        command.arg("--list-all").stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("etcdutl starts");
        let (mut output, mut line) =
            (BufReader::new(child.stdout.take().expect("it is piped")), String::new());
        output.read_line(&mut line).expect("the output is text");
        assert!(line.starts_with("put back: /app/"), "{line} {:?}", child.wait_with_output());
        Self(child, output)
    }

    /// The counts of a recovery that must succeed.
    fn finish(self) -> String {
        let stdout = std::io::read_to_string(self.1).expect("the output is text");
        let output = self.0.wait_with_output().expect("etcdutl exits");
        assert!(output.status.success(), "{output:?}");
        stdout.split_once(":\n").expect("the counts have a heading").1.to_owned()
    }
}

#[track_caller]
fn assert_fails(outcome: &Outcome, code: i32, text: &str) {
    assert!(outcome.code() == code && outcome.stderr.contains(text), "no {text:?} in {outcome:?}");
}

#[test]
fn a_deleted_prefix_comes_back_and_later_writes_stay() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("recover"));
    let (_server, endpoint) = (archive.start(&slot, &[]), slot.endpoint());
    let ctl = |line: &str| programs.go_etcdctl(&endpoint).ok(&Vec::from_iter(line.split(' ')));
    let [alive, expired] =
        [600, 700].map(|ttl| ctl(&format!("lease grant {ttl}")).split(' ').nth(1).unwrap().to_owned());
    for line in ["put /app/a older", "put /app/gone x", "put /app/a old", "del /app/gone", "put /apple x"] {
        ctl(line);
    }
    for line in [
        "/app/b old",
        "/app/c old",
        &format!("/app/d old --lease={alive}"),
        &format!("/app/e old --lease={expired}"),
    ] {
        ctl(&format!("put {line}"));
    }
    let (point, before) = (to_revision(archived(&endpoint)), stored(&programs, &endpoint));
    let time = programs.run_command(Command::new("date").arg("-Ins").env("TZ", "IST-5:30")).expect_success();
    for line in ["del --prefix /app", "put /app/b new", "put /app/c old", &format!("lease revoke {expired}")]
    {
        ctl(line);
    }
    let deleted = archived(&endpoint);
    ctl(&format!("compact {deleted}"));
    let run = |flags: &[&str]| {
        archive.run("recover", &[&["--prefix=/app/", "--endpoints", &endpoint], flags].concat())
    };

    let untouched = content(&programs, &endpoint);
    let plan = run(&["--to-time", &time, "--dry-run"]).expect_success();
    assert!(
        plan.contains("to put back: /app/a\n") && plan.contains("5 keys at revision 10 (dry run"),
        "{plan}"
    );
    assert_eq!(content(&programs, &endpoint), untouched);

    assert_eq!(
        run(&[&point]).expect_success(),
        "put back: /app/a\nleft alone, other value: /app/b\nput back: /app/d\nskipped, lease expired: /app/e\n"
            .to_owned()
            + "5 keys at revision 10:\n  2 put back\n  1 left alone, same value\n"
            + "  1 left alone, other value; --overwrite replaces such keys\n"
            + "  1 skipped, lease expired; --without-expired-leases puts such keys back\n"
    );
    let mut expected = before;
    expected.retain(|key, _| ![r#""/apple""#, r#""/app/e""#].contains(&key.as_str()));
    expected.insert(r#""/app/b""#.into(), r#"0 "new""#.into());
    assert_eq!(stored(&programs, &endpoint), expected);

    let report = run(&[&point, "--overwrite", "--without-expired-leases", "-w=json"]).expect_success();
    let report: Value = serde_json::from_str(&report).unwrap();
    assert_eq!(report["counts"], json!({"putBackWithoutLease": 1, "overwritten": 1, "same": 3}));
    assert!(report["keys"].as_array().unwrap().contains(&json!({"key": "/app/b", "outcome": "overwritten"})));
    expected.extend([r#""/app/b""#, r#""/app/e""#].map(|key| (key.into(), r#"0 "old""#.into())));
    assert_eq!(stored(&programs, &endpoint), expected);

    assert_fails(&run(&["--to-revision=11"]), 1, r#"no key had the prefix "/app/" at revision 11"#);
    assert_fails(&run(&[]), 128, "give --to-revision or --to-time");
    assert_fails(&run(&["--to-time=2026-01-31 14:05:00"]), 128, "has no zone");
    assert_fails(&archive.run("recover", &[&point, "--prefix=/"]), 128, "--endpoints or ETCDCTL_ENDPOINTS");
}

#[test]
fn binary_keys_fit_into_small_limits_and_a_key_that_cannot_is_named() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let sized = |name: String, bytes| format!("put {name} {}", "v".repeat(bytes));
    let odd = [r#"put "\x1b[2J\xff\x00" "\x00\xfe\n""#.to_owned(), r#"put "\x00" """#.to_owned()];
    let puts = (0..60).map(|n| sized(format!("k{n}"), if n == 30 { 20_000 } else { n * 60 + 1 }));
    let source = Source::new(&programs, odd.into_iter().chain(puts));
    for server in SERVERS {
        let slot = MemberSlot::new("recover-limits");
        let limited = slot.start(&programs.path(server), &["--max-txn-ops=5", "--max-request-bytes=8192"]);
        let outcome = source.recover(&slot.endpoint(), &[]);
        assert_fails(&outcome, 1, "rejects 1 key as too large; raise its --max-request-bytes");
        for line in [
            r"put back: \x1b[2J\xff\x00",
            "skipped, too large: k30",
            "  61 put back (20 listed; see --list-all)",
        ] {
            assert!(outcome.stdout.lines().any(|found| found == line), "{server}: no {line} in {outcome:?}");
        }
        limited.stop();
        let _server = slot.start(&programs.path(server), &[]);
        let rerun = source.recover(&slot.endpoint(), &[]).expect_success();
        assert!(rerun.ends_with("  1 put back\n  61 left alone, same value\n"), "{server}: {rerun}");
        assert_eq!(stored(&programs, &slot.endpoint()), source.keys, "{server}");
    }
}

#[test]
fn tls_and_auth_work_as_in_etcdctl_and_a_lost_token_is_renewed() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let source = Source::with_many_keys(&programs);
    for server in SERVERS {
        let slot = MemberSlot::new("recover-tls");
        let (ca, url) = (Authority::new(slot.path(), "ca"), format!("https://{}", slot.endpoint()));
        let (member, client) = (ca.sign("member", &["127.0.0.1"], 1), ca.sign("client", &[], 2));
        let flags = [
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            format!("--cert-file={}", member.certificate),
            format!("--key-file={}", member.key),
            format!("--trusted-ca-file={}", ca.file()),
            "--bcrypt-cost=4".to_owned(),
        ];
        let _server = slot.start(&programs.path(server), &flags.each_ref().map(String::as_str));
        let variables = [
            ("ETCDCTL_ENDPOINTS", url),
            ("ETCDCTL_CACERT", ca.file()),
            ("ETCDCTL_CERT", client.certificate),
            ("ETCDCTL_KEY", client.key),
        ];
        let ctl = |line: &str, input| {
            let mut command = Command::new(programs.path("etcdctl-3.7"));
            command.arg("--user=root:secret").args(line.split(' ')).envs(variables.clone());
            programs.run_command_with_input(&mut command, input).expect_success()
        };
        for line in [
            "user add root:secret",
            "user grant-role root root",
            "user add alice:wonder",
            "role add app",
            "role grant-permission app read /app/ --prefix",
            "user grant-role alice app",
            "auth enable",
        ] {
            ctl(line, "");
        }
        let command = |flags: &[&str]| {
            let mut command = source.command(flags);
            command.envs(variables.clone());
            command
        };
        let run = |flags: &[&str]| programs.run_command_with_input(&mut command(flags), "wonder\n");
        let stranger = format!("--cacert={}", Authority::new(slot.path(), "other").file());
        assert_fails(&run(&[&stranger, "--command-timeout=300ms"]), 2, "certificate");
        assert_fails(&run(&[]), 2, "give --user NAME:PASSWORD");
        assert_fails(&run(&["--user=alice:wrong"]), 2, "check --user and --password");
        assert_fails(
            &run(&["--user=alice"]),
            1,
            "after 0 of 1500 keys: etcdserver: permission denied; the user",
        );

        ctl("role grant-permission app readwrite /app/ --prefix", "");
        let paused = Paused::start(command(&["--user=alice", "--password=wonder"]));
        // This invalidates the user's tokens.
        ctl("user passwd alice --interactive=false", "wonder\n");
        assert_eq!(paused.finish(), format!("  {MANY} put back\n"), "{server}");
        assert_eq!(ctl("get --prefix /app/ --print-value-only", "").lines().count(), MANY, "{server}");
    }
}

#[test]
fn a_recovery_survives_the_loss_of_the_leader_and_can_be_interrupted() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (source, temporary) = (Source::with_many_keys(&programs), Scratch::new("recover-tmp"));
    for server in SERVERS {
        let mut cluster = Cluster::start("recover", &[&*programs.path(server); 3], QUICK_ELECTIONS);
        let leader = cluster.leader(&programs);
        let mut command = source.command(&["--endpoints", &cluster.endpoints()]);
        command.env("TMPDIR", temporary.path());
        let mut interrupted = Paused::start(command);
        kill_process(Pid::from_child(&interrupted.0), Signal::TERM).unwrap();
        assert!(!interrupted.0.wait().unwrap().success());
        assert_eq!(temporary.path().read_dir().unwrap().count(), 0, "the restored database was left");
        let follower = cluster.endpoint((leader + 1) % 3);
        assert!((1..MANY).contains(&stored(&programs, &follower).len()));

        // The rerun finds the first key missing, and some after it in place.
        programs.go_etcdctl(&follower).ok(&["del", &format!("/app/{:0200}", 0)]);
        let paused = Paused::start(source.command(&["--endpoints", &follower, "--command-timeout=1s"]));
        cluster.kill(leader);
        paused.finish();
        assert_eq!(stored(&programs, &follower), source.keys, "{server}");
    }
}

#[test]
fn a_full_cluster_stops_the_recovery_with_the_remedy() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let source = Source::with_many_keys(&programs);
    for server in SERVERS {
        let slot = MemberSlot::new("recover-nospace");
        let _server = slot.start(&programs.path(server), &["--quota-backend-bytes=32768"]);
        let outcome = source.recover(&slot.endpoint(), &[]);
        assert_fails(&outcome, 1, "database space exceeded; the cluster has a NOSPACE alarm");
        let written = stored(&programs, &slot.endpoint()).len();
        assert_fails(&outcome, 1, &format!("stopped after {written} of {MANY} keys"));
    }
}

#[test]
fn a_prefix_is_put_back_exactly_from_a_snapshot_of_either_server() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    for server in SERVERS {
        let slot = MemberSlot::new("recover-snapshot");
        let (_server, endpoint) = (slot.start(&programs.path(server), &[]), slot.endpoint());
        let (ctl, file) = (programs.go_etcdctl(&endpoint), slot.path().join("snap.db").display().to_string());
        let run = |source: &str, flags: &[&str]| {
            let words = ["backup", "recover", source, "--prefix=/app/", "--endpoints", &endpoint];
            programs.run("etcdutl", &[&words, flags].concat())
        };
        let lease = ctl.ok_line("lease grant 600").split(' ').nth(1).unwrap().to_owned();
        for line in ["put /app/gone x", "put /app/a old", "put /app/b old", "del /app/gone", "put /apple old"]
        {
            ctl.ok_line(line);
        }
        ctl.ok_line(&format!("put /app/c old --lease={lease}"));
        ctl.ok(&["snapshot", "save", &file]);
        let mut expected = stored(&programs, &endpoint);
        let exported = programs.run("etcdutl", &["backup", "export", &file, "-", "--prefix=/app/"]);
        assert_eq!(exported.expect_success(), programs.etcdctl(&endpoint).ok_line("export --prefix=/app/"));
        for line in ["del /app/a", "put /app/b new", "put /app/c old", "put /app/d new", "put /apple new"] {
            ctl.ok_line(line);
        }
        expected.insert(r#""/apple""#.into(), r#"0 "new""#.into());

        let report = run(&format!("file://{file}"), &["--overwrite", "--prune"]).expect_success();
        assert!(
            report.ends_with("3 keys at revision 7:\n  1 put back\n  2 overwritten\n  1 deleted\n"),
            "{report}"
        );
        assert_eq!(stored(&programs, &endpoint), expected, "{server}");
        assert!(run(&file, &["--to-revision=2"]).expect_success().starts_with("put back: /app/gone\n"));
        assert_fails(&run(&file, &["--to-revision=8"]), 1, "the file has revisions 1 to 7");
        assert_fails(&run(&file, &["--to-time=now"]), 1, "remove --to-time");

        let (untouched, bytes) = (content(&programs, &endpoint), std::fs::read(&file).unwrap());
        std::fs::write(&file, &bytes[..bytes.len() - 1]).unwrap();
        for source in [format!("file://{file}"), file] {
            assert_fails(&run(&source, &["--prune"]), 1, "--skip-hash-check");
        }
        assert_eq!(content(&programs, &endpoint), untouched, "{server}");
    }
}
