//! The JSON gateway compared with those of Go etcd 3.5 and 3.7, at both cluster versions.

use crate::curl;
use interop::{MemberSlot, Programs, Server};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

/// `text` from Go etcd 3.7 with the fields that oxetcd adds to its errors, those of 3.5, and ordered by `order`.
pub(crate) fn with_old_error_fields(text: &str, order: fn(&mut Value)) -> String {
    let extend = |line: &str| {
        let (prefix, json) = line.split_at(line.find('{')?);
        let mut value: Value = serde_json::from_str(json).ok()?;
        if let Some(code) = value["error"]["code"].as_u64() {
            let (http_code, http_status) = match code {
                3 => (400, "Bad Request"),
                4 => (504, "Gateway Timeout"),
                16 => (401, "Unauthorized"),
                _ => panic!("no HTTP status is listed for {line}"),
            };
            let error = &mut value["error"];
            error["grpc_code"] = code.into();
            error["http_code"] = http_code.into();
            error["http_status"] = http_status.into();
        } else {
            value.get("code")?;
            let mut error = json!({ "error": value["message"] });
            error.as_object_mut()?.append(value.as_object_mut()?);
            value = error;
        }
        order(&mut value);
        Some(format!("{prefix}{value}"))
    };
    let lines: Vec<_> =
        text.split('\n').map(|line| extend(line).unwrap_or_else(|| line.to_owned())).collect();
    lines.join("\n")
}

