//! The configuration file: every key in the sources of the pinned Go releases, and the restrictions that only it can set.

use interop::{Authority, MemberSlot, Programs, Server, free_ports};
use serde_json::{Value, json};
use std::process::Command;

/// The files that declare the structures which the configuration file is decoded into. Most are private, out of the
/// reach of reflection.
fn go_sources(programs: &Programs, release: &str) -> String {
    let files = [
        ("server/v3", "embed/config.go"),
        ("server/v3", "etcdserver/api/v3discovery/discovery.go"),
        ("client/pkg/v3", "transport/listener.go"),
        ("client/pkg/v3", "transport/sockopt.go"),
        ("client/v3", "config.go"),
    ];
    let read = |(module, file)| {
        let mut go = Command::new("go");
        go.current_dir(format!("{}/go/v{release}", env!("CARGO_MANIFEST_DIR")));
        go.args(["mod", "download", "-json", &format!("go.etcd.io/etcd/{module}")]);
        let found: Value =
            serde_json::from_str(&programs.run_command(&mut go).expect_success()).expect("JSON");
        // 3.5 has no v3 discovery.
        std::fs::read_to_string(format!("{}/{file}", found["Dir"].as_str().expect("a path")))
            .unwrap_or_default()
    };
    files.map(read).concat()
}

/// The keys at and below `path`, whose Go type is `kind`, each with its own type.
fn keys<'a>(sources: &'a str, path: &[&'a str], kind: &'a str) -> Vec<(Vec<&'a str>, &'a str)> {
    let name = kind.rsplit(['.', '*']).next().unwrap_or(kind);
    let Some((_, body)) = sources.split_once(&format!("\ntype {name} struct {{\n")) else {
        return vec![(path.to_vec(), kind)];
    };
    let mut found = Vec::new();
    for line in body.lines().take_while(|line| *line != "}") {
        let (field, tag) =
            line.split("//").next().map(|it| it.split_once("`json:\"").unwrap_or((it, ""))).expect("a line");
        let words: Vec<_> = field.split([' ', '\t', ',']).filter(|word| !word.is_empty()).collect();
        let Some((kind, names)) = words.split_last().filter(|_| !field.contains("func(")) else { continue };
        let below = |key| keys(sources, &[path, &[key]].concat(), kind);
        match tag.split(['"', ',']).next().unwrap_or_default() {
            "-" => {}
            "" if names.is_empty() => found.extend(keys(sources, path, kind)),
            "" => found.extend(
                names.iter().copied().filter(|name| name.starts_with(char::is_uppercase)).flat_map(below),
            ),
            tag => found.extend(below(tag)),
        }
    }
    found
}

fn sample(key: &str, kind: &str) -> Value {
    match kind {
        "bool" => json!(true),
        "[]string" => json!(["stderr"]),
        "[]uint16" => json!([49199]),
        "[]url.URL" => json!([{"Scheme": "http", "Host": "127.0.0.1:1"}]),
        "string" if key.ends_with("-urls") => json!("http://127.0.0.1:1"),
        "string" | "config.V2DeprecationEnum" => {
            json!(config::find_flag(key).map(|flag| flag.default).filter(|it| !it.is_empty()).unwrap_or("x"))
        }
        _ if kind.starts_with("map[") => json!({}),
        _ => json!(7),
    }
}

/// Whether Go overwrites the field after decoding it, or cannot be changed in its behaviour by it.
fn is_inert_in_go(path: &[&str]) -> bool {
    match path {
        [_, "CRLFile" | "AllowedCN" | "AllowedHostname" | "CipherSuites" | "SkipClientSANVerify"]
        | ["PeerTLSInfo", "ServerName" | "InsecureSkipVerify" | "EmptyCN"] => false,
        [key, ..] => {
            *key == "grpc-additional-server-options"
                || (key.starts_with(char::is_uppercase) && !key.ends_with("Urls"))
        }
        [] => false,
    }
}

