//! `etcdutl snapshot get` against `etcdctl get` on the live member, and the offline tools on files of a newer etcd.

use interop::{MemberSlot, Outcome, Programs, contents, skip};
use std::fs;
use std::path::Path;
use std::process::Command;

const FAST: &[&str] = &["--heartbeat-interval=10", "--election-timeout=100"];

/// Arguments of `get`, after [`fill`].
const READS: &[&str] = &[
    "a",
    "missing -w=json",
    "a c",
    "c a -w=fields",
    "b --from-key --hex",
    "b --prefix --print-value-only",
    "a z -w=json",
    "a z -w=fields --hex",
    "a z -w=protobuf",
    "a z --keys-only",
    "a z --count-only -w=fields",
    "a z --limit=2 -w=json",
    "a z --rev=4",
    "a z --rev=7 --order=DESCEND",
    "a z --sort-by=VALUE --order=DESCEND --limit=2 -w=json",
    "a z --sort-by=MODIFY",
    "a z --min-mod-rev=4 --max-mod-rev=5 -w=json",
    "a z --min-create-rev=3 --max-create-rev=5",
];

fn text(path: &Path) -> &str {
    path.to_str().expect("a scratch path is text")
}

fn run(programs: &Programs, program: &str, first: &[&str], line: &str) -> Outcome {
    programs.run(program, &first.iter().copied().chain(line.split_whitespace()).collect::<Vec<_>>())
}

fn get(programs: &Programs, path: &Path, line: &str) -> Outcome {
    run(programs, "etcdutl", &["snapshot", "get", text(path)], line)
}

/// Writes revisions 2 to 9, compacts at 4, and saves a snapshot.
fn fill(programs: &Programs, slot: &MemberSlot) -> std::path::PathBuf {
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let granted = etcdctl.ok_line("lease grant 600");
    let leased = format!("put c leased --lease={}", granted.split(' ').nth(1).expect("it names the lease"));
    let large = format!("put b2 {}", "v".repeat(9000));
    for line in
        ["put a old", "put b1 x", "put a new", &leased, "put gone y", &large, "del gone", "put b1 \u{1}é"]
    {
        etcdctl.ok_line(line);
    }
    etcdctl.ok_line("compaction --physical 4");
    let snapshot = slot.path().join("snapshot");
    etcdctl.ok_line(&format!("snapshot save {}", text(&snapshot)));
    snapshot
}

#[track_caller]
fn check_rejected(outcome: &Outcome, cause: &str) {
    let is_error = [1, 4, 128].contains(&outcome.code()) && outcome.stdout.is_empty();
    assert!(is_error && outcome.stderr.contains(cause), "expected {cause:?}: {outcome:?}");
}

fn replaced(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    let mut changed = bytes.to_vec();
    for at in (0..bytes.len()).filter(|at| bytes[*at..].starts_with(old)) {
        changed[at..at + new.len()].copy_from_slice(new);
    }
    assert!(changed != bytes);
    changed
}

