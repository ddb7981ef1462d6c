//! TLS between our programs and Go's, in both roles.

use interop::{
    Authority, Certificate, MemberSlot, Programs, Server, initial_cluster_flag, wait_until_within,
};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

/// What tells a client whom to believe and who it is.
fn identity(authority: &Authority, certificate: Option<&Certificate>) -> Vec<String> {
    let mut flags = vec![format!("--cacert={}", authority.file())];
    if let Some(Certificate { certificate, key }) = certificate {
        flags.extend([format!("--cert={certificate}"), format!("--key={key}")]);
    }
    flags
}

/// Whether `client` can write, in `seconds` at most, with these flags.
fn can_put(programs: &Programs, client: &str, endpoint: &str, flags: &[String], seconds: u32) -> bool {
    let mut command = Command::new(programs.path(client));
    command.args(flags).arg(format!("--endpoints={endpoint}")).arg(format!("--command-timeout={seconds}s"));
    let outcome = programs.run_command(command.args(["put", "foo", "bar"]));
    let has_done = outcome.status.success();
    // Whoever is refused tries again until the time is up.
    assert!(has_done || outcome.stderr.contains("context deadline exceeded"), "{}", outcome.stderr);
    has_done
}

fn start(programs: &Programs, slot: &MemberSlot, server: &str, flags: &[String]) -> Server {
    let url = format!("https://{}", slot.endpoint());
    let urls = [format!("--listen-client-urls={url}"), format!("--advertise-client-urls={url}")];
    let flags: Vec<&str> = urls.iter().chain(flags).map(String::as_str).collect();
    slot.start(&programs.path(server), &flags)
}

/// Long enough for a machine that is busy.
const PATIENCE: u32 = 60;
/// Enough for several attempts.
const REFUSED: u32 = 2;

#[test]
fn certificates_decide_who_gets_in() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let pairs =
        [("etcd", "etcdctl-3.7"), ("etcd", "etcdctl"), ("etcd-3.7", "etcdctl-3.7"), ("etcd-3.7", "etcdctl")];
    for (server, client) in pairs {
        let slot = MemberSlot::new("certificates");
        let (ours, other) = (Authority::new(slot.path(), "ours"), Authority::new(slot.path(), "other"));
        let shown = ours.sign("server", &["127.0.0.1"], 1);
        let (root, guest) = (ours.sign("root", &[], 2), ours.sign("guest", &[], 3));
        let flags = [
            format!("--cert-file={}", shown.certificate),
            format!("--key-file={}", shown.key),
            format!("--trusted-ca-file={}", ours.file()),
            "--client-cert-auth".to_owned(),
            format!("--client-crl-file={}", ours.revoke(&[3])),
        ];
        let member = start(&programs, &slot, server, &flags);
        let endpoint = format!("https://{}", slot.endpoint());
        let can_put = |flags: &[String], seconds| can_put(&programs, client, &endpoint, flags, seconds);
        let context = format!("{client} on {server}");
        assert!(can_put(&identity(&ours, Some(&root)), PATIENCE), "{context}\n{}", member.log());
        assert!(!can_put(&identity(&ours, None), REFUSED), "{context}: without a certificate");
        let foreign = other.sign("root", &[], 2);
        assert!(!can_put(&identity(&ours, Some(&foreign)), REFUSED), "{context}: of another authority");
        assert!(!can_put(&identity(&other, Some(&root)), REFUSED), "{context}: the server is not believed");
        assert!(!can_put(&identity(&ours, Some(&guest)), REFUSED), "{context}: revoked");
        // Everything is read anew, without a restart.
        ours.revoke(&[2]);
        assert!(can_put(&identity(&ours, Some(&guest)), PATIENCE), "{context}: revoked no more");
        ours.sign("server", &["elsewhere.example"], 4);
        assert!(!can_put(&identity(&ours, Some(&guest)), REFUSED), "{context}: the server is another one");
        let log = member.log();
        assert!(log.contains("rejected connection on client endpoint"), "{context}\n{log}");
        assert!(log.contains("transport: certificate serial 03 revoked"), "{context}\n{log}");
        assert!(log.contains("tls: client didn't provide a certificate"), "{context}\n{log}");
        member.kill();
    }
}

