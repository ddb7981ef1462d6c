//! What a restore brings back, and who can read it.

use super::fixture::{Archive, PROGRAMS, QUICK_ELECTIONS, archived, content, put, revision, to_revision};
use crate::clusters::check_hashes;
use interop::{Cluster, MemberSlot, Programs, ours};
use std::path::Path;
use std::process::Command;

/// The hash of the keys and their history, and the raw records of leases and auth.
fn state(programs: &Programs, database: &Path) -> Vec<String> {
    let database = database.to_str().expect("the path is UTF-8");
    let mut state = vec![programs.run("etcdutl-3.7", &["hashkv", database]).expect_success()];
    for bucket in ["lease", "auth", "authUsers", "authRoles"] {
        let keys = programs.run("bbolt", &["keys", "--format=hex", database, bucket]).expect_success();
        assert!(!keys.is_empty(), "{bucket} is empty");
        for key in keys.lines() {
            let value =
                programs.run("bbolt", &["get", "--parse-format=hex", "--format=hex", database, bucket, key]);
            state.push(format!("{bucket} {key} {}", value.expect_success()));
        }
    }
    state
}

#[test]
fn keys_leases_and_auth_come_back_exactly() {
    let Some(programs) = Programs::find(&[PROGRAMS, &["bbolt"]].concat()) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-exact"));
    let (server, endpoint) = (archive.start(&slot, &["--bcrypt-cost=4"]), slot.endpoint());
    archived(&endpoint);
    let run = |endpoint: &str, line: &str| programs.go_etcdctl(endpoint).run_line(line);
    let ctl = |line: &str| run(&endpoint, line).expect_success();
    programs.probe(&["fill", "--endpoint", &endpoint, "--ops", "150", "--compact"]);
    let [kept, revoked] = [600, 700].map(|ttl| {
        let id = ctl(&format!("lease grant {ttl}")).split(' ').nth(1).unwrap().to_owned();
        ctl(&format!("put app/{ttl} leased --lease={id}"));
        id
    });
    for line in [
        "user add root:secret",
        "user grant-role root root",
        "user add alice:wonder",
        "role add app",
        "role grant-permission app readwrite app/ --prefix",
        "user grant-role alice app",
        "auth enable",
        "--user=alice:wonder put app/a allowed",
        "--user=root:secret lease grant 800",
        "--user=root:secret role add after-the-put",
    ] {
        ctl(line);
    }
    assert!(run(&endpoint, "--user=alice:wonder put other denied").stderr.contains("permission denied"));
    let (middle, snapshot) = (to_revision(revision(&endpoint)), slot.path().join("middle.db"));
    programs.go_etcdctl(&endpoint).ok(&[
        "--user=root:secret",
        "snapshot",
        "save",
        snapshot.to_str().unwrap(),
    ]);
    for line in [&format!("lease revoke {revoked}"), "role delete after-the-put", "lease grant 900"] {
        ctl(&format!("--user=root:secret {line}"));
    }
    server.stop();

    let database = |slot: &MemberSlot| slot.data().join("member/snap/db");
    for (flags, expected, etcd) in [(&[&*middle][..], snapshot, "etcd-3.7"), (&[], database(&slot), "etcd")] {
        let restored = MemberSlot::new("restored");
        archive.restore(&restored, flags).expect_success();
        assert_eq!(state(&programs, &database(&restored)), state(&programs, &expected), "{flags:?}");
        let _server = restored.start(&programs.path(etcd), QUICK_ELECTIONS);
        let as_alice = |line: &str| run(&restored.endpoint(), &format!("--user=alice:wonder {line}"));
        let lease = as_alice(&format!("lease timetolive {kept} --keys")).expect_success();
        assert!(lease.contains("TTL(600s)") && lease.contains("[app/600]"), "{lease}");
        as_alice("put app/b allowed").expect_success();
        assert!(as_alice("get other").stderr.contains("permission denied"));
    }
    for (path, (mode, _)) in interop::contents(&archive.path()) {
        assert_eq!(mode & 0o077, 0, "{} has mode {mode:o}", path.display());
    }
}

#[test]
fn a_restore_to_a_time_has_no_later_write() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-time"));
    let (_server, endpoint) = (archive.start(&slot, &[]), slot.endpoint());
    let points = ["UTC0", "EAST-5:30", "WEST8"].map(|zone| {
        put(&programs, &endpoint, zone);
        archived(&endpoint);
        let now = programs.run_command(Command::new("date").arg("+--to-time=%FT%T.%N%:z").env("TZ", zone));
        (now.expect_success(), content(&programs, &endpoint))
    });
    put(&programs, &endpoint, "last");
    let last = archived(&endpoint);
    for (flag, expected) in points {
        assert_eq!(archive.content(&[flag.trim()]), expected, "{flag}");
    }
    assert!(archive.restore_error(&["--to-time=2001-01-01T00:00:00Z"]).contains("2001-01-01"));
    assert!(archive.restore_error(&[&to_revision(last + 1)]).contains(&format!("revision {}", last + 1)));
}

