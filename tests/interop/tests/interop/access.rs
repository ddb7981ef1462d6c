//! Users, roles and permissions: who is let in, on our server and on Go's, and on both kinds of members in one cluster.

use interop::{Authority, Certificate, Cluster, MemberSlot, Programs, http, ours};
use std::path::Path;
use std::process::Command;

/// Passwords that take little time to check.
const QUICK: &str = "--bcrypt-cost=4";

/// Makes all calls as everybody on two new servers; what differs fails.
fn compare(programs: &Programs, name: &str, server_flags: &[&str], flags: &[&str]) {
    let (own, other) = (MemberSlot::new(&format!("{name}-ours")), MemberSlot::new(&format!("{name}-go")));
    let server_flags = [&[QUICK][..], server_flags].concat();
    let _servers =
        [own.start(&ours("etcd"), &server_flags), other.start(&programs.path("etcd-3.7"), &server_flags)];
    let endpoints = [format!("--ours={}", own.endpoint()), format!("--theirs={}", other.endpoint())];
    let all: Vec<&str> = endpoints.iter().map(String::as_str).chain(flags.iter().copied()).collect();
    programs.run("access", &all).expect_success();
}

#[test]
fn everybody_may_do_what_he_may_do_on_gos_server() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "access"]) else { return };
    compare(&programs, "access", &[], &[]);
}

#[test]
fn bearers_of_web_tokens_may_do_what_they_may_do_on_gos_server() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "access"]) else { return };
    let slot = MemberSlot::new("access-jwt");
    let key = slot.path().join("key");
    std::fs::write(&key, "a secret that both servers know").expect("a file can be written");
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={}", key.display());
    compare(&programs, "access-jwt", &[&flag], &["--only-grpc"]);
}

/// Users and a role, made through each of `endpoints` in turn; authentication is on in the end.
fn make_users(programs: &Programs, endpoints: &[String]) {
    let commands: &[&[&str]] = &[
        &["user", "add", "root:rootpw"],
        &["role", "add", "root"],
        &["user", "grant-role", "root", "root"],
        &["user", "add", "alice:alicepw"],
        &["role", "add", "keeper"],
        &["role", "grant-permission", "keeper", "--prefix=true", "readwrite", "a"],
        &["role", "grant-permission", "keeper", "read", "b"],
        &["user", "grant-role", "alice", "keeper"],
        &["user", "passwd", "--interactive=false", "alice"],
        &["auth", "enable"],
    ];
    for (command, endpoint) in commands.iter().zip(endpoints.iter().cycle()) {
        programs.go_etcdctl(endpoint).run_with_input(command, "newpw\n").expect_success();
    }
}

/// What the users of [`make_users`] may do.
fn check_users(programs: &Programs, endpoint: &str) {
    let alice = "--user=alice:newpw";
    assert_eq!(programs.go_etcdctl(endpoint).ok(&[alice, "put", "a1", "v"]), "OK\n");
    assert_eq!(programs.go_etcdctl(endpoint).ok(&[alice, "get", "a1", "--print-value-only"]), "v\n");
    let etcdctl = programs.go_etcdctl(endpoint);
    for (arguments, refusal) in [
        (&[alice, "put", "b", "v"][..], "permission denied"),
        (&["--user=alice:alicepw", "get", "a1"], "invalid user ID or password"),
        (&["get", "a1"], "user name is empty"),
    ] {
        let outcome = etcdctl.run(arguments);
        assert!(outcome.stderr.contains(refusal), "{arguments:?}: {outcome:?}");
    }
}

#[test]
fn directories_with_users_go_between_ours_and_gos() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for first in [programs.path("etcd-3.7"), ours("etcd")] {
        let slot = MemberSlot::new("users");
        let server = slot.start(&first, &[QUICK]);
        make_users(&programs, &[slot.endpoint()]);
        check_users(&programs, &slot.endpoint());
        // With the users in the log first, then with them in the database.
        server.kill();
        for program in [ours("etcd"), programs.path("etcd-3.7"), ours("etcd")] {
            let server = slot.start(&program, &[QUICK]);
            check_users(&programs, &slot.endpoint());
            server.stop();
        }
    }
}