#[test]
fn every_release_s_files_read_as_the_live_member_does() {
    let servers = ["etcd", "etcd-3.4", "etcd-3.5", "etcd-3.6", "etcd-3.7"];
    let Some(programs) = Programs::find(&[&servers[..], &["etcdutl", "etcdctl-3.7"]].concat()) else {
        return;
    };
    for name in servers {
        let slot = MemberSlot::new(&format!("snapshot-get-{name}"));
        let server = slot.start(&programs.path(name), FAST);
        let snapshot = fill(&programs, &slot);
        // The output of `-w=protobuf` is no UTF-8.
        let stdout = |program: &str, first: &[&str], line: &str| {
            let output =
                Command::new(programs.path(program)).args(first).args(line.split(' ')).output().unwrap();
            assert!(output.status.success() && output.stderr.is_empty(), "{name}: {line}: {output:?}");
            output.stdout
        };
        let ask = |line: &&str| stdout("etcdctl-3.7", &["--endpoints", &slot.endpoint(), "get"], line);
        let live: Vec<_> = READS.iter().map(ask).collect();
        server.stop();

        let before = contents(slot.path());
        for (line, live) in READS.iter().zip(&live) {
            let read = |path: &Path| stdout("etcdutl", &["snapshot", "get", text(path)], line);
            let found = read(&slot.data());
            assert!(
                found == *live,
                "{name}: {line}: {} is not {}",
                found.escape_ascii(),
                live.escape_ascii()
            );
            // The other formats have IDs, which a snapshot does not record.
            assert!(line.contains("-w=") || read(&snapshot) == *live, "{name}: {line}");
        }
        let all = get(&programs, &slot.data().join("member/snap/db"), "--keys-only").expect_success();
        assert_eq!(all, "a\n\nb1\n\nb2\n\nc\n\n");
        let json = get(&programs, &snapshot, "a -w=json").expect_success();
        assert!(json.starts_with(r#"{"header":{"revision":9"#) && json.contains("bmV3"), "{json}");
        check_rejected(&get(&programs, &snapshot, "a --rev=3"), "compacted; the file has revisions 4 to 9");
        check_rejected(&get(&programs, &snapshot, "a --rev=10"), "is a future revision");
        assert!(contents(slot.path()) == before);
    }
}

#[test]
fn a_read_only_file_system_is_enough() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7"]) else { return };
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount"]);
        command
    };
    if !unshare().arg("true").output().is_ok_and(|output| output.status.success()) {
        return skip("mount namespaces are needed");
    }
    let slot = MemberSlot::new("snapshot-get-read-only");
    let server = slot.start(&programs.path("etcd"), FAST);
    fill(&programs, &slot);
    server.stop();
    let script = r#"mount --bind -o ro "$1" "$1" && cd "$1" && ! touch new 2>/dev/null &&
        "$0" snapshot get snapshot a && cd data/member/snap && "$0" snapshot get db a"#;
    let outcome = programs
        .run_command(unshare().args(["sh", "-c", script]).arg(programs.path("etcdutl")).arg(slot.path()));
    assert_eq!((&*outcome.stdout, &*outcome.stderr), ("a\nnew\na\nnew\n", ""));
}

#[test]
fn a_database_in_use_is_rejected_and_one_that_lags_its_wal_gets_a_warning() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdutl", "etcdctl-3.7"]) else { return };
    for name in ["etcd", "etcd-3.7"] {
        let slot = MemberSlot::new(&format!("snapshot-get-lag-{name}"));
        let (db, copy, wal) =
            (slot.data().join("member/snap/db"), slot.path().join("db"), slot.path().join("wal"));
        let start = || slot.start(&programs.path(name), &[FAST, &["--wal-dir", text(&wal)]].concat());
        let server = start();
        programs.go_etcdctl(&slot.endpoint()).ok_line("put a old");
        check_rejected(&get(&programs, &slot.data(), "a --timeout=1ms"), "in use by another process");
        server.stop();
        let member = slot.path().join("member");
        interop::copy(&slot.data().join("member"), &member);
        fs::copy(&db, &copy).unwrap();
        let server = start();
        programs.go_etcdctl(&slot.endpoint()).ok_line("put a new");
        server.stop();

        let check = |path: &Path, flags: &str, value: &str, warning: &str| {
            let outcome = get(&programs, path, &format!("a --print-value-only {flags}"));
            assert!(outcome.stderr.contains(warning), "{outcome:?}");
            assert_eq!(outcome.stderr.is_empty(), warning.is_empty(), "{outcome:?}");
            assert_eq!(outcome.expect_success().trim(), value);
        };
        let wal_dir = format!("--wal-dir={}", text(&wal));
        check(&db, &wal_dir, "new", "");
        check(&db, "", "new", "Warning: cannot tell whether the database lacks recent writes");
        check(&copy, "", "old", "Warning: the file has no SHA-256");
        // As after a crash before the database's next commit.
        fs::remove_dir_all(slot.data().join("member")).unwrap();
        fs::rename(&member, slot.data().join("member")).unwrap();
        check(&db, &wal_dir, "old", "Warning: the database lags its WAL: the output omits up to 1 write ");

        fs::rename(&wal, slot.data().join("member/wal")).unwrap();
        let restore = |file: &Path| {
            let flags = format!("--skip-hash-check --data-dir={}/restored", text(slot.path()));
            run(&programs, "etcdutl", &["snapshot", "restore", text(file)], &flags)
        };
        check_rejected(&restore(&db), "lacks (up to 1)");
        restore(&copy).expect_success();
    }
}

