//! The configuration file, against what etcd 3.7.5 makes of the same text.

use crate::common::{extra, field};
use config::{Action, Config, Notice};
use std::time::Duration;

/// What a start with `text` as the file leads to; other flags are given too.
fn start(text: &str) -> Result<(Config, Vec<Notice>), String> {
    start_with("--name ignored", &[("ETCD_DATA_DIR", "ignored")], text)
}

fn start_with(flags: &str, env: &[(&str, &str)], text: &str) -> Result<(Config, Vec<Notice>), String> {
    let args = crate::common::words(&format!("--config-file /etc/etcd.yml {flags}"));
    let env: Vec<_> = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let read = |path: &str| if path == "/etc/etcd.yml" { Ok(text.to_owned()) } else { Err("?".to_owned()) };
    match config::parse(&args, &env, &read) {
        Ok((Action::Run(config), notices)) => Ok((*config, notices)),
        Ok(other) => panic!("{other:?}"),
        Err(failure) => {
            let refused = failure.notices.iter().find(|notice| notice.message == "failed to verify flags");
            Err(field(refused.unwrap(), "error"))
        }
    }
}

#[test]
fn keys_are_flags_and_nothing_else_counts() {
    let (config, notices) = start(
        "# a comment
Name: m1
heartbeat-interval: 50
election-timeout: 900
grpc-keepalive-min-time: 2000000000
listen-client-urls: http://127.0.0.1:1,http://127.0.0.1:2
log-outputs: [stderr, /tmp/log]
socket-options: {reuse-port: yes}
client-transport-security:
  auto-tls: false
unknown-key: {of: any, kind: [1, 2]}
snapshot-count: 5
snapshot-count: 7
proxy: 'off'
discovery:
",
    )
    .unwrap();
    assert_eq!((config.name.as_str(), config.data_dir.as_str()), ("m1", "m1.etcd"));
    assert_eq!((config.heartbeat_interval, config.snapshot_count), (Duration::from_millis(50), 7));
    assert_eq!(config.settings.duration("grpc-keepalive-min-time").as_duration(), Duration::from_secs(2));
    assert_eq!(config.listen_client_urls.len(), 2);
    assert_eq!(
        config.advertise_client_urls[0].as_str(),
        "http://localhost:2379",
        "not asked for, as in etcd"
    );
    assert!(config.settings.bool("socket-reuse-port"));
    assert!(extra(&notices)[0].starts_with("Info loaded server configuration, other"), "{notices:?}");
}

#[test]
fn json_is_a_file_too_and_an_empty_one_says_nothing() {
    assert_eq!(start("{\"name\": \"m2\", \"pre-vote\": false}").unwrap().0.name, "m2");
    assert_eq!(start("").unwrap().0.name, "default");
}

#[test]
fn wrong_types_and_values_are_named() {
    let refusal = |text: &str| start(text).unwrap_err();
    let cannot = "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal";
    assert_eq!(
        refusal("name: 123"),
        format!("{cannot} number into Go struct field configYAML.Config.name of type string")
    );
    assert!(refusal("auto-compaction-retention: 1").starts_with(cannot));
    assert!(refusal("grpc-keepalive-interval: 10m").starts_with(cannot));
    assert!(refusal("snapshot-count: [1]").starts_with(cannot));
    assert!(refusal("name: [").starts_with("error converting YAML to JSON: yaml: "));
    assert!(refusal("listen-peer-urls: ftp://a:1").contains("listen-peer-urls"));
}

#[test]
fn a_file_that_cannot_be_read_is_named() {
    let refusal = crate::common::refusal("--config-file /no/such", &[]);
    assert_eq!(refusal, "open /no/such: no such file or directory");
    assert_eq!(crate::common::refusal("", &[("ETCD_CONFIG_FILE", "x")]), "open x: no such file or directory");
}

#[test]
fn every_oxetcd_only_flag_and_variable_applies_alongside_a_file() {
    for flag in config::all_flags().filter(|flag| flag.section == config::Section::Own) {
        let value = if flag.default.is_empty() { "3.5" } else { flag.default };
        let (by_flag, _) = start_with(&format!("--{}={value}", flag.name), &[], "name: m").unwrap();
        assert_eq!(by_flag.settings.get(flag.name).origin, config::Origin::CommandLine);
        let (by_variable, _) = start_with("", &[(&flag.env_name().unwrap(), value)], "name: m").unwrap();
        assert_eq!(by_variable.settings.get(flag.name).origin, config::Origin::Environment);
    }
}

#[test]
fn a_held_cluster_version_is_never_dropped() {
    let held = |flags, variable, text| {
        let env = [("ETCD_HOLD_CLUSTER_VERSION", variable)];
        let started = start_with(flags, if variable == "-" { &[] } else { &env }, text);
        started.map(|(config, _)| config.hold_cluster_version.unwrap().minor)
    };
    assert_eq!(held("", "-", "hold-cluster-version: 3.5"), Ok(5));
    assert_eq!(held("--hold-cluster-version=3.5", "-", "hold-cluster-version: '3.6'"), Ok(5));
    assert_eq!(held("--hold-cluster-version=", "-", "hold-cluster-version: 3.6"), Ok(6));
    assert_eq!(held("", "3.5", ""), Ok(5));
    assert!(held("", "3", "").unwrap_err().contains("ETCD_HOLD_CLUSTER_VERSION"));
    assert!(held("--hold-cluster-version=3.9", "-", "").unwrap_err().contains("3.9"));
}

