//! The v2 API of a single member, compared with Go etcd 3.5.

use interop::{Authority, MemberSlot, Programs, Server};
use std::process::Command;

/// oxetcd and Go etcd with the same advertised URLs, and so the same IDs.
fn twins(programs: &Programs, name: &str) -> [(Server, MemberSlot); 2] {
    let slots = ["etcd", "etcd-3.5"].map(|program| (program, MemberSlot::new(&format!("{name}-{program}"))));
    let client = slots[0].1.endpoint();
    let peer_url = slots[0].1.peer_url();
    let flags = format!(
        "--enable-v2 --cors=* --unsafe-no-fsync --snapshot-count=2500 --advertise-client-urls=http://{client}"
    );
    slots.map(|(program, slot)| {
        let slot = slot.advertising_peer_url(&peer_url);
        let mut command = slot.command(&programs.path(program), &Vec::from_iter(flags.split(' ')));
        command.env("TZ", "UTC");
        let mut server = Server::start(command, slot.path());
        server.wait_for("set initial cluster version");
        (server, slot)
    })
}

fn etcdctl(programs: &Programs, url: &str, line: &str) -> (i32, String) {
    let mut command = Command::new(programs.path("etcdctl-3.5"));
    command.env("ETCDCTL_API", "2").args(["--timeout=30s", "--total-timeout=30s", "--endpoints", url]);
    let outcome = programs.run_command(command.args(line.split(' ')));
    (outcome.code(), outcome.stdout + &outcome.stderr)
}

#[test]
fn random_v2_requests_get_the_responses_of_go() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5", "v2differ"]) else { return };
    let [ours, theirs] = twins(&programs, "v2-random");
    let mut command = Command::new(programs.path("v2differ"));
    command.args(["--ours", &ours.1.endpoint(), "--theirs", &theirs.1.endpoint()]);
    for (flag, variable) in [("requests", "V2_REQUESTS"), ("seed", "V2_SEED")] {
        command.args(std::env::var(variable).map(|value| format!("--{flag}={value}")));
    }
    assert!(command.status().unwrap().success());

    // Go's latest snapshot must decode, and encode to the same text.
    let files =
        std::fs::read_dir(theirs.1.data().join("member/snap")).unwrap().map(|file| file.unwrap().path());
    let latest = files.filter(|path| path.extension().is_some_and(|extension| extension == "snap")).max();
    let text =
        String::from_utf8_lossy(&std::fs::read(latest.unwrap()).unwrap()).replace("\\ufffd", "\u{fffd}");
    let json = &text[text.find("{\"Root\"").unwrap()..text.rfind("\"watchers\"").unwrap()];
    let json = format!(r#"{json}"watchers":0}},"CurrentVersion":2}}"#);
    assert_eq!(
        String::from_utf8(v2api::v2store::Store::from_json(json.as_bytes()).unwrap().to_json()).unwrap(),
        json
    );
}