#[test]
fn three_members_are_restored_with_a_bumped_revision() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-bump"));
    let (server, endpoint) = (archive.start(&slot, &[]), slot.endpoint());
    archived(&endpoint);
    put(&programs, &endpoint, "kept");
    let expected = content(&programs, &endpoint).replace("revision 2", "revision 1002");
    put(&programs, &endpoint, "undone");
    server.stop();

    let mut cluster = Cluster::with_slots("backup-bump", 3, QUICK_ELECTIONS);
    for index in 0..3 {
        let member = cluster.restore_flags(index);
        let flags =
            ["--to-revision=2", "--bump-revision=1000", "--mark-compacted", "--initial-cluster-token=new"];
        archive.run("restore", &[member.each_ref().map(String::as_str), flags].concat()).expect_success();
    }
    cluster.begin(&["etcd", "etcd", "etcd-3.7"].map(|name| (programs.path(name), &[][..])));
    for endpoint in cluster.endpoints().split(',') {
        assert_eq!(content(&programs, endpoint), expected);
        let old = programs.go_etcdctl(endpoint).run(&["get", "kept", "--rev=2"]);
        assert!(old.stderr.contains("has been compacted"), "{old:?}");
    }
    put(&programs, &cluster.endpoints(), "new");
    check_hashes(&programs, &cluster);
}

#[test]
fn go_restores_an_export_and_an_uncompressed_base() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-base"));
    let (server, endpoint) = (slot.start(&ours("etcd"), &[]), slot.endpoint());
    programs.probe(&["fill", "--endpoint", &endpoint, "--ops", "100"]);
    let expected = content(&programs, &endpoint);
    server.stop();
    let mut server = archive.start(&slot, &["--backup-compression=none"]);
    server.wait_for("archived a base snapshot");

    let base = archive.path().join(archive.list(&["--bases"])[0]["name"].as_str().unwrap());
    put(&programs, &endpoint, "later");
    archived(&endpoint);
    let export = slot.path().join("export.db");
    archive.run("export", &[export.to_str().unwrap()]).expect_success();
    assert!(archive.run("export", &[export.to_str().unwrap()]).stderr.contains("exists"));
    for (file, expected) in [(base, expected), (export, content(&programs, &endpoint))] {
        let restored = MemberSlot::new("restored");
        let mut command = Command::new(programs.path("etcdutl-3.7"));
        command.args(["snapshot", "restore"]).arg(file).args(restored.restore_flags());
        programs.run_command(&mut command).expect_success();
        let _server = restored.start(&programs.path("etcd-3.7"), QUICK_ELECTIONS);
        assert_eq!(content(&programs, &restored.endpoint()), expected);
    }
}

#[test]
fn only_equal_states_get_equal_cluster_ids_and_alarms_stay_behind() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-ids"));
    let (server, endpoint) = (
        archive.start(&slot, &["--quota-backend-bytes=100000", "--auto-maintenance=false"]),
        slot.endpoint(),
    );
    archived(&endpoint);
    ["a", "b"].into_iter().for_each(|key| put(&programs, &endpoint, key));
    let large = programs.go_etcdctl(&endpoint).run(&["put", "large", &"v".repeat(110_000)]);
    assert!(large.stderr.contains("space exceeded"), "{large:?}");
    server.stop();

    let restored = MemberSlot::new("restored");
    let [older, newest, again] = [&["--to-revision=2"][..], &["--to-revision=3"], &[]].map(|flags| {
        drop(std::fs::remove_dir_all(restored.data()));
        archive.restore(&restored, flags).stderr
    });
    let id = |stderr: &str| stderr.split_once("cluster-id").expect("it is logged").1[..22].to_owned();
    assert!(id(&older) != id(&newest) && id(&newest) == id(&again), "{older}{newest}{again}");
    assert!(
        newest.contains("2 keys, 0 leases") && newest.contains("alarm NOSPACE") && !older.contains("NOSPACE"),
        "{newest}"
    );
    let _server = restored.start(&programs.path("etcd-3.7"), QUICK_ELECTIONS);
    put(&programs, &restored.endpoint(), "writable");
}

#[test]
fn the_printed_flags_give_the_other_members_the_same_state() {
    let Some(programs) = Programs::find(PROGRAMS) else { return };
    let (archive, slot) = (Archive::on_disk(&programs), MemberSlot::new("backup-hint"));
    let (server, endpoint) = (archive.start(&slot, &[]), slot.endpoint());
    archived(&endpoint);
    put(&programs, &endpoint, "key");
    let now = programs.run_command(Command::new("date").arg("+--to-time=@%s.%N")).expect_success();
    programs.go_etcdctl(&endpoint).ok(&["lease", "grant", "600"]);
    server.stop();

    let restore = |name: &str, point: &[&str]| {
        let member = [
            format!("--name={name}"),
            format!("--data-dir={}", slot.path().join(name).display()),
            format!("--initial-advertise-peer-urls=http://127.0.0.1:{name}"),
            "--initial-cluster=1=http://127.0.0.1:1,2=http://127.0.0.1:2".into(),
        ];
        let stderr = archive.run("restore", &[&member.each_ref().map(String::as_str), point].concat()).stderr;
        stderr
            .lines()
            .find(|line| line.starts_with("Restore the other"))
            .unwrap_or_else(|| panic!("{stderr}"))
            .to_owned()
    };
    let hint = restore("1", &[now.trim()]);
    let flags: Vec<_> = hint.split([' ', '.']).skip_while(|word| *word != "--timeline").take(4).collect();
    assert_eq!(restore("2", &flags), hint);
}