/// What a login through the gateway gives.
fn log_in(endpoint: &str, name: &str, password: &str) -> String {
    let body = format!(r#"{{"name": "{name}", "password": "{password}"}}"#);
    let answer = http::send(endpoint, "POST /v3/auth/authenticate", &[], &body).body;
    let token = answer.split_once(r#""token":""#).and_then(|(_, rest)| rest.split_once('"'));
    token.unwrap_or_else(|| panic!("{answer}")).0.to_owned()
}

#[test]
fn members_of_either_kind_know_the_same_users() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7", "bbolt"]) else { return };
    let (own, other) = (ours("etcd"), programs.path("etcd-3.7"));
    let mix: [&Path; 3] = [&own, &other, &own];
    let mut cluster = Cluster::start("users", &mix, &[QUICK]);
    let endpoints: Vec<String> = (0..3).map(|index| cluster.endpoint(index)).collect();
    make_users(&programs, &endpoints);
    endpoints.iter().for_each(|endpoint| check_users(&programs, endpoint));
    // A login at one member holds at all. Clients would log in again if it did not, but for those who only have the token.
    for endpoint in &endpoints {
        let token = format!("--auth-jwt-token={}", log_in(endpoint, "alice", "newpw"));
        endpoints
            .iter()
            .for_each(|other| assert_eq!(programs.go_etcdctl(other).ok(&[&token, "get", "a1"]), "a1\nv\n"));
    }
    // A lease that runs out ends whoever leads, and whatever its keys are.
    let root = "--user=root:rootpw";
    let granted = programs.go_etcdctl(&endpoints[0]).ok(&[root, "lease", "grant", "1"]);
    let lease = granted.split(' ').nth(1).expect("the answer names the lease").to_owned();
    programs.go_etcdctl(&endpoints[1]).ok(&[root, "put", "a2", "v", &format!("--lease={lease}")]);
    let watch = &[root, "watch", "a2", "--rev=1"];
    let mut command = programs.go_etcdctl(&endpoints[2]).command(&[]);
    command.args(watch);
    interop::Server::spawn(command, &cluster.data(2)).wait_for("DELETE");
    (0..3).for_each(|index| cluster.stop(index));
    for (bucket, key) in [
        ("authUsers", "alice"),
        ("authUsers", "root"),
        ("authRoles", "keeper"),
        ("auth", "authRevision"),
        ("auth", "authEnabled"),
    ] {
        let stored = (0..3).map(|index| {
            let database = cluster.data(index).join("member/snap/db");
            let database = database.to_str().expect("the path is text");
            programs.run("bbolt", &["get", "--format=hex", database, bucket, key]).expect_success()
        });
        let stored: Vec<String> = stored.collect();
        assert!(
            stored.iter().all(|value| *value == stored[0] && !value.is_empty()),
            "{bucket}/{key}: {stored:?}"
        );
    }
}

#[test]
fn watchers_end_with_the_right_to_see() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("revoked");
    let _server = slot.start(&ours("etcd"), &[QUICK]);
    make_users(&programs, &[slot.endpoint()]);
    let etcdctl = programs.go_etcdctl(&slot.endpoint());
    let watch = |key: &str| {
        let mut command = etcdctl.command(&[]);
        command.args(["--user=alice:newpw", "watch", "--rev=1", key]);
        interop::Server::spawn(command, slot.path())
    };
    let root = "--user=root:rootpw";
    for key in ["a", "b"] {
        etcdctl.ok(&[root, "put", key, "seen"]);
    }
    let [mut lost, mut kept] = ["a", "b"].map(watch);
    lost.wait_for("seen");
    kept.wait_for("seen");
    let revoke = ["role", "revoke-permission", "keeper", "--prefix=true", "a"];
    etcdctl.ok(&[&[root], &revoke[..]].concat());
    lost.wait_for("canceled by the server");
    etcdctl.ok(&[root, "put", "b", "again"]);
    kept.wait_for("again");
}