/// Commands, of which those with `!` must fail.
const SESSION: &str = "set /a/b one
!mk /a/b two
mk --in-order /queue job
update --ttl 900 /a/b two
set --swap-with-value two /a/b three
!set --swap-with-index 1 /a/b four
-o extended get --quorum /a/b
mkdir /d
setdir /e
!updatedir --ttl 900 /d
ls --recursive --sort -p /
watch --recursive --after-index 4 /a
!rmdir /a
rmdir /d
rm --with-value three /a/b
rm --recursive /queue
!get /a/b
member list
cluster-health
user add root:pw
user add ann:pw
role add app
role grant app --path /a/* --readwrite
user grant ann --roles app
user get ann
user list
role get app
auth enable
-u root:pw role revoke guest --path /* --write
!set /a/b guest
-u ann:pw set /a/b ann
!-u ann:wrong set /a/b ann
!-u ann:pw set /b ann
-u root:pw auth disable
user remove ann
role remove app
role list";

#[test]
fn go_etcdctl_prints_the_same_for_the_v2_api() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5", "etcdctl-3.5"]) else { return };
    let members = twins(&programs, "v2-etcdctl");
    let [ours, theirs] = members.each_ref().map(|(_, slot)| format!("http://{}", slot.endpoint()));
    for line in SESSION.lines() {
        let words = line.trim_start_matches('!');
        // The member list of both names oxetcd.
        let (code, text) = etcdctl(&programs, &theirs, &format!("--no-sync {words}"));
        assert_eq!(code != 0, line != words, "{line}: {text}");
        assert_eq!(etcdctl(&programs, &ours, words), (code, text.replace(&theirs, &ours)), "{line}");
    }
    let joiner = MemberSlot::new("v2-joiner");
    let (code, text) = etcdctl(&programs, &ours, &format!("member add m2 http://{}", joiner.peer()));
    assert!(code == 0 && text.contains("Added member named m2"), "{text}");
}

#[test]
fn a_client_certificate_names_a_v2_user() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5", "etcdctl-3.5"]) else { return };
    for program in ["etcd", "etcd-3.5"] {
        let slot = MemberSlot::new("v2-certificate");
        let (ca, url) = (Authority::new(slot.path(), "ca"), format!("https://{}", slot.endpoint()));
        let [own, root, stranger] = [("m1", 1), ("root", 2), ("stranger", 3)].map(|(name, serial)| {
            let signed = ca.sign(name, &["127.0.0.1"], serial);
            format!("--cert-file={} --key-file={}", signed.certificate, signed.key)
        });
        let ca = ca.file();
        let flags = format!(
            "--enable-v2 --client-cert-auth {own} --trusted-ca-file={ca} \
             --listen-client-urls={url} --advertise-client-urls={url}"
        );
        let mut server = slot.start(&programs.path(program), &Vec::from_iter(flags.split(' ')));
        server.wait_for("set initial cluster version");
        for (client, line, succeeds) in [
            (&stranger, "user add root:pw", true),
            (&stranger, "auth enable", true),
            (&stranger, "role remove guest", false),
            (&stranger, "set /k v", true),
            (&root, "role remove guest", true),
            (&stranger, "get /k", false),
            (&root, "get /k", true),
            (&root, "-u root:wrong get /k", false),
        ] {
            let (code, text) = etcdctl(&programs, &url, &format!("--ca-file={ca} {client} {line}"));
            assert_eq!(code == 0, succeeds, "{program}: {line}: {text}");
        }
    }
}

#[test]
fn v2_requests_beyond_the_limits_get_v2_errors() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let slot = MemberSlot::new("v2-limits");
    let _server = slot.start(&programs.path("etcd"), &["--enable-v2"]);
    for (key, body_bytes, expected) in [
        ("/d".repeat(1000), 1, r#"{"action":"set""#),
        ("/e".repeat(1001), 1, r#"{"errorCode":209"#),
        ("/long".repeat(1000), 1, r#"{"errorCode":209"#),
        ("/x/0/members/%2e/aB/attributes2".to_owned(), 1, r#"{"errorCode":209"#),
        ("/x/0/members/m1/attributes".to_owned(), 1, r#"{"action":"set""#),
        ("/%2e%2e/2/enabled".to_owned(), 1, r#"{"errorCode":209"#),
        ("/large".to_owned(), 10 << 20, r#"{"action":"set""#),
        ("/large".to_owned(), (10 << 20) + 1, r#"{"errorCode":210"#),
    ] {
        std::fs::write(
            slot.path().join("body"),
            format!("value={}", "v".repeat(body_bytes)).split_at(body_bytes).0,
        )
        .unwrap();
        let mut curl = Command::new("curl");
        curl.current_dir(slot.path()).args([
            "-sS",
            "--noproxy",
            "*",
            "--path-as-is",
            "-XPUT",
            "--data-binary",
            "@body",
        ]);
        curl.arg(format!("http://{}/v2/keys{key}?noValueOnSuccess=true", slot.endpoint()));
        let response = programs.run_command(&mut curl).expect_success();
        assert!(response.starts_with(expected), "{key:.20}: {response}");
    }
}
