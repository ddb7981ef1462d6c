//! Unclean paths and raw bytes in request targets, on every kind of listener, compared with Go etcd.

use crate::curl::{curl, expect, poll};
use interop::{MemberSlot, Programs, Server, initial_cluster_flag};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

/// The status, and for a redirect or a v2 key also `Location` and the body.
fn ask(address: &str, line: &[u8]) -> String {
    let mut socket = TcpStream::connect(address).expect("it listens");
    socket.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout can be set");
    socket.write_all(&[line, b" HTTP/1.0\r\nHost: x\r\n\r\n"].concat()).expect("the connection is new");
    let (mut response, mut head, mut body) = (BufReader::new(socket), String::new(), String::new());
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(response.read_line(&mut head).expect("it responds"), 0, "{head}");
    }
    // Go's peer port takes seconds to close the connection, or resets it after a 400.
    let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: ")?.parse().ok());
    let length =
        if line.starts_with(b"HEAD") || &head[9..12] == "400" { 0 } else { length.unwrap_or(u64::MAX) };
    response.take(length).read_to_string(&mut body).expect("the body is text");
    let location = head.lines().find(|line| line.starts_with("Location:"));
    let body = if location.is_some() || body.starts_with("{\"action\"") { body.as_str() } else { "" };
    format!("{} {location:?} {body}", &head[9..12])
}

const UNCLEAN: [&str; 12] = [
    "GET //health",
    "GET /a/../version?x=1&y",
    "POST //v3/kv/range",
    "HEAD /./metrics",
    "OPTIONS //x",
    "OPTIONS *",
    "GET *",
    "GET /health/.",
    "GET /a%20b//",
    "GET //raft",
    "GET http://x//health",
    "GET /x%zz",
];

const RAW: [&[u8]; 6] = [
    br#"PUT /v2/keys/k?value={"a":"<#1>"}"#,
    br#"PUT /v2/keys/k?prevValue={"a":"<#2>"}&value=wrong"#,
    br#"PUT /v2/keys/k?prevValue={"a":"<#1>"}&value=right"#,
    b"PUT /v2/keys/a#<`{\"}>?value=\xff",
    b"GET /v2/keys/a",
    b"GET /v2/%6beys/k",
];

/// What a member and the proxies of `program` respond.
fn transcript(programs: &Programs, program: &str, has_v2: bool) -> Vec<String> {
    let [member, other, proxy] = ["member", "other", "proxy"]
        .map(|name| MemberSlot::new(&format!("targets-{program}-{has_v2}-{name}")));
    let path = programs.path(program);
    let metrics = format!("--listen-metrics-urls=http://{}", other.peer());
    let mut servers = vec![member.start(&path, &[&metrics, "--enable-v2"][..=usize::from(has_v2)])];
    let mut listeners = vec![member.endpoint(), member.peer(), other.peer(), proxy.endpoint()];
    let mut command = Command::new(&path);
    if has_v2 {
        command = proxy.command(&path, &["--proxy=on", &initial_cluster_flag(&[&member])]);
    } else {
        command.current_dir(proxy.path()).args(["grpc-proxy", "start", "--endpoints", &member.endpoint()]);
        command.args(["--listen-addr", &proxy.endpoint()]);
    }
    servers.push(Server::spawn(command, proxy.path()));
    poll(&format!("http://{}/health", proxy.endpoint()), "200 ");
    let mut lines = Vec::new();
    for (number, address) in listeners.iter().enumerate() {
        lines.extend(UNCLEAN.map(|line| format!("{number} {line}: {}", ask(address, line.as_bytes()))));
    }
    // The peer port has no `/health`.
    listeners.remove(1);
    lines.extend(listeners.iter().map(|address| ask(address, b"GET /heal%74h")));
    if has_v2 {
        for address in [member.endpoint(), proxy.endpoint()] {
            lines.extend(RAW.map(|line| ask(&address, line)));
        }
    }
    lines
}

#[test]
fn odd_targets_get_the_responses_of_go() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5", "etcd-3.7"]) else {
        return;
    };
    for (go, has_v2) in [("etcd-3.5", true), ("etcd-3.7", false)] {
        let (ours, theirs) = (transcript(&programs, "etcd", has_v2), transcript(&programs, go, has_v2));
        for (ours, theirs) in ours.iter().zip(&theirs) {
            assert_eq!(ours, theirs, "{go}");
        }
    }
}

#[test]
fn raw_json_in_a_query_passes_over_http2() {
    let Some(programs) = Programs::find(&["etcd"]) else {
        return;
    };
    let slot = MemberSlot::new("targets-h2");
    let url = format!("https://{}", slot.endpoint());
    let flags = ["--enable-v2", "--auto-tls", &format!("--listen-client-urls={url}")];
    let _server = slot.start(&programs.path("etcd"), &flags);
    expect(&format!("-kg --http2 -XPUT --request-target /v2/keys/a#b?value=<é#> {url}"), r#""key":"/a#b""#);
    let key = format!("{url}/v2/keys/k");
    // All on one connection.
    let responses = curl(&format!(
        r#"-kg --http2 -XPUT {key}?value=0 {key}?value={{"a":1}} {key}?prevValue={{"a":1}}&value=2"#
    ));
    assert!(responses.starts_with("201 200 200 ") && responses.contains("compareAndSwap"), "{responses}");
}