#[test]
fn bad_arguments_and_corrupt_files_give_errors() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdutl", "etcdctl-3.7"]) else { return };
    let [ours, go] = ["etcd", "etcd-3.7"].map(|name| {
        let slot = MemberSlot::new(&format!("snapshot-get-errors-{name}"));
        let server = slot.start(&programs.path(name), FAST);
        let snapshot = fill(&programs, &slot);
        server.stop();
        (slot, snapshot)
    });
    for (line, cause) in [
        ("a b c", "needs a file, and optionally a key"),
        ("a b --prefix", "too many arguments"),
        ("a -w=table", "table not supported as output format"),
        ("a --count-only", "only for `--write-out=fields`"),
        ("a --wal-dir=wal", "applies only to a data directory"),
    ] {
        check_rejected(&get(&programs, &go.1, line), cause);
    }
    check_rejected(&get(&programs, go.0.path(), "a"), "no such file or directory; expected");
    let mut to_full_disk = Command::new("sh");
    to_full_disk
        .args(["-c", r#""$0" snapshot get "$1" >/dev/full"#])
        .arg(programs.path("etcdutl"))
        .arg(&go.1);
    check_rejected(&programs.run_command(&mut to_full_disk), "the output is incomplete");

    let db = ours.0.data().join("member/snap/db");
    fs::write(&db, replaced(&fs::read(&db).unwrap(), b"leased", b"L")).unwrap();
    check_rejected(&get(&programs, &db, "a"), "checksum mismatch");

    let (file, good) = (&go.1, fs::read(&go.1).unwrap());
    let changed = replaced(&good, b"leased", b"L");
    let files: [(&[u8], _); 5] = [
        (b"", "not an etcd database"),
        (&[b'x'; 20_480], "not an etcd database"),
        (&good[..9000], "truncated"),
        (&good[..8192], "truncated or corrupt"),
        (&changed, "SHA-256 mismatch"),
    ];
    for (bytes, cause) in files {
        fs::write(file, bytes).unwrap();
        check_rejected(&get(&programs, file, "a"), cause);
    }
    assert_eq!(get(&programs, file, "c --skip-hash-check").expect_success(), "c\nLeased\n");

    // Without any checksum, only the structure shows corruption. `SNAPSHOT_GET_STRIDE=1` changes every byte that is in use.
    let stride = std::env::var("SNAPSHOT_GET_STRIDE").map_or(17, |stride| stride.parse().unwrap());
    let mut rejected = 0;
    for at in (8192..good.len()).filter(|at| ![0, b'v'].contains(&good[*at])).step_by(stride) {
        let mut bytes = good.clone();
        bytes[at] ^= 1 << (at % 8);
        fs::write(file, bytes).unwrap();
        let outcome = get(&programs, file, "--skip-hash-check --sort-by=VALUE --order=DESCEND");
        assert!(outcome.code() <= 1 && !outcome.stderr.contains("panic"), "offset {at}: {outcome:?}");
        rejected += outcome.code();
    }
    assert!(rejected > 0);
}

fn utl(programs: &Programs, slot: &MemberSlot, line: &str) -> Outcome {
    programs
        .run_command(Command::new(programs.path("etcdutl")).args(line.split(' ')).current_dir(slot.path()))
}

fn remove_snap_files(slot: &MemberSlot) {
    let files = fs::read_dir(slot.data().join("member/snap")).expect("a member has run").flatten();
    let files: Vec<_> = files.filter(|file| text(&file.path()).ends_with(".snap")).collect();
    assert!(!files.is_empty());
    files.iter().for_each(|file| fs::remove_file(file.path()).expect("the file is the test's"));
}

/// Starts a member whose WAL lacks entries before its snapshot, as after a purge. It has the key `a`.
fn start_without_old_entries(programs: &Programs, slot: &MemberSlot) -> interop::Server {
    let start = || slot.start(&programs.path("etcd"), &[FAST, &["--enable-v2"]].concat());
    let (wal, old_wal) = (slot.data().join("member/wal"), slot.path().join("old-wal"));
    start().stop();
    interop::copy(&wal, &old_wal);
    let server = start();
    programs.go_etcdctl(&slot.endpoint()).ok_line("put a latest");
    server.stop();
    fs::remove_dir_all(&wal).and_then(|()| fs::rename(&old_wal, &wal)).expect("the files are the test's");
    slot.start(&programs.path("etcd"), &[FAST, &["--enable-v2", "--force-new-cluster"]].concat())
}

#[test]
fn a_directory_without_snap_files_is_sound() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("no-snap-files");
    let utl = |line| utl(&programs, &slot, line);
    start_without_old_entries(&programs, &slot).stop();
    remove_snap_files(&slot);
    let verified = utl("verify data").expect_success();
    assert!(verified.contains(".snap: absent, as Go etcd after 3.7 leaves it; v3 data"), "{verified}");
    for line in [
        "preflight --data-dir=data",
        "salvage --data-dir=data",
        "analyze data",
        "check v2store --data-dir=data",
        "defrag --data-dir=data",
        "migrate --data-dir=data --target-version=3.6",
    ] {
        utl(line).expect_success();
    }
    let backup = utl("backup --data-dir=data --backup-dir=copy --with-v3");
    assert!(backup.code() == 0 && backup.stderr.contains("the backup has no v2 keys"), "{backup:?}");
    assert_eq!(get(&programs, &slot.path().join("copy"), "a").expect_success(), "a\nlatest\n");
    let server = slot.start(&programs.path("etcd"), FAST);
    assert_eq!(programs.go_etcdctl(&slot.endpoint()).ok_line("get a"), "a\nlatest\n");
    server.stop();

    // The file of a restore outlives its record in the WAL, because the newer release writes no other.
    fs::write(slot.data().join("member/snap/0000000000000001-0000000000000002.snap"), "").unwrap();
    utl("migrate --data-dir=data --target-version=3.8 --force").expect_success();
    utl("verify data").expect_success();
}