#[test]
fn every_key_of_gos_configuration_is_read() {
    let Some(programs) = Programs::find(&["etcd-3.5", "etcd-3.6", "etcd-3.7"]) else { return };
    let parse = |text: String| config::parse(&["--config-file=f".to_owned()], &[], &|_| Ok(text.clone()));
    let Ok((untouched, _)) = parse(String::new()) else { panic!("an empty file is valid") };
    for release in ["3.5", "3.6", "3.7"] {
        let sources = go_sources(&programs, release);
        let keys = keys(&sources, &[], "configYAML");
        assert!(keys.len() > 130, "{release}: only {keys:?}");
        for (path, kind) in keys {
            let file = path.iter().rev().fold(sample(path[0], kind), |value, key| json!({*key: value}));
            // A value that fails validation has been read as well.
            let (has_effect, notices) = match parse(file.to_string()) {
                Ok((action, notices)) => (format!("{action:?}") != format!("{untouched:?}"), notices),
                Err(failure) => (true, failure.notices),
            };
            let said = format!("{release}: {file}: {notices:?}");
            assert!(!said.contains("key is unknown") && !said.contains("cannot unmarshal"), "{said}");
            assert_eq!(has_effect, !is_inert_in_go(&path), "{said}");
            assert_eq!(has_effect, !said.contains("key has no effect"), "{said}");
        }
    }
}

/// Who of `a`, `a,b` (whose certificate is for another address) and `b` (revoked) is served on the client, metrics and
/// peer port, with these lines in both `*-transport-security` and both `*TLSInfo`.
fn admitted(programs: &Programs, server: &str, security: &str, tls_info: &str) -> [String; 3] {
    let slot = MemberSlot::new("config-file");
    let ca = Authority::new(slot.path(), "ca");
    let shown = ca.sign("server", &["127.0.0.1"], 1);
    let callers = [("a", &["127.0.0.1", "a.test"][..], 2), ("a,b", &["127.0.0.9"], 3), ("b", &[], 4)]
        .map(|(name, hosts, serial)| (name, ca.sign(name, hosts, serial)));
    let urls = free_ports().map(|port| format!("https://127.0.0.1:{port}"));
    let [client, metrics, peer] = &urls;
    let security = format!(
        "{{cert-file: {}, key-file: {}, trusted-ca-file: {}, {security}}}",
        shown.certificate,
        shown.key,
        ca.file()
    );
    let tls_info = tls_info.replace("$CRL", &ca.revoke(&[4]));
    let text = format!(
        "listen-client-urls: {client}\nlisten-metrics-urls: {metrics}\nlisten-peer-urls: {peer}\n\
         client-transport-security: {security}\npeer-transport-security: {security}\n\
         ClientTLSInfo: {{{tls_info}}}\nPeerTLSInfo: {{{tls_info}}}\ntls-max-version: TLS1.2\n"
    );
    std::fs::write(slot.path().join("etcd.yml"), text).expect("a file can be written");
    let mut command = Command::new(programs.path(server));
    command.current_dir(slot.path()).arg("--config-file=etcd.yml");
    let _member = Server::start(command, slot.path());
    urls.map(|url| {
        let served = callers.iter().filter(|(_, who)| {
            let mut curl = Command::new("curl");
            curl.args([
                "--silent",
                "--http1.1",
                "--noproxy",
                "*",
                "--max-time",
                "30",
                "--cacert",
                &ca.file(),
            ]);
            curl.args([
                "--ciphers",
                "ECDHE-ECDSA-AES256-GCM-SHA384",
                "--cert",
                &who.certificate,
                "--key",
                &who.key,
                &url,
            ]);
            programs.run_command(&mut curl).status.success()
        });
        served.map(|(name, _)| *name).collect::<Vec<_>>().join(" ")
    })
}

#[test]
fn restrictions_in_the_file_admit_whom_go_admits() {
    let Some(programs) = Programs::find(&["etcd", "etcd-3.7"]) else { return };
    for (security, tls_info, expected) in [
        ("allowed-cn: ['a,b'], skip-client-san-verification: true", "", ["a,b"; 3]),
        ("allowed-hostname: [a.test]", "", ["a"; 3]),
        ("", "CRLFile: $CRL", ["a a,b", "a", "a"]),
        ("", "AllowedCN: b", ["b"; 3]),
        ("", "AllowedHostname: a.test, CipherSuites: [49195, 49196]", ["a"; 3]),
        ("", "CipherSuites: [49195]", [""; 3]),
    ] {
        for server in ["etcd-3.7", "etcd"] {
            assert_eq!(
                admitted(&programs, server, security, tls_info),
                expected,
                "{server}: {security} {tls_info}"
            );
        }
    }
}