#[test]
fn allowed_names_are_taken_as_written() {
    for side in ["client", "peer"] {
        for key in ["allowed-cn", "allowed-hostname"] {
            let names = |list: &str| {
                let (config, _) = start(&format!("{side}-transport-security:\n  {key}: {list}")).unwrap();
                config.settings.list(&format!("{side}-cert-{key}")).to_vec()
            };
            assert_eq!(names("[a, 'Acme,b']"), ["a", "Acme,b"]);
            assert_eq!(names("['']"), [""]);
            assert_eq!(names("[null]"), [""]);
            assert!(names("[]").is_empty() && names("").is_empty());
        }
    }
}

#[test]
fn a_restriction_in_the_wrong_shape_stops_the_start() {
    for text in [
        "client-transport-security:\n- client-cert-auth: true",
        "peer-transport-security:\n  client-cert-auth:true",
        "client-transport-security: {allowed-cn: {a, b}}",
        "client-transport-security: {client-cert-auth: {}}",
        "host-whitelist: {a: b}",
        "- name: m",
        "ETCD_CLIENT_CERT_AUTH=true",
    ] {
        assert!(start(text).expect_err(text).contains("cannot unmarshal"), "{text}");
    }
}

#[test]
fn go_field_names_and_merged_sections_are_read() {
    let (config, _) = start(
        "ClientTLSInfo: {CRLFile: a.crl}
peertlsinfo: {crlfile: b.crl, CipherSuites: [49199]}
ListenPeerUrls: [{Scheme: http, Host: '127.0.0.1:5'}]
client-transport-security: &both {client-cert-auth: true, trusted-ca-file: a}
peer-transport-security: {<<: *both, trusted-ca-file: b}
self-signed-cert-validity: 0",
    )
    .unwrap();
    let texts =
        ["client-crl-file", "peer-crl-file", "peer-trusted-ca-file"].map(|name| config.settings.text(name));
    assert_eq!(texts, ["a.crl", "b.crl", "b"]);
    assert_eq!(config.settings.list("peer-cipher-suite-ids"), ["49199"]);
    assert_eq!(config.listen_peer_urls[0].as_str(), "http://127.0.0.1:5");
    assert!(config.settings.bool("peer-client-cert-auth"));
    assert_eq!(config.settings.uint("self-signed-cert-validity"), 1);
}

#[test]
fn whatever_is_ignored_logs_a_warning() {
    let text = "PeerAutoTLS: true\nclient-cert-auth: true\npeer-transport-security: {crl-file: x}\ntypo: {a: secret}";
    let unknown = "Warn configuration file key is unknown and ignored key=";
    assert_eq!(
        extra(&start(text).unwrap().1)[1..],
        [
            "Warn configuration file key has no effect key=PeerAutoTLS".to_owned(),
            format!("{unknown}client-cert-auth did-you-mean=client-transport-security.client-cert-auth"),
            format!("{unknown}peer-transport-security.crl-file did-you-mean=PeerTLSInfo.CRLFile"),
            format!("{unknown}typo"),
            "Warn environment variable is ignored because a configuration file is used \
             environment-variable=ETCD_DATA_DIR to-use-it=set `data-dir: \"ignored\"` in /etc/etcd.yml"
                .to_owned(),
            "Warn flag is ignored because a configuration file is used flag=--name \
             to-use-it=set `name: \"ignored\"` in /etc/etcd.yml"
                .to_owned(),
        ]
    );
    let old = extra(&start("experimental-initial-corrupt-check: 'true'").unwrap().1);
    assert!(old[1].contains("has no effect key=experimental-initial-corrupt-check error="), "{old:?}");
}

#[test]
fn an_ignored_recovery_is_reported_with_its_key_and_has_no_effect() {
    let reported = |flags, env: &[_], text| {
        let (config, notices) = start_with(flags, env, text).unwrap();
        (config.settings.bool("force-new-cluster"), extra(&notices)[1..].join("\n"))
    };
    let variable = [("ETCD_FORCE_NEW_CLUSTER", "1")];
    for (flags, env) in [("--force-new-cluster", &[][..]), ("", &variable)] {
        let (is_forced, line) = reported(flags, env, "");
        assert!(!is_forced && line.starts_with("Error"), "{line}");
        assert!(line.ends_with("set `force-new-cluster: true` in /etc/etcd.yml"), "{line}");
    }
    assert_eq!(reported("", &variable, "force-new-cluster: true"), (true, String::new()));
    assert!(reported("", &[("ETCD_MAX_WALS", "bad")], "").1.ends_with("=ETCD_MAX_WALS"));
    let nested = reported("--discovery-endpoints=a:1", &[], "").1;
    assert!(nested.contains("`discovery-config: {client: {endpoints: [\"a:1\"]}}`"), "{nested}");
}

