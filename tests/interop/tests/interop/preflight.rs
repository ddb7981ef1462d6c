//! `etcdutl preflight`: says no when it is no, and yes with the steps for just this cluster.

use crate::curl::curl;
use interop::{
    Authority, Cluster, MemberSlot, Outcome, Programs, Release, Scratch, contents, ours, wait_until,
};

fn check(outcome: &Outcome, code: i32, texts: &[&str]) {
    assert_eq!(outcome.code(), code, "{outcome:?}");
    assert!(texts.iter().all(|text| outcome.stdout.contains(text)), "{outcome:?}");
}

#[test]
fn a_cluster_is_told_whether_and_how_it_can_be_switched_over() {
    let Some(programs) = Programs::find(&["etcdutl", "etcd-3.7", "etcd-3.6", "etcdctl-3.7"]) else { return };
    for (name, hold) in
        [("etcd-3.6", "ETCD_HOLD_CLUSTER_VERSION=3.6\n"), ("etcd-3.7", "downgrade enable 3.6")]
    {
        let theirs = programs.path(name);
        let mut cluster = Cluster::start(&format!("preflight-{name}"), &[&theirs, &theirs, &theirs], &[]);
        let endpoint = format!("--endpoints={}", cluster.endpoint(0));
        let ask = || programs.run("etcdutl", &["preflight", &endpoint, "--command-timeout=1s"]);
        check(&ask(), 0, &["all 3 members respond", "Ready to migrate", hold]);
        cluster.stop(2);
        check(&ask(), 1, &["NO    no response from m3", "Not ready to migrate"]);
        let data = format!("--data-dir={}", cluster.data(2).display());
        check(&programs.run("etcdutl", &["preflight", &data]), 0, &["one of 3 members", hold]);
    }
}