/// GHSA-3wh4-j44w-pg92: etcd forgot the list on some listeners.
#[test]
fn revoked_certificates_are_refused_on_every_listener() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let [slot, http, metrics] = ["revoked", "revoked-http", "revoked-metrics"].map(MemberSlot::new);
    let authority = Authority::new(slot.path(), "ours");
    let shown = authority.sign("server", &["127.0.0.1"], 1);
    let (good, revoked) = (authority.sign("good", &[], 2), authority.sign("revoked", &[], 3));
    let flags = [
        format!("--cert-file={}", shown.certificate),
        format!("--key-file={}", shown.key),
        format!("--trusted-ca-file={}", authority.file()),
        "--client-cert-auth".to_owned(),
        format!("--client-crl-file={}", authority.revoke(&[3])),
        format!("--listen-client-http-urls=https://{}", http.endpoint()),
        format!("--listen-metrics-urls=https://{}", metrics.endpoint()),
    ];
    let member = start(&programs, &slot, "etcd", &flags);
    let endpoint = format!("https://{}", slot.endpoint());
    for (who, is_served) in [(&good, true), (&revoked, false)] {
        let seconds = if is_served { PATIENCE } else { REFUSED };
        let flags = identity(&authority, Some(who));
        assert_eq!(can_put(&programs, "etcdctl", &endpoint, &flags, seconds), is_served, "{}", member.log());
        for listener in [&http, &metrics] {
            let mut curl = Command::new("curl");
            curl.args(["--silent", "--max-time", "30", "--cacert", &authority.file()]);
            curl.args(["--cert", &who.certificate, "--key", &who.key]);
            let answer = programs.run_command(curl.arg(format!("https://{}/health", listener.endpoint())));
            assert_eq!(answer.status.success(), is_served, "{}: {answer:?}", listener.endpoint());
        }
    }

    // An unset password does not fall back to the certificate's user.
    let mut command = programs.etcdctl(&endpoint).command(&["--user=other:", "get", "k"]);
    command.args(identity(&authority, Some(&good)));
    assert!(programs.run_command(&mut command).stderr.contains("the password of --user is empty"));

    // A connection that is open ends too.
    let mut command = programs.etcdctl(&endpoint).command(&["watch", "", "--prefix", "--rev=1"]);
    command.args(identity(&authority, Some(&good)));
    let mut watch = Server::spawn(command, http.path());
    watch.wait_for("PUT");
    authority.revoke(&[2, 3]);
    let writer = identity(&authority, Some(&shown));
    wait_until_within(crate::hanging_disk::LIMIT, "the watcher's connection is closed", || {
        assert!(can_put(&programs, "etcdctl", &endpoint, &writer, PATIENCE));
        member.log().contains("closed a client connection")
    });
    watch.kill();
}

/// CVE-2026-73500: etcd waited for them for ever.
#[test]
fn silent_handshakes_take_little_memory_and_end() {
    const MANY: u64 = 5000;
    const BYTES_MAX: u64 = 50 << 20;
    let Some(programs) = Programs::find(&["etcd", "etcdctl"]) else { return };
    let allowed = getrlimit(Resource::Nofile).maximum;
    // The server takes what it is allowed by itself.
    setrlimit(Resource::Nofile, Rlimit { current: allowed, maximum: allowed }).expect("it is allowed");
    let count = allowed.map_or(MANY, |allowed| MANY.min(allowed.saturating_sub(500)));
    let slot = MemberSlot::new("silent");
    let authority = Authority::new(slot.path(), "silent");
    let shown = authority.sign("server", &["127.0.0.1"], 1);
    let flags = [format!("--cert-file={}", shown.certificate), format!("--key-file={}", shown.key)];
    let member = start(&programs, &slot, "etcd", &flags);
    let endpoint = format!("https://{}", slot.endpoint());
    let put = || can_put(&programs, "etcdctl", &endpoint, &identity(&authority, None), PATIENCE);
    assert!(put());
    let before = member.resident_bytes();
    // A record of 512 bytes with the greeting of a client, of which half never comes.
    let greeting = [&b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"[..], &[7; 245]].concat();
    let connect = |number: u64| {
        let mut connection = TcpStream::connect(slot.endpoint()).expect("the server listens");
        if number % 2 == 1 {
            connection.write_all(&greeting).expect("the connection is new");
        }
        connection
    };
    let connections: Vec<TcpStream> = (0..count).map(connect).collect();
    assert!(put(), "others are served meanwhile");
    let more = member.resident_bytes().saturating_sub(before);
    assert!(more <= BYTES_MAX * count / MANY, "{count} connections take {more} bytes");
    for mut connection in connections {
        connection.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout can be set");
        let end = connection.read(&mut [0; 64]);
        // Closed, or reset because half a greeting was not read: never silent for ever.
        assert!(!matches!(&end, Err(error) if error.kind() == ErrorKind::WouldBlock), "{end:?}");
    }
    assert!(put());
}

#[test]
fn a_directory_with_automatic_certificates_serves_both_programs() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let slot = MemberSlot::new("auto-tls");
    let anybody = ["--insecure-skip-tls-verify".to_owned(), "--insecure-transport=false".to_owned()];
    let endpoint = format!("https://{}", slot.endpoint());
    for server in ["etcd-3.7", "etcd", "etcd-3.7", "etcd"] {
        // The directory is Go's first, then ours and so on.
        let flags = ["--auto-tls", "--peer-auto-tls", "--hold-cluster-version=3.7"].map(str::to_owned);
        let flags = if server == "etcd" { &flags[..] } else { &flags[..2] };
        let member = start(&programs, &slot, server, flags);
        for client in ["etcdctl", "etcdctl-3.7"] {
            assert!(can_put(&programs, client, &endpoint, &anybody, PATIENCE), "{client}: {}", member.log());
        }
        assert!(member.stop().code().is_none_or(|code| code == 0));
    }
}