#[test]
fn no_cluster_is_founded_against_an_ignored_flag() {
    let obstacle = |flags, env: &[_], text| {
        start_with(flags, env, text).unwrap().0.obstacle_to_founding(|dir| dir == "full").unwrap_or_default()
    };
    let (file, pair) = ("name: a\ninitial-cluster: a=http://a:1", "a=http://a:1,b=http://b:1");
    let (state, packaged) = (("ETCD_INITIAL_CLUSTER_STATE", "existing"), ("ETCD_DATA_DIR", "full"));
    for (flags, env, text, keys) in [
        ("", &[state, packaged, ("ETCD_NAME", "host")][..], file, "`initial-cluster-state: \"existing\"`"),
        ("--data-dir full", &[], file, "`data-dir: \"full\"`"),
        ("--force-new-cluster", &[packaged], file, "`data-dir: \"full\"`, `force-new-cluster: true`"),
        ("", &[("ETCD_INITIAL_CLUSTER", pair)], "name: a", &*format!("`initial-cluster: \"{pair}\"`")),
        ("--discovery-srv x", &[], "name: a", "`discovery-srv: \"x\"`"),
    ] {
        let found = obstacle(flags, env, text);
        assert!(found.contains(&format!("Set {keys} in /etc/etcd.yml")), "{flags} {env:?}: {found}");
    }
    for (flags, env, text) in [
        ("--force-new-cluster --data-dir empty", &[][..], file),
        ("", &[packaged, ("ETCD_INITIAL_CLUSTER", pair)], file),
        ("--initial-cluster-state new", &[], "initial-cluster-state: existing"),
    ] {
        assert_eq!(obstacle(flags, env, text), "", "{flags} {env:?}");
    }
}

#[test]
fn advice_names_the_keys_of_the_flags_that_a_file_hides() {
    let advice = |text| config::advice_for_file(text, "f");
    assert_eq!(
        advice("check --peer-cert-file, use --initial-cluster-state=existing (or --force-new-cluster).")
            .unwrap(),
        "in f, --force-new-cluster is `force-new-cluster: true`, --initial-cluster-state=existing is \
         `initial-cluster-state: existing`, --peer-cert-file is `peer-transport-security.cert-file`"
    );
    assert_eq!(advice("--auto-rejoin, --config-file, a--name, member replace --force"), None);
}

#[test]
fn entries_are_the_same_after_they_are_written() {
    let text = "\u{feff}PRE-VOTE: no\r\nname: 'no'\r\nx y: {a: [1, ~]}\r\nmax-wals: 010\r\na.b: 1\r\nwal-dir:\r\n\
                data-dir: \"\\x85\\\"\"\r\nPeer-Transport-Security: {typo: 1, allowed-cn: [a], cert-file: c}";
    let entries = config::read_entries(text).unwrap();
    let written = config::write_entries(&entries);
    assert_eq!(
        written,
        "name: \"no\"\ndata-dir: \"\\u0085\\\"\"\nmax-wals: 8\npre-vote: false\npeer-transport-security:\n  \
         cert-file: \"c\"\n  allowed-cn: [\"a\"]\n  typo: 1\n\"x y\": {\"a\": [1, null]}\n"
    );
    assert_eq!(config::write_entries(&config::read_entries(&written).unwrap()), written);
}

#[test]
fn leftovers_that_go_ignores_are_ignored() {
    for text in
        ["log-format: ''", "v2-deprecation: ''", "v2-deprecation: x", "proxy: off", "discovery-srv-name: x"]
    {
        assert_eq!(start(text).expect(text).0.initial_cluster(), "default=http://localhost:2380");
    }
    let (config, _) = start("discovery-srv: x\ninitial-cluster: default=http://localhost:2380").unwrap();
    assert_eq!(config.initial_cluster(), "");
    assert!(!start("socket-options.reuse-port: true").unwrap().0.settings.bool("socket-reuse-port"));
}

#[test]
fn hostile_yaml_is_an_error() {
    let chain = |item: &str| {
        let line = |n: u32| format!("k: &a{} [{}]\n", n + 1, item.replace('N', &n.to_string()));
        format!("k: &a0 x\n{}", (0..500).map(line).collect::<String>())
    };
    for (text, cause) in [
        (chain("*aN, *aN"), "excessive aliasing"),
        (chain("*aN"), "max depth"),
        ("[".repeat(100_000), "max depth"),
        ("a: &a [*a]".to_owned(), "unknown anchor"),
        ("a: b\nname: \"\\".to_owned(), "end of stream"),
        ("name: [!a, !<b>, !]".to_owned(), "line 1"),
    ] {
        let error = start(&text).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    assert!(config::decode_file(b"a: b\n# caf\xe9").unwrap_err().starts_with("line 2: invalid UTF-8"));
}
