//! Every offline command that writes files, killed by strace on entry to its system calls.
//!
//! Normally that is each rename and link. `cargo xtask restores` takes every call that can change the disk, and also starts Go etcd on what
//! is left. A kill cannot lose what is in the page cache, so the trace of a whole run must show the fsyncs.

use interop::{MemberSlot, Programs, READY, Server, ours, skip};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const CHANGES: &str =
    "/^(rename|link|mkdir|rmdir|unlink|open|write|pwrite|ftruncate|fallocate|f.*sync|.?chown|fchmod)";

struct Stage {
    programs: Programs,
    /// Its data directory is a stopped member's, next to `snapshot.db` and `archive`. Commands write to `out`.
    slot: MemberSlot,
    is_thorough: bool,
}

impl Stage {
    fn new(name: &str) -> Option<Self> {
        let is_thorough = std::env::var_os("OXETCD_RESTORES").is_some();
        let programs = Programs::find(if is_thorough { &["etcd", "etcd-3.7"] } else { &["etcd"] })?;
        if !Command::new("strace").args(["-o/dev/null", "true"]).status().is_ok_and(|status| status.success())
        {
            skip("strace is needed");
            return None;
        }
        let stage = Self { programs, slot: MemberSlot::new(name), is_thorough };
        let mut server = stage.slot.start(&ours("etcd"), &[&format!("--backup-url={}", stage.archive())]);
        stage.shell("etcdctl put k v && etcdctl snapshot save snapshot.db").expect_success();
        server.wait_for("archived a base snapshot");
        server.stop();
        Some(stage)
    }

    fn archive(&self) -> String {
        format!("file://{}/archive", self.slot.path().display())
    }

    fn out(&self) -> PathBuf {
        self.slot.path().join("out")
    }

