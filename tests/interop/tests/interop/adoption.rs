//! Taking over from another installation: `member prune --check`, and `--initial-restore-url` with a snapshot file.

use interop::{Cluster, MemberSlot, Programs, S3Server, Server, free_ports, ours};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The check passes if `problems` is empty. Otherwise it must name them all.
#[track_caller]
fn check(programs: &Programs, endpoints: &str, flags: &str, problems: &[&str]) {
    let outcome = programs.etcdctl(endpoints).run_line(&format!("member prune --check {flags}"));
    assert_eq!(outcome.code(), i32::from(!problems.is_empty()), "{flags}: {outcome:?}");
    let error = outcome.stderr.split_once("Error: ").unwrap_or_default().1;
    assert!(problems.iter().all(|problem| error.contains(problem)), "{flags}: {outcome:?}");
}

#[test]
fn the_check_needs_root_exactly_if_auth_is_enabled() {
    let releases = ["etcd-3.5", "etcd-3.6", "etcd-3.7"];
    let Some(programs) = Programs::find(&releases) else { return };
    for etcd in releases.map(|name| programs.path(name)).into_iter().chain([ours("etcd")]) {
        let cluster = Cluster::start("check-auth", &[&*etcd], &["--bcrypt-cost=4"]);
        let endpoint = cluster.endpoint(0);
        // With this timeout, a retry of what cannot pass would hang the test.
        let keep = format!("--keep={} --wait-timeout=1h", cluster.initial_cluster());
        let check = |user: &str, problems: &[&str]| {
            check(&programs, &endpoint, format!("{keep} {user}").trim_end(), problems);
        };
        check("", &[]);
        check("--user=root:secret", &["auth is disabled"]);
        for line in ["user add root:secret", "user add app:secret", "auth enable"] {
            programs.etcdctl(&endpoint).ok_line(line);
        }
        check("--user=root:secret", &[]);
        check("--user=root:wrong", &["authentication failed", "root role"]);
        check("--user=app:secret", &["permission denied", "root role"]);
        check("", &["root role"]);
    }
}

#[test]
fn the_check_compares_the_members_and_changes_nothing() {
    let Some(programs) = Programs::find(&["etcd-3.5", "etcd-3.6"]) else { return };
    let (old, new) = (programs.path("etcd-3.5"), programs.path("etcd-3.6"));
    let mut cluster = Cluster::with_slots("check-members", 3, &[]);
    let url = |index| format!("http://{}", cluster.endpoint(index).trim_start_matches("http://"));
    // One Service leads to the first member, and another is unreachable.
    let services = format!("{},http://127.0.0.1:{}", url(0), free_ports::<1>()[0]);
    let flags = [1, 2].map(|index| format!("--advertise-client-urls={},{services}", url(index)));
    cluster.begin(&[(&old, &[]), (&old, &[&flags[0]]), (&new, &[&flags[1]])]);
    let (first, all) = (cluster.endpoint(0), format!("--keep={}", cluster.initial_cluster()));
    check(&programs, &first, &all, &[]);
    let etcdctl = programs.etcdctl(&first);
    let members = etcdctl.ok_line("member list");

    let slot = MemberSlot::new("check-alone");
    let _alone = slot.start(&old, &[]);
    let wrong = format!(
        "--keep={}={},{}=http://127.0.0.1:1,absent=http://127.0.0.1:2",
        cluster.name(0),
        cluster.peer_url(0),
        cluster.name(1)
    );
    let problems = ["member update", "member remove", "peer URL of absent", "is in cluster"];
    check(&programs, &format!("{},{}", slot.endpoint(), cluster.endpoints()), &wrong, &problems);
    assert_eq!(etcdctl.ok_line("member list"), members);
    assert_eq!(etcdctl.run_line(&format!("member prune --check --if-available {all}")).code(), 128);

    cluster.stop(2);
    let stopped = format!("({}) is not healthy", cluster.name(2));
    check(&programs, &first, &format!("{all} --wait-timeout=0s"), &[&stopped]);
}

/// Saves a snapshot of `etcd` at revision 2, in which `k` is `saved`, and returns the stopped member's slot.
fn save(programs: &Programs, etcd: &Path, file: &str) -> MemberSlot {
    let slot = MemberSlot::new("snapshot-source");
    let server = slot.start(etcd, &[]);
    for line in ["put k saved", &format!("snapshot save {}", slot.path().join(file).display())] {
        programs.etcdctl(&slot.endpoint()).ok_line(line);
    }
    server.stop();
    slot
}

fn restoring(slot: &MemberSlot, url: &str, flags: &[&str], env: &[(String, String)]) -> Command {
    let mut command = slot.command(&ours("etcd"), flags);
    command.arg(format!("--initial-restore-url={url}")).envs(env.iter().cloned());
    command
}

#[track_caller]
fn assert_restores(programs: &Programs, slot: &MemberSlot, command: Command, revision: u64) {
    let _server = Server::start(command, slot.path());
    let found = programs.etcdctl(&slot.endpoint()).ok_line("get k -w=fields");
    assert!(
        found.contains("\"saved\"") && found.contains(&format!("\"Revision\" : {revision}\n")),
        "{found}"
    );
}