/// What is special about the last of three members.
struct Third {
    /// The common name in its certificate.
    name: &'static str,
    /// Where others reach it, by its certificate too.
    host: &'static str,
    flags: &'static [&'static str],
    others_flags: &'static [&'static str],
}

/// Starts three members that verify each other.
fn start_members(programs: &Programs, servers: [&str; 3], third: &Third) -> ([MemberSlot; 3], [Server; 3]) {
    let slots = [("m0", "127.0.0.1"), ("m1", "127.0.0.1"), ("m2", third.host)]
        .map(|(name, host)| MemberSlot::on(&format!("peers-{name}"), host).named(name).with_peer_tls());
    let authority = Authority::new(slots[0].path(), "peers");
    let member = authority.sign("member", &["127.0.0.1"], 1);
    let certificates = [&member, &member, &authority.sign(third.name, &[third.host], 2)];
    let cluster = initial_cluster_flag(&slots.each_ref());
    let start = |index: usize| {
        let slot = &slots[index];
        let Certificate { certificate, key } = certificates[index];
        let flags = [
            cluster.clone(),
            format!("--peer-cert-file={certificate}"),
            format!("--peer-key-file={key}"),
            format!("--peer-trusted-ca-file={}", authority.file()),
            "--peer-client-cert-auth".to_owned(),
            "--peer-cert-allowed-cn=member,third".to_owned(),
        ];
        let mut flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        flags.extend(if index == 2 { third.flags } else { third.others_flags });
        Server::spawn(slot.command(&programs.path(servers[index]), &flags), slot.path())
    };
    let members = [start(0), start(1), start(2)];
    (slots, members)
}

#[test]
fn members_verify_each_other() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7", "etcdctl-3.7"]) else { return };
    let third = Third { name: "third", host: "127.0.0.1", flags: &[], others_flags: &[] };
    let (slots, mut members) = start_members(&programs, ["etcd", "etcd-3.7", "etcd"], &third);
    for member in &mut members {
        member.wait_until_ready();
    }
    for slot in &slots {
        assert!(can_put(&programs, "etcdctl-3.7", &slot.endpoint(), &[], PATIENCE));
    }
}

#[test]
fn a_member_with_another_name_is_kept_out() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7"]) else { return };
    let third = Third { name: "stranger", host: "127.0.0.1", flags: &[], others_flags: &[] };
    for servers in [["etcd", "etcd", "etcd-3.7"], ["etcd-3.7", "etcd", "etcd"]] {
        let (_slots, [mut one, mut two, mut stranger]) = start_members(&programs, servers, &third);
        one.wait_until_ready();
        two.wait_until_ready();
        stranger.wait_for("remote error: tls: bad certificate");
        two.wait_for("client certificate authentication failed");
    }
}

/// It calls from an address that its certificate does not name, as on a machine with several; they can call it.
#[test]
fn a_member_that_the_others_refuse_can_lead_them() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    // It stands for election long before anybody else does.
    let flags = &["--heartbeat-interval=20", "--election-timeout=200"];
    let others_flags = &["--election-timeout=10000", "--initial-election-tick-advance=false"];
    let third = Third { name: "third", host: "127.0.0.9", flags, others_flags };
    let (_slots, mut members) = start_members(&programs, ["etcd"; 3], &third);
    members[0].wait_for("x509: certificate is valid for 127.0.0.9, not 127.0.0.1");
    for member in &mut members {
        member.wait_until_ready();
    }
}
