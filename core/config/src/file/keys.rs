//! Which keys the configuration file has, beyond the one key of each flag.
//!
//! Go decodes the file into `embed.Config`, so a field without a JSON tag is a key too, under its Go name. That is the only
//! way to name a CRL in a file.

use crate::flag::{Flag, Kind, Section};
use crate::flags;

const fn setting(name: &'static str, kind: Kind, default: &'static str, key: &'static str) -> Flag {
    Flag::new(Section::Hidden, name, kind, default, "").key(key)
}

/// Settings that have neither a flag nor an environment variable.
pub(crate) const FILE_ONLY: &[Flag] = &[
    setting("client-cert-allowed-cn", Kind::List, "", "client-transport-security.allowed-cn"),
    setting(
        "client-skip-client-san-verification",
        Kind::Bool,
        "false",
        "client-transport-security.skip-client-san-verification",
    ),
    setting("client-single-allowed-cn", Kind::Text, "", "ClientTLSInfo.AllowedCN"),
    setting("client-single-allowed-hostname", Kind::Text, "", "ClientTLSInfo.AllowedHostname"),
    setting("client-cipher-suite-ids", Kind::List, "", "ClientTLSInfo.CipherSuites"),
    setting("peer-single-allowed-cn", Kind::Text, "", "PeerTLSInfo.AllowedCN"),
    setting("peer-single-allowed-hostname", Kind::Text, "", "PeerTLSInfo.AllowedHostname"),
    setting("peer-cipher-suite-ids", Kind::List, "", "PeerTLSInfo.CipherSuites"),
    setting("peer-server-name", Kind::Text, "", "PeerTLSInfo.ServerName"),
    setting("peer-insecure-skip-verify", Kind::Bool, "false", "PeerTLSInfo.InsecureSkipVerify"),
    setting("peer-empty-cn", Kind::Bool, "false", "PeerTLSInfo.EmptyCN"),
    setting("discovery-server-name", Kind::Text, "", "discovery-config.client.secure.server-name"),
    setting("discovery-auth-token", Kind::Text, "", "discovery-config.client.auth.token"),
    setting("discovery-max-request-bytes", Kind::Int, "0", "discovery-config.client.max-request-bytes"),
    setting("discovery-max-recv-bytes", Kind::Int, "0", "discovery-config.client.max-recv-bytes"),
];

/// Second keys, each with the name of its setting.
const ALIASES: &[(&str, &str)] = &[
    ("ListenPeerUrls", "listen-peer-urls"),
    ("ListenClientUrls", "listen-client-urls"),
    ("ListenClientHttpUrls", "listen-client-http-urls"),
    ("ListenMetricsUrls", "listen-metrics-urls"),
    ("AdvertisePeerUrls", "initial-advertise-peer-urls"),
    ("AdvertiseClientUrls", "advertise-client-urls"),
    // The only spellings in etcd 3.5.
    ("ClientTLSInfo.SkipClientSANVerify", "client-skip-client-san-verification"),
    ("PeerTLSInfo.SkipClientSANVerify", "peer-skip-client-san-verification"),
    // The spelling of oxetcd 0.1.0.
    ("discovery-config.client.secure.insecure-skip-verify", "discovery-insecure-skip-tls-verify"),
];

/// Keys that Go decodes and then overwrites, or that concern only its internals.
const NO_EFFECT: &[&str] = &[
    "ClientAutoTLS",
    "PeerAutoTLS",
    "HostWhitelist",
    "ServerFeatureGate",
    "FlagsExplicitlySet",
    "grpc-additional-server-options",
    "ClientTLSInfo.ServerName",
    "ClientTLSInfo.InsecureSkipVerify",
    "ClientTLSInfo.EmptyCN",
];

/// The same within both `ClientTLSInfo` and `PeerTLSInfo`.
const NO_EFFECT_IN_TLS_INFO: &[&str] = &[
    "CertFile",
    "KeyFile",
    "ClientCertFile",
    "ClientKeyFile",
    "TrustedCAFile",
    "ClientCertAuth",
    "AllowedCNs",
    "AllowedHostnames",
    "MinVersion",
    "MaxVersion",
    "LocalAddr",
    "Logger",
];

fn settings() -> impl Iterator<Item = &'static Flag> {
    flags::all().chain(FILE_ONLY)
}

/// The setting of `key`, whose levels are joined by dots.
pub(super) fn flag_of(key: &str) -> Option<&'static Flag> {
    match ALIASES.iter().find(|(alias, _)| alias.eq_ignore_ascii_case(key)) {
        Some((_, name)) => settings().find(|flag| flag.name == *name),
        None => settings().find(|flag| flag.file_key.is_some_and(|known| known.eq_ignore_ascii_case(key))),
    }
}

/// The type of the items of a list.
pub(super) fn item_kind(flag: &Flag) -> Kind {
    if flag.name.ends_with("-cipher-suite-ids") { Kind::Uint } else { Kind::Text }
}

/// Whether there are keys below `key`.
pub(super) fn is_section(key: &str) -> bool {
    let mut splits = settings().filter_map(|flag| flag.file_key?.split_at_checked(key.len()));
    splits.any(|(start, rest)| start.eq_ignore_ascii_case(key) && rest.starts_with('.'))
}

pub(super) fn has_no_effect(key: &str) -> bool {
    let is_in = |list: &[&str], key: &str| list.iter().any(|known| known.eq_ignore_ascii_case(key));
    is_in(NO_EFFECT, key)
        || key.split_once('.').is_some_and(|(section, field)| {
            is_in(&["ClientTLSInfo", "PeerTLSInfo"], section) && is_in(NO_EFFECT_IN_TLS_INFO, field)
        })
}

/// The right key, for an unknown one that is the name of a flag.
pub(super) fn instead_of(key: &str) -> Option<&'static str> {
    let key = key.to_ascii_lowercase().replace('_', "-");
    let names = [key.replace("transport-security.", ""), key.rsplit('.').next()?.to_owned()];
    names.iter().find_map(|name| settings().find(|flag| flag.name == name))?.file_key
}