/// Returns the server's log.
#[track_caller]
fn assert_exits(slot: &MemberSlot, command: Command, problem: &str) -> String {
    let mut server = Server::spawn(command, slot.path());
    assert_eq!(server.wait().code(), Some(1));
    let log = server.log();
    assert!(log.split_once("cannot restore").is_some_and(|(_, error)| error.contains(problem)), "{log}");
    assert!(!slot.data().join("member").exists());
    log
}

#[test]
fn a_new_cluster_starts_from_a_snapshot_file_only_if_that_is_whole() {
    let Some(programs) = Programs::find(&["etcd-3.5"]) else { return };
    for etcd in [programs.path("etcd-3.5"), ours("etcd")] {
        let (source, slot) = (save(&programs, &etcd, "db-2026-01-31_14-05"), MemberSlot::new("from-file"));
        let url = |name: &str| format!("file://{}", source.path().join(name).display());
        let whole = fs::read(source.path().join("db-2026-01-31_14-05")).unwrap();
        let mut flipped = whole.clone();
        flipped[whole.len() / 2] ^= 1;
        let bad: [(&[u8], _); 4] = [
            (&whole[..whole.len() - 1], "is truncated"),
            (&whole[..8192], "has no SHA-256"),
            (&flipped, "is corrupt"),
            (&[], "not a snapshot file"),
        ];
        for (content, problem) in bad {
            fs::write(source.path().join("bad.db"), content).unwrap();
            assert_exits(&slot, restoring(&slot, &url("bad.db"), &[], &[]), problem);
        }
        for name in ["missing.db", ""] {
            assert_exits(&slot, restoring(&slot, &url(name), &[], &[]), "not a snapshot file");
        }
        let good = url("db-2026-01-31_14-05");
        for (name, value) in [("to-revision", "2"), ("to-time", "1m ago"), ("timeline", "1")] {
            let flag = format!("--initial-restore-{name}");
            assert_exits(&slot, restoring(&slot, &good, &[&flag, value], &[]), &format!("remove {flag},"));
        }
        let bump = ["--initial-restore-bump-revision=100"];
        assert_restores(&programs, &slot, restoring(&slot, &good, &bump, &[]), 102);

        // The command in the error restores a copy of the member's own file.
        let (copy, slot) =
            (format!("file://{}/member/snap/db", source.data().display()), MemberSlot::new("from-db"));
        let log = assert_exits(&slot, restoring(&slot, &copy, &bump, &[]), "has no SHA-256");
        let remedy = log.split_once("`etcdutl ").unwrap().1.split_once('`').unwrap().0;
        let arguments = remedy.split(' ').map(|word| if word == "URL" { &copy } else { word });
        programs.run_command(Command::new(ours("etcdutl")).args(arguments)).expect_success();
        assert_restores(&programs, &slot, restoring(&slot, &copy, &bump, &[]), 102);
    }
}

#[test]
fn a_new_cluster_starts_from_a_snapshot_in_a_bucket() {
    let Some(programs) = Programs::find(&["etcd-3.5", "weed"]) else { return };
    let (s3, source) = (S3Server::start(), save(&programs, &programs.path("etcd-3.5"), "snap"));
    let (whole, env) = (fs::read(source.path().join("snap")).unwrap(), s3.env());
    let store = objects::Target::parse(&s3.url("")).unwrap().open_with_env(&env).unwrap();
    for (name, content) in
        [("top", &whole[..]), ("daily/snap.db", &whole), ("daily/short.db", &whole[..5000])]
    {
        store.create(name, content.len() as u64, &mut [Ok(content.to_vec().into())].into_iter()).unwrap();
    }
    let slot = MemberSlot::new("from-bucket");
    assert_exits(&slot, restoring(&slot, &s3.url("daily/short.db"), &[], &env), "is truncated");
    for name in ["daily/missing.db", "daily", ""] {
        assert_exits(&slot, restoring(&slot, &s3.url(name), &[], &env), "holds no backup");
    }
    for name in ["top", "daily/snap.db"] {
        let slot = MemberSlot::new("from-bucket");
        let unbumped = ["--initial-restore-bump-revision=0"];
        assert_restores(&programs, &slot, restoring(&slot, &s3.url(name), &unbumped, &env), 2);
    }
}

#[test]
fn a_restore_of_a_snapshot_skips_revisions_or_warns_that_it_does_not() {
    let Some(programs) = Programs::find(&["etcd-3.5"]) else { return };
    let source = save(&programs, &programs.path("etcd-3.5"), "snap");
    let file = source.path().join("snap").display().to_string();
    let restore = |command: &str, from: &str| {
        let target = format!("--data-dir={}", source.path().join(command).display());
        programs.run_command(Command::new(ours("etcdutl")).args([command, "restore", from, &target])).stderr
    };
    let warning = "Warning: the cluster uses the revisions after 2 again";
    assert!(restore("snapshot", &file).contains(warning));
    let log = restore("backup", &format!("file://{file}"));
    assert!(log.contains("restored snapshot") && !log.contains("Warning"), "{log}");
}
