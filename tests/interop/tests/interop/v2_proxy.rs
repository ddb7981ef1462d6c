//! The v2 proxy, in front of Go etcd 3.5 and compared with its proxy.

use crate::curl::{Stream, curl, expect, poll};
use interop::{Authority, Cluster, MemberSlot, Programs, Server, initial_cluster_flag};
use rustix::process::Signal;
use std::io::Read as _;
use std::path::Path;
use std::process::Stdio;

pub const LISTENING: &str = "v2 proxy started listening";
pub const QUICK_V2: [&str; 4] =
    ["--enable-v2", "--unsafe-no-fsync", "--heartbeat-interval=30", "--election-timeout=300"];

fn proxy(slot: &MemberSlot, program: &Path, flags: &str) -> Server {
    let flags: Vec<_> = flags.split_whitespace().collect();
    let mut server = Server::spawn(slot.command(program, &flags), slot.path());
    server.wait_for(LISTENING);
    server
}

#[test]
fn it_responds_as_gos_proxy_and_shares_its_data_directory() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let (ours, go) = (programs.path("etcd"), programs.path("etcd-3.5"));
    let member = MemberSlot::new("v2-proxied");
    let _member = member.start(&go, &QUICK_V2);
    expect(&format!("{}/v2/keys/k -XPUT -d value=v", member.endpoint()), "201 ");
    for (mode, first, second) in [("", &ours, &go), ("--proxy=readonly", &go, &ours)] {
        let slot = MemberSlot::new("v2-proxy");
        let transcript = |program, flags: &str| {
            let _proxy = proxy(&slot, program, flags);
            let requests = [
                "v2/keys/k",
                "v2/keys/a%20b?quorum=true",
                "v2/keys/k -XPUT -d prevValue=x",
                "v2/keys -XOPTIONS",
                "v2/members",
                "version",
                "nothing",
                "v2/config/local/proxy",
                "v2/config/local/proxy -XPUT",
                "v3/kv/range -d {}",
            ];
            let responses = requests.map(|request| curl(&format!("{}/{request}", slot.endpoint())));
            let metrics = curl(&format!("{}/metrics", slot.endpoint()));
            let counters =
                metrics.lines().filter(|line| line.starts_with("etcd_proxy") && line.contains("_total"));
            (
                responses,
                counters.collect::<String>(),
                std::fs::read(slot.data().join("proxy/cluster")).unwrap(),
            )
        };
        let expected = transcript(first, &format!("--proxy=on {mode} {}", initial_cluster_flag(&[&member])));
        assert!(expected.0[0].starts_with("200 "), "{expected:?}");
        assert_eq!(transcript(second, mode), expected);
    }
}

#[test]
fn watches_stream_and_end_with_their_client_and_failures_are_reported() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let (member, slot) = (MemberSlot::new("v2-watched"), MemberSlot::new("v2-watch-proxy"));
    let server = member.start(&programs.path("etcd-3.5"), &QUICK_V2);
    let longest = ["failure-wait", "refresh-interval", "dial-timeout", "read-timeout", "write-timeout"]
        .map(|flag| format!("--proxy-{flag}={}", u64::MAX));
    let flags = format!("--proxy=on {} {}", initial_cluster_flag(&[&member]), longest.join(" "));
    let _proxy = proxy(&slot, &programs.path("etcd"), &flags);
    let [key, stats] = ["keys/k", "stats/store"].map(|path| format!("{}/v2/{path}", slot.endpoint()));
    let mut watch = Stream::open(&format!("{key}?wait=true&stream=true"));
    poll(&stats, "\"watchers\":1");
    for value in ["first", "second"] {
        expect(&format!("{key} -XPUT -d value={value}"), value);
        assert!(watch.line().contains(value));
    }
    drop(watch);
    poll(&stats, "\"watchers\":0");
    let large = slot.path().join("large");
    std::fs::write(&large, vec![b'x'; (16 << 20) + 1]).unwrap();
    expect(&format!("{key} -T {}", large.display()), "413 ");
    let mut orphan = crate::curl::command()
        .arg(format!("{key}?wait=true&stream=true&waitIndex=1"))
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    orphan.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    server.kill();
    assert!(orphan.wait().unwrap().success(), "a watch ends cleanly when its member fails");
    expect(&key, r#"502 {"message":"httpproxy: unable to get response from 1 endpoint(s)"}"#);
    expect(&key, r#"503 {"message":"httpproxy: zero endpoints currently available"}"#);
}

#[test]
fn it_learns_all_members_and_skips_one_that_hangs() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let mut cluster = Cluster::start("v2-hang", &[programs.path("etcd-3.5").as_path(); 2], &QUICK_V2);
    poll(&format!("{}/members", cluster.peer_url(0)), &cluster.endpoint(1));
    let slot = MemberSlot::new("v2-hang-proxy");
    let flags = format!(
        "--proxy=on --proxy-read-timeout=1000 --proxy-failure-wait=500 {}",
        cluster.initial_cluster_flag(0..1)
    );
    let mut proxy = proxy(&slot, &programs.path("etcd"), &flags);
    let config = format!("{}/v2/config/local/proxy", slot.endpoint());
    let order = curl(&config);
    let first = (0..2).min_by_key(|index| order.find(&cluster.endpoint(*index)).unwrap()).unwrap();
    cluster.server(first).signal(Signal::STOP);
    expect(&format!("{}/v2/stats/self", slot.endpoint()), cluster.name(1 - first));
    proxy.wait_for("marked endpoint unavailable");
    poll(&config, &order);
}