/// CVE-2021-28235, and passwords in plain text in the log of old releases.
#[test]
fn secrets_stand_in_no_file_no_log_and_no_page() {
    const SECRETS: [&str; 3] = ["a-password-of-root", "another-of-alice", "a-wrong-one"];
    let Some(programs) = Programs::find(&["etcd", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("secrets");
    let server =
        slot.start(&ours("etcd"), &[QUICK, "--log-level=debug", "--enable-pprof", "--snapshot-count=5"]);
    let endpoint = format!("--endpoints={}", slot.endpoint());
    let [root, alice, wrong] = SECRETS;
    for command in [
        &["user", "add", &format!("root:{root}")][..],
        &["user", "add", &format!("alice:{root}")],
        &["user", "grant-role", "root", "root"],
        &["auth", "enable"],
        &["put", "a", "b", &format!("--user=root:{root}")],
        &["get", "a", &format!("--user=alice:{wrong}")],
    ] {
        programs.run("etcdctl-3.7", &[&[endpoint.as_str()], command].concat());
    }
    let passwd = [
        endpoint.as_str(),
        "--user",
        &format!("root:{root}"),
        "user",
        "passwd",
        "alice",
        "--interactive=false",
    ];
    programs.run_with_input("etcdctl-3.7", &passwd, &format!("{alice}\n")).expect_success();
    let get = |path: &str, body: &str| {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--max-time", "10"]).arg(format!("http://{}{path}", slot.endpoint()));
        if !body.is_empty() {
            curl.args(["--data", body]);
        }
        String::from_utf8_lossy(&curl.output().expect("curl runs").stdout).into_owned()
    };
    let login = get("/v3/auth/authenticate", &format!(r#"{{"name":"alice","password":"{alice}"}}"#));
    let token = login.split_once(r#""token":""#).and_then(|(_, rest)| rest.split_once('"'));
    let token = token.expect("the answer has a token").0.to_owned();
    let (letters, _) = token.split_once('.').expect("a token has two parts");
    let pages = ["/metrics", "/debug/vars", "/debug/requests", "/debug/events", "/debug/pprof/cmdline"];
    let mut slots: Vec<(String, Vec<u8>)> =
        pages.iter().map(|page| ((*page).to_owned(), get(page, "").into_bytes())).collect();
    slots.push(("log".to_owned(), server.log().into_bytes()));
    server.stop();
    let files = interop::contents(&slot.data()).into_iter();
    slots.extend(files.map(|(path, (_, bytes))| (path.display().to_string(), bytes)));
    for (name, bytes) in &slots {
        for secret in SECRETS.iter().copied().chain([token.as_str()]) {
            let is_there = bytes.windows(secret.len()).any(|part| part == secret.as_bytes());
            assert!(!is_there, "{secret} stands in {name}");
        }
    }
    // What the other members need to know a token by is in the log of entries, and nowhere else.
    let holders = slots.iter().filter(|(_, bytes)| bytes.windows(16).any(|part| part == letters.as_bytes()));
    assert!(holders.map(|(name, _)| name).all(|name| name.contains("wal")), "a token is known elsewhere");
}

#[test]
fn a_certificate_names_a_user_on_its_own_connection_only() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    for server in ["etcd", "etcd-3.7"] {
        let slot = MemberSlot::new("certified");
        let authority = Authority::new(slot.path(), "certified");
        // The server's own certificate is that of an administrator: the gateway must not lend it out (CVE-2018-16886).
        let [shown, alice] =
            [("root", 1), ("alice", 2)].map(|(name, serial)| authority.sign(name, &["127.0.0.1"], serial));
        let url = format!("https://{}", slot.endpoint());
        let flags = [
            format!("--cert-file={}", shown.certificate),
            format!("--key-file={}", shown.key),
            format!("--trusted-ca-file={}", authority.file()),
            "--client-cert-auth".to_owned(),
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            QUICK.to_owned(),
        ];
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let _server = slot.start(&programs.path(server), &flags);
        let ask_as = |who: &Certificate, arguments: &[&str]| {
            let identity = [
                format!("--endpoints={url}"),
                format!("--cacert={}", authority.file()),
                format!("--cert={}", who.certificate),
                format!("--key={}", who.key),
            ];
            let all: Vec<&str> =
                identity.iter().map(String::as_str).chain(arguments.iter().copied()).collect();
            programs.run("etcdctl-3.7", &all)
        };
        for command in [
            &["user", "add", "root:pw"][..],
            &["user", "add", "alice", "--no-password"],
            &["role", "add", "keeper"],
            &["role", "grant-permission", "keeper", "readwrite", "a"],
            &["user", "grant-role", "alice", "keeper"],
            &["user", "grant-role", "root", "root"],
            &["auth", "enable"],
            &["put", "x", "v"],
        ] {
            ask_as(&shown, command).expect_success();
        }
        assert_eq!(ask_as(&alice, &["put", "a", "v"]).expect_success(), "OK\n", "{server}");
        let refused = ask_as(&alice, &["get", "x"]);
        assert!(refused.stderr.contains("permission denied"), "{server}: {refused:?}");
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--max-time", "10", "--cacert", &authority.file()]);
        curl.args(["--cert", &alice.certificate, "--key", &alice.key]);
        let answer = curl.arg(format!("{url}/v3/kv/range")).args(["--data", r#"{"key":"eA=="}"#]).output();
        let answer = answer.expect("curl runs").stdout;
        assert!(String::from_utf8_lossy(&answer).contains("will be ignored"), "{server}: {answer:?}");
    }
}
