//! `etcdctl export`, `import`, `diff` and `ls`, on oxetcd and Go etcd.

use interop::{Etcdctl, MemberSlot, Outcome, Programs, Server};
use serde_json::{Value, json};
use std::io::Read as _;
use std::process::{Child, Stdio};

const PROGRAMS: &[&str] = &["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"];
const SERVERS: [&str; 2] = ["etcd", "etcd-3.7"];

struct Member {
    _server: Server,
    slot: MemberSlot,
    ctl: Etcdctl,
    go: Etcdctl,
}

impl Member {
    fn start(programs: &Programs, server: &str, flags: &[&str]) -> Self {
        let slot = MemberSlot::new("export");
        let quick = ["--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4"];
        let server = slot.start(&programs.path(server), &[&quick, flags].concat());
        let (ctl, go) = (programs.etcdctl(&slot.endpoint()), programs.go_etcdctl(&slot.endpoint()));
        Self { _server: server, slot, ctl, go }
    }

    /// Writes a file with the `lines` of the prefix `/app/`, and returns its path.
    fn file(&self, lines: &str) -> String {
        let path = self.slot.path().join("keys.etcd");
        std::fs::write(&path, export(lines)).unwrap();
        path.display().to_string()
    }

    fn import(&self, lines: &str, flags: &str) -> Outcome {
        self.ctl.run_line(&format!("import {} {flags}", self.file(lines)))
    }

    /// Each key, value and lease under `prefix`, as Go's etcdctl reads them.
    fn stored(&self, prefix: &str) -> Vec<[Value; 3]> {
        let response: Value =
            serde_json::from_str(&self.go.ok(&["get", prefix, "--prefix", "-w=json"])).unwrap();
        let kvs = response["kvs"].as_array().into_iter().flatten();
        kvs.map(|kv| ["key", "value", "lease"].map(|field| kv[field].clone())).collect()
    }

    /// Starts a command, and returns once it has printed something. It blocks until the rest is read.
    fn paused(&self, arguments: &[&str]) -> Child {
        let mut child =
            self.ctl.command(arguments).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        child
    }
}

fn export(lines: &str) -> String {
    format!("@etcd-export 1\n@prefix /app/\n{lines}@end\n")
}

/// Their keys alone are far more than a pipe holds.
fn many_lines() -> String {
    (0..1500).map(|n| format!("/app/{n:0400} = {n}\n")).collect()
}

#[track_caller]
fn assert_fails(outcome: &Outcome, code: i32, text: &str) {
    assert!(outcome.code() == code && outcome.stderr.contains(text), "no {text:?} in {outcome:?}");
}

#[test]
fn any_bytes_move_between_the_servers_and_diff_shows_what_differs() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let limits = ["--max-txn-ops=5", "--max-request-bytes=8192"];
    let members = SERVERS.map(|server| Member::start(&programs, server, &limits));
    let [ours, go] = &members;
    let txn = "\nput \"/app/\\x1b[2J\\xff\" \"\\x00\\xfe\\r\\n\"\nput /app/empty \"\"\nput /apple x\n\n\n";
    go.go.run_with_input(&["txn"], txn).expect_success();
    let sized: String =
        (0..30).map(|n| format!("/app/sized/{n:02} = {}\n", "v".repeat(n * 200 + 1))).collect();
    go.import(&sized, "").expect_success();
    let text = go.ctl.ok_line("export --prefix /app/");
    assert_eq!(
        text,
        export(&format!("\"/app/\\x1b[2J\\xff\" = \"\\x00\\xfe\\r\\n\"\n/app/empty = \"\"\n{sized}"))
    );
    ours.ctl.run_with_input(&["import", "-"], &text).expect_success();
    assert_eq!(ours.stored("/"), go.stored("/app/"));

    for (member, other) in [(ours, go), (go, ours)] {
        let listed: Value = serde_json::from_str(&member.ctl.ok_line("ls /app/ -w json")).unwrap();
        assert_eq!(listed["entries"][0], json!({"name": r"/app/\x1b[2J\xff", "keys": 1, "bytes": 14}));
        assert_eq!(listed["entries"][2], json!({"name": "/app/sized/", "keys": 30, "bytes": 87_420}));
        assert_eq!(member.ctl.ok_line(&format!("diff --prefix /app/ http://{}", other.slot.endpoint())), "");
    }
    for member in &members {
        let before: Value = serde_json::from_str(&member.go.ok_line("get k -w json")).unwrap();
        let diff = format!("diff --prefix /app/ @{}", before["header"]["revision"]);
        for line in ["put /app/empty full", "put /app/new 1", "del /app/sized/00"] {
            member.go.ok_line(line);
        }
        let outcome = member.ctl.run_line(&diff);
        let changes = "\n-/app/empty = \"\"\n+/app/empty = full\n+/app/new = 1\n-/app/sized/00 = v\n";
        assert!(outcome.code() == 1 && outcome.stdout.ends_with(changes), "{outcome:?}");
        let keys = member.ctl.run_with_input(&["diff", "-", "--keys-only"], &text);
        assert_eq!((keys.code(), &*keys.stdout), (1, "~/app/empty\n+/app/new\n-/app/sized/00\n"));
        assert_fails(&member.ctl.run_line("diff --prefix /app/ @999"), 2, "has not reached revision 999");
        assert_fails(&member.ctl.run_line(&format!("{diff} --bogus")), 2, "unknown flag");
    }
}