/// Repeats `probe` on new Go members until no deadline has the unusual error that [`Gateway::ask_go`] explains.
pub(crate) fn usual_transcript(probe: impl Fn() -> String) -> String {
    let is_usual = |section: &str| {
        !section.contains("[Grpc-Timeout: 3000m]")
            || section.contains(r#""code":4,"#) && section.contains(r#""context deadline exceeded""#)
    };
    let mut transcripts = (0..10).map(|_| probe());
    transcripts.find(|text| text.split("\n== ").all(is_usual)).expect("the gateway's timer fires first")
}

struct Gateway {
    _server: Server,
    slot: MemberSlot,
}

impl Gateway {
    /// A new cluster of one `program`, once its version is `version`.
    fn start(programs: &Programs, name: &str, program: &str, version: &str) -> Gateway {
        let slot = MemberSlot::new(&format!("json-{name}-{program}-at-{version}"));
        let hold: &[&str] =
            if (program, version) == ("etcd", "3.5") { &["--hold-cluster-version=3.5"] } else { &[] };
        let server = slot.start(&programs.path(program), &[hold, &["--bcrypt-cost=4", "--cors=*"]].concat());
        curl::poll(&format!("{}/version", slot.endpoint()), &format!("\"etcdcluster\":\"{version}.0\""));
        Gateway { _server: server, slot }
    }

    /// Go etcd 3.5 and 3.7, then oxetcd at these two cluster versions.
    fn start_all(name: &str) -> Option<[Gateway; 4]> {
        let programs = Programs::find(&["etcd", "etcd-3.5", "etcd-3.7"])?;
        let members = [("etcd-3.5", "3.5"), ("etcd-3.7", "3.7"), ("etcd", "3.5"), ("etcd", "3.7")];
        Some(members.map(|(program, version)| Gateway::start(&programs, name, program, version)))
    }

    /// The status, two headers and the body. `request` is a method and a path, then header lines. In `body`, `§` stands
    /// for a byte that is not UTF-8.
    fn ask(&self, request: &str, body: &str) -> String {
        let (line, headers) = request.split_once('\n').unwrap_or((request, "Host: m"));
        let body = body.split('§').map(str::as_bytes).collect::<Vec<_>>().join(&0xe4);
        // HTTP/1.0 has no chunks.
        let head = format!("{line} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n", body.len());
        let mut connection = TcpStream::connect(self.slot.endpoint()).expect("the port is bound");
        connection.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout can be set");
        connection.write_all(&[head.as_bytes(), &body].concat()).expect("the server reads the request");
        let mut response = String::new();
        connection.read_to_string(&mut response).expect("the server responds");
        let (head, body) = response.split_once("\r\n\r\n").expect("a response has a head");
        let header = |name| head.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        let lines: Vec<_> = body.split('\n').map(comparable).collect();
        let status = head.split(' ').nth(1).expect("there is a status");
        format!("{status}{}{}\n{}", header("Content-Type:"), header("Www-Authenticate:"), lines.join("\n"))
    }

    /// Go's gateway is a gRPC client of its own server, and both have a timer for a request's deadline. On a busy machine
    /// the server's may fire first, which changes the error. This returns the usual response, from the gateway's timer.
    fn ask_go(&self, request: &str, body: &str) -> String {
        let is_usual = |response: &String| {
            !request.ends_with("Grpc-Timeout: 2S")
                || response.contains(r#""grpc_code":4,"#) && response.contains("context deadline exceeded")
                || response.contains(r#""code":4,"message":"context deadline exceeded""#)
        };
        (0..10).map(|_| self.ask(request, body)).find(is_usual).expect("the gateway's timer fires first")
    }
}

/// Replaces the message of a JSON parser, whose wording is no promise.
const UNPARSED: &str = "unparsed";

/// A line with its fields in order, and without the response header and a parser's wording.
fn comparable(line: &str) -> String {
    fn scrub(value: &mut Value) {
        match value {
            Value::Array(elements) => elements.iter_mut().for_each(scrub),
            Value::Object(fields) => {
                fields.remove("header");
                fields.values_mut().for_each(scrub);
            }
            _ => {}
        }
    }
    let Ok(mut value) = serde_json::from_str::<Value>(line) else { return line.to_owned() };
    let message = value["message"].as_str().unwrap_or_default().to_owned();
    if matches!(value["code"].as_u64(), Some(2 | 3)) && !message.starts_with("etcdserver: ") {
        let fields = value.as_object_mut().expect("it has a code").values_mut();
        fields.filter(|field| **field == message).for_each(|field| *field = UNPARSED.into());
    }
    scrub(&mut value);
    value.sort_all_objects();
    value.to_string()
}

/// Read-only requests whose response shows how the value at `@` was read.
const TEMPLATES: &[(&str, &str)] = &[
    ("kv/range", "@"),
    ("kv/range", r#"{"key":@}"#),
    ("kv/range", r#"{"key":"YQ==","unknown":@,"Key":@,"unknown":@}"#),
    ("kv/range", r#"{"key":"Yg==","key":@}"#),
    ("kv/range", r#"{"key":"YQ==","range_end":"AA==","rangeEnd":@}"#),
    ("kv/range", r#"{"key":"YQ==","rangeEnd":"AA==","range_end":@}"#),
    ("kv/range", r#"{"key":"AA==","range_end":"AA==","limit":@}"#),
    ("kv/range", r#"{"key":"YQ==","keysOnly":@}"#),
    ("kv/range", r#"{"key":"AA==","range_end":"AA==","sort_order":@}"#),
    ("kv/txn", r#"{"compare":[{"key":"YQ==","version":@}]}"#),
    ("kv/txn", r#"{"compare":[{"key":"YQ==","lease":@,"version":1}]}"#),
    ("kv/txn", r#"{"compare":[{"key":"YQ==","target":"VALUE","version":1,"value":@}]}"#),
    ("kv/txn", r#"{"compare":@}"#),
    ("kv/txn", r#"{"success":[@]}"#),
    ("kv/txn", r#"{"success":[{"request_range":@}]}"#),
    ("kv/txn", r#"{"success":[{"request_txn":@,"request_range":{"key":"YQ=="}}]}"#),
    ("auth/role/get", r#"{"role":@}"#),
    ("cluster/member/promote", r#"{"ID":@}"#),
];

/// Parts of templates that only 3.5 accepts, and their plain forms. With a value that only 3.7 accepts, both releases
/// reject such a request, and oxetcd must respond as 3.7 does to the plain form.
const PLAIN_FORMS: &[(&str, &str)] = &[
    (r#""key":"Yg==","key":@"#, r#""key":@"#),
    (r#""range_end":"AA==","rangeEnd":@"#, r#""rangeEnd":@"#),
    (r#""lease":@,"version":1"#, r#""lease":@"#),
    (r#""version":1,"value":@"#, r#""value":@"#),
];

/// Values for `@`, separated by `;` or a line break.
const VALUES: &str = r#"; ;null;nul;nullx;NULL;true;false;"true";{};{} x;{"key":"YQ=="};{"key":"YQ==",};{'key':1}
0;1;2;-0;-1;01;+1;1.0;1e0;1.5;9223372036854775807;9223372036854775808;18446744073709551616
"";"1";" 1";"1 ";" 1 ";" 1.0";"\t1";"\u0031";"01";"+1";"1.0";"0x1";"null";" null "
"DESCEND";"descend";"a";"YQ==";"YQ";"YQ=";"YR==";"YQ==\n";"YQ\n";"Y\r\nQ=\n=\r\n";"YQ== ";"YQ==YQ=="
"\n";"YWJj\n";"YWI=\n";"+/8=";"+\/8=";"-_8=";"-_8";"-_8=\n";"+_8="
[];[97];[97,null];[ 97 , 98 ];[256];[-1];[97.0];["97"];[[97]];[null];[{}]
"\ud800";"\udc00\ud800";"\ud83d\ude00";"\\ud800";"§";"§§";{"§":"\ud800"}"#;

#[test]
fn a_request_that_either_go_release_parses_means_the_same() {
    let Some(members) = Gateway::start_all("forms") else { return };
    for member in &members {
        for key in ["YQ==", "Yg==", "YQA=", "YWI=", "YWJj", "+/8="] {
            let response = member.ask("POST /v3/kv/put", &format!(r#"{{"key":"{key}","value":"{key}"}}"#));
            assert!(response.starts_with("200"), "{response}");
        }
        for role in ["\u{fffd}", "\u{fffd}\u{fffd}", "\u{1f600}"] {
            let response = member.ask("POST /v3/auth/role/add", &format!(r#"{{"name":"{role}"}}"#));
            assert!(response.starts_with("200"), "{response}");
        }
    }
    let (mut differences, mut only_old, mut only_new) = (Vec::new(), 0, 0);
    for (path, template) in TEMPLATES {
        for value in VALUES.split([';', '\n']) {
            let is_enum = template.contains("sort_order");
            // The Range RPC of 3.5 does not validate the order; the others are neither names nor valid Unicode.
            if is_enum && (value == "-1" || value.contains('§') || value.contains(r"\ud800")) {
                continue;
            }
            let (request, body) = (format!("POST /v3/{path}"), template.replace('@', value));
            let responses = members.each_ref().map(|member| member.ask(&request, &body));
            let [old, new, at_old, at_new] = responses;
            let new = with_old_error_fields(&new, Value::sort_all_objects);
            let is_unknown_enum_name = is_enum && value.starts_with('"');
            let combined;
            let expected = match (old.contains(UNPARSED), new.contains(UNPARSED)) {
                (false, true) => {
                    only_old += 1;
                    [&old, &old]
                }
                (true, false) if !is_unknown_enum_name => {
                    only_new += 1;
                    [&new, &new]
                }
                (true, true) => {
                    let plain =
                        PLAIN_FORMS.iter().fold((*template).to_owned(), |text, (a, b)| text.replace(a, b));
                    let response = members[1].ask(&request, &plain.replace('@', value));
                    combined = with_old_error_fields(&response, Value::sort_all_objects);
                    [&combined, &combined]
                }
                _ => [&old, &new],
            };
            if [&at_old, &at_new] != expected {
                differences.push(format!(
                    "== {body}\nGo 3.5: {old}\nGo 3.7: {new}\nat 3.5: {at_old}\nat 3.7: {at_new}"
                ));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(only_old > 100 && only_new > 10, "only 3.5 parses {only_old}, only 3.7 {only_new}");
}

/// Requests in order; the last ones run with auth.
const ERRORS: &[(&str, &str)] = &[
    ("POST /v3/auth/authenticate", r#"{"name":"patroni","password":"secret"}"#),
    ("POST /v3beta/kv/put", "{}"),
    ("POST /v3/kv/rang%65", "{}"),
    ("POST /v3/kv/range:verb", "{}"),
    ("POST /v3/nothing", "{}"),
    ("GET /v3/kv/range", ""),
    ("DELETE /v3beta/kv/range", ""),
    ("POST /v3/kv/range\nGrpc-Timeout:", "{}"),
    ("POST /v3/kv/range\nContent-Type: application/x-www-form-urlencoded", r#"{"key":"YQ=="}"#),
    ("POST /v3/kv/range\nContent-Type: application/x-protobuf", r#"{"key":"YQ=="}"#),
    ("POST /v3/lease/keepalive", ""),
    ("POST /v3/lease/keepalive", r#"{"ID":"#),
    ("POST /v3/lease/keepalive", r#"{"ID":true}"#),
    ("POST /v3/lease/keepalive", r#"{"ID":1} {"ID":true} {"ID":2}"#),
    ("POST /v3/watch\nGrpc-Timeout: 2S", r#"{"create_request":{"key":"YQ=="}}"#),
    ("POST /v3/election/observe", r#"{"name":7}"#),
    ("POST /v3/auth/user/add", r#"{"name":"root","password":"secret"}"#),
    ("POST /v3/auth/role/add", r#"{"name":"root"}"#),
    ("POST /v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
    ("POST /v3/auth/enable", ""),
    ("POST /v3/auth/authenticate", r#"{"name":"root","password":"wrong"}"#),
    ("POST /v3/kv/range", r#"{"key":"YQ=="}"#),
    ("POST /v3/kv/range\nAuthorization: wrong", r#"{"key":"YQ=="}"#),
    ("POST /v3/lease/keepalive\nAuthorization: wrong", r#"{"ID":1}"#),
];

#[test]
fn errors_follow_the_cluster_version_and_keep_the_fields_of_3_5() {
    let Some(members) = Gateway::start_all("errors") else { return };
    let mut differences = Vec::new();
    for (request, body) in ERRORS {
        let [old, new, at_old, at_new] = std::thread::scope(|scope| {
            let asking = [
                scope.spawn(|| members[0].ask_go(request, body)),
                scope.spawn(|| members[1].ask_go(request, body)),
                scope.spawn(|| members[2].ask(request, body)),
                scope.spawn(|| members[3].ask(request, body)),
            ];
            asking.map(|thread| thread.join().expect("the member responds"))
        });
        let new = with_old_error_fields(&new, Value::sort_all_objects);
        if [&at_old, &at_new] != [&old, &new] {
            differences.push(format!(
                "== {request} {body}\nGo 3.5: {old}\nGo 3.7: {new}\nat 3.5: {at_old}\nat 3.7: {at_new}"
            ));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn loose_paths_and_stream_requests_of_3_5_work_at_every_cluster_version() {
    let Some([old, _, at_old, at_new]) = Gateway::start_all("streams") else { return };
    for (request, body) in [
        ("POST /v3/kv/range:", r#"{"key":"YQ=="}"#),
        ("POST /v3/lease/keepalive", r#"null{"ID":1,"ID":" 2"} null {"ID":3}"#),
    ] {
        let expected = old.ask(request, body);
        assert!(expected.starts_with("200"), "{expected}");
        assert_eq!([at_old.ask(request, body), at_new.ask(request, body)], [&*expected; 2], "{request}");
    }
}

/// The requests of `probe gateway` to which oxetcd responds as 3.7 does, even at cluster version 3.5.
const UNLIKE_3_5: &[&str] = &[
    // Only 3.7 parses these.
    r#"/v3/kv/range {"key":"Zm9v","limit":1.0,"#,
    r#"/v3/kv/range {"key":"Zm9v","limit":"1.0","#,
    r#"/v3/kv/range {"key":"AA","#,
    // Both reject it, in other words.
    r#"/v3/kv/range {"key":"Zm9v","sort_order":"nothing","#,
    // The RPCs differ, over gRPC too.
    r#"/v3/kv/range {"key":"Zm9v","sort_order":77}"#,
    "/v3/maintenance/status ",
    "/v3/maintenance/hashkv ",
    r#"/v3/maintenance/downgrade {"action":"CANCEL"}"#,
];

#[test]
fn routes_streams_and_websockets_respond_as_3_5_does_at_its_cluster_version() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.5", "probe"]) else { return };
    let transcript = |program| {
        let member = Gateway::start(&programs, "routes", program, "3.5");
        programs.probe(&["gateway", "--endpoint", &member.slot.endpoint()])
    };
    let (theirs, own) = (usual_transcript(|| transcript("etcd-3.5")), transcript("etcd"));
    let [theirs, own] = [&theirs, &own].map(|text| text.split("\n== ").collect::<Vec<_>>());
    assert!(theirs.len() > 100, "the transcript is short");
    assert_eq!(own.len(), theirs.len());
    for (own, theirs) in own.into_iter().zip(theirs) {
        let is_unlike = UNLIKE_3_5.iter().any(|request| theirs.starts_with(&format!("POST {request}")));
        assert_eq!(own != theirs, is_unlike, "oxetcd: {own}\nGo 3.5: {theirs}");
    }
}
