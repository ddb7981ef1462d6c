//! `etcdutl preflight`: says no when it is no, and yes with the steps for just this cluster.

use interop::{Cluster, Outcome, Place, Programs, ours};

fn check(outcome: &Outcome, code: i32, texts: &[&str]) {
    assert_eq!(outcome.code(), code, "{outcome:?}");
    assert!(texts.iter().all(|text| outcome.stdout.contains(text)), "{outcome:?}");
}

#[test]
fn a_cluster_is_told_whether_and_how_it_can_be_switched_over() {
    let Some(programs) = Programs::find(&["etcdutl", "etcd-3.7", "etcd-3.6", "etcdctl-3.7"]) else { return };
    for (name, hold) in [("etcd-3.6", "--hold-cluster-version=3.6\n"), ("etcd-3.7", "downgrade enable 3.6")] {
        let theirs = programs.path(name);
        let mut cluster = Cluster::start(&format!("preflight-{name}"), &[&theirs, &theirs, &theirs], &[]);
        let endpoint = format!("--endpoints={}", cluster.endpoint(0));
        let ask = || programs.run("etcdutl", &["preflight", &endpoint, "--command-timeout=1s"]);
        check(&ask(), 0, &["all 3 members answer", "can change places", hold]);
        cluster.stop(2);
        check(&ask(), 1, &["NO    no answer from m3", "cannot change places yet"]);
        let data = format!("--data-dir={}", cluster.data(2).display());
        check(&programs.run("etcdutl", &["preflight", &data]), 0, &["one of 3 members", hold]);
    }
}

#[test]
fn a_cluster_with_users_answers_whoever_logs_in() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for program in [ours("etcd"), programs.path("etcd-3.7")] {
        let place = Place::new("preflight-users");
        let server = place.start(&program, &[]);
        let endpoint = format!("--endpoints={}", place.endpoint());
        for words in [&["user", "add", "root:secret"][..], &["auth", "enable"]] {
            programs.run("etcdctl-3.7", &[&[endpoint.as_str()], words].concat()).expect_success();
        }
        let ask = |flags: &[&str]| programs.run("etcdutl", &[&["preflight", &endpoint], flags].concat());
        for flags in [&["--user=root:secret"][..], &["--user=root", "--password=secret"]] {
            check(&ask(flags), 0, &["all 1 members answer", "all members have the same data"]);
        }
        for (flags, why) in [
            (&[][..], "user name is empty"),
            (&["--user=root:wrong"], "authentication failed"),
            (&["--user=root"], "the password is missing"),
        ] {
            let refused = ask(flags);
            assert!(refused.code() != 0 && refused.stderr.contains(why), "{refused:?}");
        }
        server.stop();
    }
}

#[test]
fn a_member_without_space_is_not_exchanged() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7"]) else { return };
    let place = Place::new("preflight-full");
    let server = place.start(&ours("etcd"), &["--quota-backend-bytes=1"]);
    let endpoint = format!("--endpoints={}", place.endpoint());
    assert_ne!(programs.run("etcdctl-3.7", &[&endpoint, "put", "k", "v"]).code(), 0);
    let data = format!("--data-dir={}", place.data().display());
    check(&programs.run("etcdutl", &["preflight", &endpoint]), 1, &["NO    alarm NOSPACE of m1"]);
    let in_use = programs.run("etcdutl", &["preflight", &data]);
    assert!(in_use.code() == 1 && in_use.stderr.contains("in use by another process"), "{in_use:?}");
    server.stop();
    check(&programs.run("etcdutl", &["preflight", &data]), 1, &["NO    alarm NOSPACE of m1"]);
    let with_flags = ["preflight", &data, "--", "--no-such-flag"];
    check(&programs.run("etcdutl", &with_flags), 1, &["oxetcd refuses the flags"]);
}

#[test]
fn v2_keys_in_the_wal_or_a_snapshot_are_reported_before_they_are_dropped() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcd-3.5", "etcdctl-3.5"]) else { return };
    for (request, flag, code, finding) in [
        (&["ls", "--quorum"][..], "--snapshot-count=1000", 0, "no data of the API v2"),
        (&["set", "k", "v"], "--snapshot-count=1000", 0, "the WAL has writes to the v2 store"),
        (&["set", "k", "v"], "--snapshot-count=1", 1, "there is data of the API v2"),
    ] {
        let place = Place::new("preflight-v2");
        let server = place.start(&programs.path("etcd-3.5"), &["--enable-v2", flag]);
        let endpoint = format!("--endpoints=http://{}", place.endpoint());
        let mut v2 = std::process::Command::new(programs.path("etcdctl-3.5"));
        programs.run_command(v2.env("ETCDCTL_API", "2").arg(&endpoint).args(request)).expect_success();
        programs.run("etcdctl-3.5", &[&endpoint, "put", "k", "v"]).expect_success();
        server.stop();
        let data = format!("--data-dir={}", place.data().display());
        check(&programs.run("etcdutl", &["preflight", &data]), code, &[finding]);
        assert_eq!(
            programs.run("etcdutl", &["check", "v2store", &data]).code(),
            i32::from(request[0] == "set")
        );
        let log = place.start(&ours("etcd"), &[]).log();
        assert_eq!(log.contains("has keys of the v2 store"), request[0] == "set", "{log}");
    }
}