    /// The server has the flags of the slot.
    fn command(&self, line: &str) -> Command {
        let etcd = self.slot.command_on(Path::new("etcd"), &self.out().join("data"), &[]);
        let flags = Vec::from_iter(etcd.get_args().map(|flag| flag.to_string_lossy())).join(" ");
        let path = format!("{}:{}", ours("").display(), std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new("sh");
        command.args(["-c", line]).current_dir(self.slot.path()).env("PATH", path).env("FLAGS", flags);
        command
            .env("ETCDCTL_ENDPOINTS", self.slot.endpoint())
            .env("ARCHIVE", self.archive())
            .env("OUT", self.out());
        command
    }

    fn shell(&self, line: &str) -> interop::Outcome {
        self.programs.run_command(&mut self.command(line))
    }

    /// Runs a command until it exits, or as a server until it is ready. Returns whether it succeeded, and its output.
    fn run(&self, line: &str) -> (bool, String) {
        let mut process = Server::spawn(self.command(&format!("exec {line}")), self.slot.path());
        for _ in 0..30_000 {
            if let Some(status) = process.status() {
                return (status.success(), process.log());
            }
            if process.log().contains(READY) {
                return (true, process.end_with(rustix::process::Signal::TERM).1);
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        panic!("{line} hangs: {}", process.log());
    }

    /// Kills `line` at each call, each time after `prepare` has filled `out`. `is_finished` checks what is left. Unless it is
    /// finished, the command must then finish it.
    fn check(&self, prepare: &str, wrapper: &str, line: &str, is_finished: impl Fn(&str) -> bool) {
        let reset = || self.shell(&format!("rm -rf out && mkdir out && {prepare}")).expect_success();
        reset();
        let (succeeded, output) =
            self.run(&format!("{wrapper} strace -Dy -otrace -e'trace={CHANGES}' {line}"));
        assert!(succeeded && is_finished(line), "{line}: {output}");
        let trace = fs::read_to_string(self.slot.path().join("trace")).expect("strace has written it");
        // A server fsyncs on other threads.
        if !line.starts_with("etcd ") {
            check_fsyncs(&trace, &self.out());
        }
        let mut counts = BTreeMap::new();
        for call in trace.lines().filter_map(|line| Some((line.split_once('(')?.0, line))) {
            let count = counts.entry(call.0).or_insert(0);
            *count += 1;
            let is_change = call.1.contains(&*self.out().to_string_lossy())
                && (!call.0.starts_with("open") || call.1.contains("O_CREAT"));
            let gives_name = call.0.starts_with("rename") || call.0.starts_with("link");
            if !is_change || !self.is_thorough && !gives_name {
                continue;
            }
            reset();
            let when = format!("{line}, killed at {}", call.1);
            let inject = format!("-etrace={0} -einject={0}:signal=KILL:when={count}", call.0);
            let (succeeded, _) = self.run(&format!("{wrapper} strace -D -o/dev/null {inject} {line}"));
            // The number of writes depends on timing.
            assert!(!succeeded || !gives_name, "{when}: it was not killed");
            if !is_finished(&when) {
                let (succeeded, output) = self.run(&format!("{wrapper} {line}"));
                assert!(succeeded && is_finished(&when), "{when}: {output}");
            }
        }
    }

    /// Whether `out/data` is a member with the key. Otherwise it must be untouched, or be rejected by servers and tools.
    fn is_member(&self, wal_flag: &str, when: &str) -> bool {
        let names = fs::read_dir(self.out().join("data")).into_iter().flatten().flatten();
        let names = Vec::from_iter(names.map(|entry| entry.file_name()));
        if names.iter().all(|name| name == "lost+found") {
            return false;
        }
        let read = self.shell(&format!(
            "etcdutl verify out/data {wal_flag} >&2 && etcdutl snapshot get out/data {wal_flag}"
        ));
        if read.code() == 0 {
            assert_eq!(read.stdout, "k\nv\n", "{when}");
            return true;
        }
        let (started, log) = self.run(&format!("etcd $FLAGS {wal_flag}"));
        assert!(!started && log.contains("has not finished writing it"), "{when}: {log}");
        if names.iter().any(|name| name == "member") {
            assert!(read.stderr.contains("has not finished writing it"), "{when}: {read:?}");
            if self.is_thorough {
                let go = self.programs.path("etcd-3.7");
                let (started, log) = self.run(&format!("{} $FLAGS {wal_flag}", go.display()));
                assert!(!started && log.contains("invalid database"), "{when}: {log}");
            }
        }
        false
    }

    fn is_snapshot(&self, when: &str) -> bool {
        let exists = self.out().join("copy.db").exists();
        assert!(!exists || self.shell("etcdutl snapshot get out/copy.db").stdout == "k\nv\n", "{when}");
        exists
    }
}

/// What remains in `out` must have been fsynced before it got its name, and that name before the exit.
fn check_fsyncs(trace: &str, out: &Path) {
    let (mut unsynced, mut new_names) = (BTreeSet::<PathBuf>::new(), BTreeSet::<PathBuf>::new());
    let mut last_written = PathBuf::new();
    for line in trace.lines().filter(|line| !line.contains(" = -1 ")) {
        let file = line.split(['<', '>']).nth(1).map(PathBuf::from).unwrap_or_default();
        let named = Vec::from_iter(line.split('"').skip(1).step_by(2).map(PathBuf::from));
        match line.split('(').next().unwrap_or_default() {
            "write" | "pwrite64" | "pwritev" | "ftruncate" => {
                if file.starts_with(out) {
                    last_written.clone_from(&file);
                }
                unsynced.insert(file);
            }
            "fsync" | "fdatasync" => {
                unsynced.remove(&file);
                new_names.retain(|name| name.parent() != Some(&file));
            }
            "mkdir" | "mkdirat" => drop(new_names.insert(named[0].clone())),
            "linkat" => {
                // The trace does not tell which file gets the name. A compressed download is written earlier, and discarded.
                assert!(!unsynced.contains(&last_written), "no fsync before {line}");
                new_names.insert(named[1].clone());
            }
            call if call.starts_with("rename") => {
                if unsynced.remove(&named[0]) {
                    assert!(!named[1].exists(), "no fsync before {line}");
                    unsynced.insert(named[1].clone());
                }
                new_names.insert(named[1].clone());
            }
            _ => {}
        }
    }
    let left =
        Vec::from_iter(unsynced.union(&new_names).filter(|path| path.starts_with(out) && path.exists()));
    assert!(left.is_empty(), "no fsync of {left:?}:\n{trace}");
}

#[test]
fn a_killed_restore_or_backup_is_rejected_until_it_is_repeated() {
    let Some(stage) = Stage::new("killed-restore") else { return };
    let in_mount = "unshare -rm sh -c 'for d in out/*; do mount --bind $d $d; done; exec \"$@\"' -";
    let can_mount = stage.shell("unshare -rm true").code() == 0;
    let commands = [
        ("etcdutl snapshot restore snapshot.db --data-dir=$OUT/data", "--wal-dir"),
        ("etcdutl backup restore $ARCHIVE --data-dir=$OUT/data", "--wal-dir"),
        ("etcdutl backup restore file://$PWD/snapshot.db --data-dir=$OUT/data", "--wal-dir"),
        ("etcdutl backup --data-dir=data --backup-dir=$OUT/data", "--backup-wal-dir"),
    ];
    for (number, (line, wal_flag)) in commands.into_iter().enumerate() {
        if stage.is_thorough || number % 2 == 0 {
            stage.check("true", "", line, |when| stage.is_member("", when));
        }
        if stage.is_thorough || number % 2 == 1 {
            let volumes = "mkdir -p out/data/lost+found out/wal/lost+found";
            let line = format!("{line} {wal_flag}=$OUT/wal");
            stage.check(volumes, if can_mount { in_mount } else { "" }, &line, |when| {
                stage.is_member("--wal-dir=out/wal", when)
            });
        }
    }
}

#[test]
fn a_member_that_is_killed_during_its_initial_restore_restores_again() {
    let Some(stage) = Stage::new("killed-initial-restore") else { return };
    stage.check("true", "", "etcd $FLAGS --initial-restore-url=$ARCHIVE", |when| stage.is_member("", when));

    // The flag must not replace the operator's own restore, which may be of another point.
    stage.shell("rm -r out/data").expect_success();
    stage.run("strace -o/dev/null -einject=/^rename:signal=KILL:when=2 etcdutl backup restore $ARCHIVE --data-dir=out/data");
    let (started, log) = stage.run("etcd $FLAGS --initial-restore-url=$ARCHIVE");
    assert!(!started && log.contains("etcdutl backup restore has not finished"), "{log}");
}

#[test]
fn a_killed_defragmentation_or_migration_keeps_the_data_and_its_owner() {
    let Some(stage) = Stage::new("killed-in-place") else { return };
    let owner = |path: &str| stage.out().join(path).metadata().expect("it exists").uid();
    for command in ["defrag", "migrate --target-version=3.6"] {
        let line = format!("etcdutl {command} --data-dir=$OUT/data");
        stage.check("cp -r data out && { chown -R 1234 out/data || true; }", "", &line, |when| {
            assert!(stage.is_member("", when), "{when}");
            assert_eq!(owner("data/member/snap/db"), owner("data"), "{when}");
            assert!(stage.out().join("data/member/history").exists(), "{when}");
            stage.shell(&line).expect_success();
            true
        });
    }
}

#[test]
fn a_killed_salvage_serves_nothing_wrong_and_can_be_repeated() {
    let Some(stage) = Stage::new("killed-salvage") else { return };
    let database = stage.slot.data().join("member/snap/db");
    let mut bytes = fs::read(&database).expect("it exists");
    // The end of the key-value: its version, and the value.
    let ends = Vec::from_iter((4..bytes.len()).filter(|end| bytes[end - 4..=*end] == *b"\x20\x01\x2a\x01v"));
    ends.into_iter().for_each(|end| bytes[end] ^= 1);
    fs::write(&database, bytes).expect("it can be written");
    for flags in ["--accept-changed-data", "--from-wal --accept-data-loss"] {
        let line = format!("etcdutl salvage {flags} --data-dir=$OUT/data");
        stage.check("cp -r data out && { chown -R 1234 out/data || true; }", "", &line, |when| {
            let is_salvaged = stage.shell("etcdutl verify out/data").code() == 0;
            if is_salvaged {
                let others =
                    stage.shell("find out/data ! -empty ! -uid $(stat -c %u out/data)").expect_success();
                assert_eq!(others, "", "{when}");
            }
            // The server replays the WAL into a rebuilt database, and may repair a corrupt one by itself.
            stage.shell("rm -rf copy && cp -r out/data copy").expect_success();
            let (started, log) = stage.run("etcd $FLAGS --data-dir=copy");
            assert!(started || !is_salvaged, "{when}: {log}");
            if started {
                assert_eq!(stage.shell("etcdutl snapshot get copy").stdout, "k\nv\n", "{when}");
            }
            is_salvaged
        });
    }
}

#[test]
fn a_killed_export_or_save_leaves_a_whole_file_or_none() {
    let Some(stage) = Stage::new("killed-export") else { return };
    stage.check("true", "", "etcdutl backup export $ARCHIVE $OUT/copy.db", |when| stage.is_snapshot(when));
    let _server = stage.slot.start(&ours("etcd"), &[]);
    stage.check("true", "", "etcdctl snapshot save $OUT/copy.db", |when| stage.is_snapshot(when));
}

#[test]
fn a_killed_reader_of_an_archive_leaves_no_database() {
    let Some(stage) = Stage::new("killed-reader") else { return };
    let _server = stage.slot.start(&ours("etcd"), &[]);
    let recover =
        format!("recover $ARCHIVE --prefix=k --to-revision=2 --endpoints={}", stage.slot.endpoint());
    for line in ["verify $ARCHIVE", "log $ARCHIVE", "export $ARCHIVE $OUT/copy.db", &recover] {
        stage.shell("rm -rf out && mkdir out").expect_success();
        // The database is locked when it is opened, after its download.
        let strace = "strace -Dfy -otrace -etrace=flock -einject=flock:signal=KILL";
        let (succeeded, output) = stage.run(&format!("env TMPDIR=$OUT {strace} etcdutl backup {line}"));
        let trace = fs::read_to_string(stage.slot.path().join("trace")).expect("strace has written it");
        assert!(!succeeded && trace.contains(&*stage.out().to_string_lossy()), "{line}: {output}{trace}");
        assert_eq!(stage.shell("ls -A out").expect_success(), "", "{line}");
    }
}

#[test]
fn a_killed_certificate_command_changes_all_files_or_none() {
    let Some(stage) = Stage::new("killed-cert") else { return };
    let files = |dir: &Path| {
        let files = interop::contents(dir)
            .into_iter()
            .filter(|(path, _)| !path.to_string_lossy().contains("etcdutl-"));
        BTreeMap::from_iter(files.filter(|(_, (_, bytes))| !bytes.is_empty()))
    };
    let init = "etcdutl init --member=m1=127.0.0.1 --output";
    let mut commands = vec![("mkdir out/pki".to_owned(), format!("{init}=$OUT/pki"))];
    stage.shell(&format!("{init}=pki")).expect_success();
    for command in ["renew --new-keys", "issue --user=alice", "revoke --member=m1", "rotate trust"]
        .into_iter()
        .filter(|_| stage.is_thorough)
    {
        commands.push(("cp -r pki out".into(), format!("etcdutl cert {command} --dir=$OUT/pki")));
    }
    let pki = stage.out().join("pki");
    for (prepare, line) in commands {
        stage.shell(&format!("rm -rf out && mkdir out && {prepare}")).expect_success();
        let before = files(&pki);
        stage.shell(&line).expect_success();
        let changed = || {
            Vec::from_iter(
                files(&pki).into_iter().filter(|(path, file)| before.get(path) != Some(file)).map(|it| it.0),
            )
        };
        let all = changed();
        stage.check(&prepare, "", &line, |when| {
            if changed().is_empty() {
                return false;
            }
            let listed = stage.shell("etcdutl cert list --dir=out/pki");
            if listed.stderr.contains("has not finished") {
                assert_ne!(listed.code(), 0, "{when}");
                return false;
            }
            assert_eq!(changed(), all, "{when}");
            true
        });
    }
}