#[test]
fn a_write_without_a_response_goes_to_no_second_member() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let mut cluster = Cluster::start("v2-once", &[programs.path("etcd-3.5").as_path(); 3], &QUICK_V2);
    (1..3).for_each(|index| poll(&format!("{}/members", cluster.peer_url(0)), &cluster.endpoint(index)));
    let slot = MemberSlot::new("v2-once-proxy");
    let flags = format!("--proxy=on --proxy-read-timeout=3000 {}", cluster.initial_cluster_flag(0..1));
    let _proxy = proxy(&slot, &programs.path("etcd"), &flags);
    let order = curl(&format!("{}/v2/config/local/proxy", slot.endpoint()));
    let first = (0..3).min_by_key(|index| order.find(&cluster.endpoint(*index)).unwrap()).unwrap();
    cluster.server(first).signal(Signal::STOP);
    expect(&format!("{}/v2/keys/queue -d value=once", slot.endpoint()), "may have applied the request");
    poll(&format!("{}/v2/keys/queue?quorum=true", cluster.endpoint((first + 1) % 3)), "404 ");
}

#[test]
fn it_finds_a_member_that_starts_later_and_breaks_a_forwarding_loop() {
    let Some(programs) = Programs::find(&["etcd"]) else { return };
    let (member, slot) = (MemberSlot::new("v2-loop"), MemberSlot::new("v2-loop-proxy"));
    let flags = format!("--proxy=on --proxy-refresh-interval=50 {}", initial_cluster_flag(&[&member]));
    let _proxy = proxy(&slot, &programs.path("etcd"), &flags);
    expect(&slot.endpoint(), "503 ");
    let _member = member
        .start(&programs.path("etcd"), &[&format!("--advertise-client-urls=http://{}", slot.endpoint())]);
    poll(&slot.endpoint(), "508 ");
}

#[test]
fn it_uses_mtls_on_both_sides() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5"]) else { return };
    let member = MemberSlot::new("v2-tls").with_peer_tls();
    let slot = MemberSlot::new("v2-tls-proxy");
    let [ca, other] = ["ca", "other"].map(|name| Authority::new(slot.path(), name));
    let interop::Certificate { certificate, key } = ca.sign("any", &["127.0.0.1"], 1);
    let [client_tls, peer_tls] = ["-", "--peer-"]
        .map(|p| format!("{p}cert-file={certificate} {p}key-file={key} {p}trusted-ca-file={}", ca.file()));
    let [client, door] = [member.endpoint(), slot.endpoint()].map(|at| format!("https://{at}"));
    let shared = format!("{peer_tls} {}", initial_cluster_flag(&[&member]));
    let flags =
        format!("{shared} {client_tls} --listen-client-urls={client} --advertise-client-urls={client}");
    let _member =
        member.start(&programs.path("etcd-3.5"), &flags.split(' ').chain(QUICK_V2).collect::<Vec<_>>());
    let (plain, anonymous) =
        (format!("{}/v2/keys", slot.endpoint()), format!("{door}/v2/keys --cacert {}", ca.file()));
    let mtls = format!("{client_tls} --listen-client-urls={door}");
    for (flags, request, status) in [
        ("", &plain, "200 "),
        (&format!("{client_tls} --trusted-ca-file={}", other.file()), &plain, "502 "),
        (&mtls, &format!("{anonymous} --cert {certificate} --key {key}"), "200 "),
        (&mtls, &anonymous, "000"),
        (&format!("--auto-tls --listen-client-urls={door}"), &format!("{door}/v2/keys -k"), "200 "),
    ] {
        let _proxy = proxy(&slot, &programs.path("etcd"), &format!("--proxy=on {shared} {flags}"));
        expect(request, status);
    }
    assert!(slot.data().join("proxy/clientCerts/cert.pem").exists());
}

#[test]
fn preflight_checks_a_proxy_without_demanding_a_wal() {
    let Some(programs) = Programs::find(&["etcdutl", "etcd-3.5"]) else { return };
    let (member, slot) = (MemberSlot::new("v2-preflight"), MemberSlot::new("v2-preflight-proxy"));
    let _member = member.start(&programs.path("etcd-3.5"), &QUICK_V2);
    poll(&format!("{}/version", member.endpoint()), "\"3.5.0\"");
    for (extra, code, text) in [("--auto-tls", 0, "start a v2 proxy"), ("--name=p", 1, "must be provided")] {
        let line = format!(
            "preflight --endpoints={} -- --proxy=on --data-dir={} --listen-client-urls=https://{} {extra}",
            member.endpoint(),
            slot.data().display(),
            slot.endpoint()
        );
        let outcome = programs.run("etcdutl", &line.split(' ').collect::<Vec<_>>());
        assert!(outcome.code() == code && outcome.stdout.contains(text), "{outcome:?}");
    }
    assert!(!slot.data().exists());
}