#[test]
fn a_bad_or_truncated_file_changes_nothing() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let member = Member::start(&programs, "etcd", &[]);
    member.import("/app/b = 2\n/app/a = 1\n", "").expect_success();
    let (before, prune) = (member.stored("/"), ["import", "-", "--prune", "--prefix=/app/"]);
    for (text, code, cause) in [
        (export("/app/c = 3\n").replace("@end\n", ""), 3, "line 3: the file is truncated"),
        (String::new(), 3, "the file is empty"),
        (export("/app/c = 3\n/app/d = 4\n/app/c = 5\n"), 3, "line 5: the key \"/app/c\" is also on line 3"),
        (export("/app/c = 3\n/other = 4\n"), 3, "line 4: the key \"/other\" lacks the file's prefix"),
        (export("/app/c lease=7 = 3\n"), 128, "line 3: the key has a lease; give --leases"),
        (export("").replace("/app/", "/app/part/"), 128, "does not include all of \"/app/\""),
    ] {
        assert_fails(&member.ctl.run_with_input(&prune, &text), code, cause);
    }
    assert_fails(&member.import("", "--prune"), 128, "--prune deletes keys; say where");
    assert_fails(&member.import("", "--prune --dest-prefix=/app"), 128, "add the slash");
    let plan = member.import("/app/c = 3\n", "--prune --prefix=/app/ --dry-run -w json").expect_success();
    assert_eq!(serde_json::from_str::<Value>(&plan).unwrap()["counts"], json!({"created": 1, "deleted": 2}));
    assert_eq!(member.stored("/"), before);
}

#[test]
fn a_user_of_one_prefix_decides_about_its_leased_keys() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    for server in SERVERS {
        let member = Member::start(&programs, server, &[]);
        let lease = member.go.ok_line("lease grant 600").split(' ').nth(1).unwrap().to_owned();
        for line in [
            &format!("put /app/lock held --lease={lease}"),
            "put /app/surplus 1",
            "user add root:secret",
            "user add ann:secret",
            "role add app",
            "role grant-permission app readwrite /app/ --prefix",
            "user grant-role ann app",
            "auth enable",
        ] {
            member.go.ok_line(line);
        }
        let run = |line: &str| member.ctl.run_line(&format!("--user=ann:secret {line}"));
        let import = |lines: &str, flags| {
            run(&format!("import {} --prune --prefix=/app/ {flags}", member.file(lines)))
        };
        // The password prompt must stay out of the export.
        let exported = || {
            member
                .ctl
                .run_with_input(&["export", "--prefix=/app/", "--user=ann"], "secret\n")
                .expect_success()
        };
        let locked = format!("/app/a = 1\n/app/lock lease={lease} = held\n");

        assert_fails(&import("/app/a = 1\n", ""), 1, "skipped 1 key with a lease in the cluster");
        import("/app/a = 1\n", "--leases=skip").expect_success();
        assert_eq!(exported(), export(&locked), "{server}");
        assert_eq!(run("export --prefix=/app/ --leases=skip").expect_success(), export("/app/a = 1\n"));
        import(&locked, "--leases=drop").expect_success();
        assert_eq!(exported(), export("/app/a = 1\n/app/lock = held\n"), "{server}");
        let diff = |flag| run(&format!("diff -q {} {flag}", member.file(&locked))).code();
        assert_eq!(["", "--leases=drop", "--leases=skip"].map(diff), [1, 0, 0], "{server}");
        let report = import(&format!("{locked}/app/z lease=7 = gone\n"), "--leases=keep").expect_success();
        assert!(report.contains("skipped, lease not found: /app/z\n"), "{report}");
        assert_eq!(exported(), export(&locked), "{server}");

        assert!(run("ls /app/").expect_success().ends_with(" 2     20 B  (total)\n"));
        assert_fails(&run("ls"), 1, "needs read permission on the whole prefix");
        assert_fails(
            &run(&format!("import {} --dest-prefix=/b/", member.file("/app/a = 1\n"))),
            1,
            "permission denied",
        );
    }
}

#[test]
fn an_import_can_be_repeated_and_an_export_is_of_one_revision() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    for server in SERVERS {
        let (member, lines) = (Member::start(&programs, server, &[]), many_lines());
        let mut killed = member.paused(&["import", &member.file(&lines), "--list-all"]);
        killed.kill().unwrap();
        killed.wait().unwrap();
        let report: Value = serde_json::from_str(&member.import(&lines, "-w json").expect_success()).unwrap();
        assert!(
            ["created", "same"].iter().all(|outcome| report["counts"][outcome].is_u64()),
            "{}",
            report["counts"]
        );

        let [first, second] = [(); 2].map(|()| member.paused(&["export", "--prefix=/app/"]));
        let late: Value = serde_json::from_str(&member.go.ok_line("put /app/late x -w json")).unwrap();
        assert!(first.wait_with_output().unwrap().stdout == export(&lines).as_bytes()[1..], "{server}");
        member.go.ok_line(&format!("compact {}", late["header"]["revision"]));
        let compacted = second.wait_with_output().unwrap();
        let error = String::from_utf8_lossy(&compacted.stderr);
        assert!(error.contains("was compacted while it was being read"), "{server}: {error}");
        assert!(compacted.status.code() == Some(1) && !compacted.stdout.ends_with(b"@end\n"));

        let file = member.file("");
        assert_fails(
            &member.ctl.run_line(&format!("export --prefix=/app/ --rev=2 -o {file}")),
            1,
            "has been compacted",
        );
        assert_eq!(std::fs::read_to_string(&file).unwrap(), export(""));
    }
}