#[test]
fn a_cluster_with_users_answers_whoever_logs_in() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for program in [ours("etcd"), programs.path("etcd-3.7")] {
        let slot = MemberSlot::new("preflight-users");
        let server = slot.start(&program, &[]);
        let endpoint = format!("--endpoints={}", slot.endpoint());
        for words in [&["user", "add", "root:secret"][..], &["auth", "enable"]] {
            programs.run("etcdctl-3.7", &[&[endpoint.as_str()], words].concat()).expect_success();
        }
        let ask = |flags: &[&str]| programs.run("etcdutl", &[&["preflight", &endpoint], flags].concat());
        for flags in [&["--user=root:secret"][..], &["--user=root", "--password=secret"]] {
            check(&ask(flags), 0, &["all 1 members respond", "all members have the same data"]);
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

/// `cargo xtask releases` runs this with the older patch releases too.
#[test]
fn a_request_has_a_warning_exactly_if_the_migration_makes_it_fail() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7"]) else { return };
    for release in Release::selected() {
        let slot = MemberSlot::new("preflight-clients");
        let flags = ["--bcrypt-cost=4", "--heartbeat-interval=30", "--election-timeout=300"];
        let (server, endpoint) = (slot.start(&programs.path(&release.name), &flags), slot.endpoint());
        let has_version = || !curl(&format!("{endpoint}/version")).contains("not_decided");
        wait_until("the cluster has a version", has_version);
        let preflight =
            |flags: &[&str]| programs.run("etcdutl", &[&["preflight"], flags].concat()).expect_success();
        let without_auth = preflight(&["--endpoints", &endpoint]);
        assert!(!without_auth.contains("loses read permission"), "{without_auth}");
        for words in [&["user", "add", "root:secret"][..], &["auth", "enable"]] {
            programs.go_etcdctl(&endpoint).ok(words);
        }
        let live = preflight(&["--endpoints", &endpoint, "--user=root:secret", "-w", "json"]);
        let live = live.parse::<serde_json::Value>().unwrap()["warnings"].to_string();
        assert!(live.contains("loses read permission"), "{live}");
        let served_by_go = served_requests(&endpoint);
        server.stop();
        let stopped = preflight(&[&format!("--data-dir={}", slot.data().display())]);
        assert_eq!(stopped.contains("Patroni"), release.minor < 7, "{stopped}");

        let hold = format!("--hold-cluster-version=3.{}", release.minor);
        let _server = slot.start(&ours("etcd"), &[&hold]);
        for ((warning, before), (_, after)) in served_by_go.into_iter().zip(served_requests(&endpoint)) {
            assert!(!after, "oxetcd serves the request of {warning:?}");
            assert_eq!(live.contains(warning), before, "{release}: {warning:?} in {live}");
            assert!(stopped.contains(warning) || !before, "{release}: {warning:?} in {stopped}");
        }
    }
}

/// For each of some requests: words of its warning, and whether it succeeds.
fn served_requests(endpoint: &str) -> [(&'static str, bool); 10] {
    let login = curl(&format!(r#"{endpoint}/v3/auth/authenticate -d {{"name":"root","password":"secret"}}"#));
    let token = login.split(r#""token":"#).nth(1).and_then(|rest| rest.split('"').nth(1));
    let root = &*format!("-H Authorization:{}", token.expect("root logs in"));
    let nested = r#"{"success":[{"request_txn":{"success":[{"request_put":{"key":"aw=="}}]}}]}"#;
    let long_password = format!(r#"{{"name":"long","password":"{}"}}"#, "x".repeat(73));
    [
        ("`member list`", "", "cluster/member/list", "{}"),
        ("`alarm list`", "", "maintenance/alarm", "{}"),
        ("all lease requests", "", "lease/grant", r#"{"TTL":600}"#),
        ("`endpoint status`", "", "maintenance/status", "{}"),
        ("root role for compaction", "", "kv/compaction", r#"{"revision":1}"#),
        ("`alarm disarm`", "", "maintenance/alarm", r#"{"action":"DEACTIVATE"}"#),
        ("checks permissions in nested", "", "kv/txn", nested),
        ("sort order", root, "kv/range", r#"{"key":"aw==","sort_order":7}"#),
        ("72 bytes", root, "auth/user/add", &long_password),
        ("an empty key range", root, "auth/role/grant", r#"{"name":"root","perm":{}}"#),
    ]
    .map(|(warning, user, path, body)| {
        (warning, curl(&format!("{endpoint}/v3/{path} {user} -d {body}")).starts_with("200"))
    })
}

#[test]
fn a_member_without_space_is_not_exchanged() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("preflight-full");
    let server = slot.start(&ours("etcd"), &["--quota-backend-bytes=1"]);
    let endpoint = format!("--endpoints={}", slot.endpoint());
    assert_ne!(programs.run("etcdctl-3.7", &[&endpoint, "put", "k", "v"]).code(), 0);
    let data = format!("--data-dir={}", slot.data().display());
    check(&programs.run("etcdutl", &["preflight", &endpoint]), 1, &["NO    alarm NOSPACE of m1"]);
    let in_use = programs.run("etcdutl", &["preflight", &data]);
    assert!(in_use.code() == 1 && in_use.stderr.contains("in use by another process"), "{in_use:?}");
    server.stop();
    check(&programs.run("etcdutl", &["preflight", &data]), 1, &["NO    alarm NOSPACE of m1"]);
    let with_flags = ["preflight", &data, "--", "--no-such-flag"];
    check(&programs.run("etcdutl", &with_flags), 1, &["oxetcd rejects the flags"]);
}

#[test]
fn v2_keys_in_the_wal_or_a_snapshot_are_reported_and_kept() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcd-3.5", "etcdctl-3.5"]) else { return };
    for (request, flag, finding) in [
        (&["ls", "--quorum"][..], "--snapshot-count=1000", "no v2 keys"),
        (&["set", "k", "v"], "--snapshot-count=1000", "the WAL has writes to the v2 store"),
        (&["set", "k", "v"], "--snapshot-count=1", "the snapshot has v2 keys"),
    ] {
        let slot = MemberSlot::new("preflight-v2");
        let server = slot.start(&programs.path("etcd-3.5"), &["--enable-v2", flag]);
        let endpoint = format!("--endpoints=http://{}", slot.endpoint());
        let mut v2 = std::process::Command::new(programs.path("etcdctl-3.5"));
        programs.run_command(v2.env("ETCDCTL_API", "2").arg(&endpoint).args(request)).expect_success();
        programs.run("etcdctl-3.5", &[&endpoint, "put", "k", "v"]).expect_success();
        check(&programs.run("etcdutl", &["preflight", &endpoint]), 0, &["m1 enables the v2 API"]);
        server.stop();
        let data = format!("--data-dir={}", slot.data().display());
        check(&programs.run("etcdutl", &["preflight", &data]), 0, &[finding]);
        assert_eq!(
            programs.run("etcdutl", &["check", "v2store", &data]).code(),
            i32::from(request[0] == "set")
        );
        let _server = slot.start(&ours("etcd"), &["--enable-v2"]);
        let mut v2 = std::process::Command::new(programs.path("etcdctl-3.5"));
        let keys = programs.run_command(v2.env("ETCDCTL_API", "2").args([&endpoint, "ls"])).expect_success();
        assert_eq!(keys.contains("/k"), request[0] == "set", "{keys}");
    }
}

/// Seeded combinations of harmless and harmful flags for one member of a Go cluster with peer mTLS.
#[test]
fn an_approved_member_starts_and_rejoins() {
    let Some(programs) = Programs::find(&["etcd", "etcdutl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let files = Scratch::new("preflight-files");
    let (ca, other_ca) = (Authority::new(files.path(), "ca"), Authority::new(files.path(), "other"));
    let pair = |ca: &Authority, name, host| {
        let signed = ca.sign(name, &[host], 1);
        format!("--peer-cert-file={} --peer-key-file={}", signed.certificate, signed.key)
    };
    let go = programs.path("etcd-3.7");
    let mut cluster = Cluster::with_slots("preflight-rejoin", 3, &[]).map_slots(MemberSlot::with_peer_tls);
    let tls = format!(
        "{} --peer-trusted-ca-file={} --peer-client-cert-auth",
        pair(&ca, "peer", "127.0.0.1"),
        ca.file()
    );
    let flags = [0, 1, 2].map(|index| format!("{} {tls}", cluster.member_flags(index).join(" ")));
    let words = flags.each_ref().map(|flags| flags.split(' ').collect::<Vec<_>>());
    cluster.begin(&words.each_ref().map(|words| (&go, &words[..])));
    let stranger = MemberSlot::new("preflight-stranger");
    stranger.start(&ours("etcd"), &[]).stop();
    let harmless = [
        &*pair(&ca, "renewed", "127.0.0.1"),
        "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA",
        "--tls-max-version=TLS1.2",
        "--peer-cert-allowed-cn=peer",
        "--hold-cluster-version=3.7",
        "--auto-tls",
    ];
    let harmful = [
        (&*pair(&other_ca, "foreign", "127.0.0.1"), "no handshake"),
        (&pair(&ca, "elsewhere", "127.0.0.9"), "no handshake"),
        (&format!("--peer-trusted-ca-file={}", other_ca.file()), "no handshake"),
        ("--peer-cert-allowed-cn=stranger", "no handshake"),
        ("--peer-key-file=/missing/key", "/missing/key"),
        ("--peer-crl-file=/missing/crl", "/missing/crl"),
        ("--cipher-suites=TLS_NONSENSE", "TLS_NONSENSE"),
        ("--auth-token=jwt,sign-method=RS256,priv-key=/missing/jwt", "would not start"),
        ("--config-file=/missing/yaml", "/missing/yaml"),
        ("--log-outputs=/missing/log", "/missing/log"),
        ("--listen-metrics-urls=unix:///missing/socket", "/missing/socket"),
        ("--hold-cluster-version=3.6", "below the cluster version"),
        (&format!("--listen-metrics-urls=http://{}", cluster.endpoint(2)), "two listen URLs"),
        ("--force-new-cluster", "would split"),
        ("--enable-v2", "cannot apply v2 requests"),
        ("--wal-dir=/missing/wal", "no WAL"),
        (&format!("--data-dir={}", stranger.data().display()), "not a member"),
    ];
    let mut prng = stdx::prng::Prng::new(30);
    let mut draw = || {
        [
            words[2].clone(),
            harmless.into_iter().filter(|_| prng.below(2) == 0).flat_map(|flags| flags.split(' ')).collect(),
        ]
        .concat()
    };
    let preflight = |subject: &str, flags: &[&str]| {
        programs.run("etcdutl", &[&["preflight", subject, "--"], flags].concat())
    };
    let (live, stopped) =
        (format!("--endpoints={}", cluster.endpoint(2)), format!("--data-dir={}", cluster.data(2).display()));
    for (flags, why) in harmful {
        check(&preflight(&live, &[draw(), flags.split(' ').collect()].concat()), 1, &[why]);
    }
    for flags in [[&words[2][..], &harmless].concat(), draw(), draw(), draw()] {
        let flags: Vec<_> = flags.iter().flat_map(|flags| flags.split(' ')).collect();
        check(&preflight(&live, &flags), 0, &["accepts this member"]);
        cluster.stop(2);
        let before = contents(&cluster.data(2));
        check(&preflight(&stopped, &flags), 0, &["accepts this member"]);
        assert!(before == contents(&cluster.data(2)), "preflight wrote to the data directory");
        cluster.run(2, &ours("etcd"), &flags);
        programs.run("etcdctl-3.7", &[&live, "put", "k", "v"]).expect_success();
    }
}