#[test]
fn a_member_of_etcd_3_5_needs_its_snap_file() {
    let Some(programs) = Programs::find(&["etcd-3.5", "etcdutl", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("no-snap-files-3.5");
    let server = slot.start(&programs.path("etcd-3.5"), &[FAST, &["--snapshot-count=2"]].concat());
    (0..8).for_each(|_| drop(programs.go_etcdctl(&slot.endpoint()).ok_line("put a 1")));
    server.stop();
    remove_snap_files(&slot);
    let verified = utl(&programs, &slot, "verify data");
    assert!(verified.code() == 1 && verified.stdout.contains("needs it to start"), "{verified:?}");
}

#[test]
fn a_member_with_v2_keys_needs_its_snap_file() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("no-snap-files-v2");
    let server = start_without_old_entries(&programs, &slot);
    crate::curl::expect(&format!("{}/v2/keys/k -XPUT -d value=v", slot.endpoint()), "201 ");
    server.kill();
    remove_snap_files(&slot);
    let verified = utl(&programs, &slot, "verify data");
    assert!(verified.code() == 1 && verified.stdout.contains("the member has v2 keys"), "{verified:?}");
    check_rejected(&utl(&programs, &slot, "backup --data-dir=data --backup-dir=copy --with-v3"), "v2 store");
}

#[test]
fn a_restore_rejects_a_version_that_the_server_rejects_and_leaves_nothing() {
    let Some(programs) = Programs::find(&["etcd-3.5", "etcd-3.7", "etcdutl", "etcdctl", "etcdctl-3.7"])
    else {
        return;
    };
    for (name, old, new, cause) in [
        ("etcd-3.7", b"storageVersion3.7", b"storageVersion3.8", "its storage version 3.8.0 is above 3.7"),
        (
            "etcd-3.7",
            b"storageVersion3.7",
            b"storageVersion3.x",
            "its storage version \"3.x.0\" is not a version",
        ),
        ("etcd-3.5", b"clusterVersion3.5", b"clusterVersion4.0", "its cluster version 4.0.0 is above 3.7"),
    ] {
        let slot = MemberSlot::new("restore-newer");
        let mut server = slot.start(&programs.path(name), FAST);
        server.wait_for(if name == "etcd-3.7" {
            "updated storage version"
        } else {
            "set initial cluster version"
        });
        let snapshot = fill(&programs, &slot);
        server.kill();
        fs::write(&snapshot, replaced(&fs::read(&snapshot).unwrap(), old, new)).unwrap();
        let parent = slot.path().join("parent");
        fs::create_dir(&parent).unwrap();
        let line = format!("snapshot restore {} --data-dir={}/new", text(&snapshot), text(&parent));
        for tool in ["etcdutl", "etcdctl"] {
            check_rejected(&run(&programs, tool, &[], &format!("{line} --skip-hash-check")), cause);
            check_rejected(&run(&programs, tool, &[], &line), "expected sha256");
        }
        assert_eq!(fs::read_dir(&parent).unwrap().count(), 0);
    }
}
