//! Flags of certificates, origins and logins.

use crate::flag::{Flag, Kind, Section};

const fn flag(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag::new(Section::Security, name, kind, default, help)
}

const fn auth(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag::new(Section::Auth, name, kind, default, help)
}

pub(super) const FLAGS: &[Flag] = &[
    flag("cert-file", Kind::Text, "", "TLS server certificate for client connections.")
        .key("client-transport-security.cert-file"),
    flag("key-file", Kind::Text, "", "Private key for --cert-file.")
        .key("client-transport-security.key-file"),
    flag(
        "client-cert-auth",
        Kind::Bool,
        "false",
        "Require a client certificate signed by a trusted CA (mTLS).",
    )
    .key("client-transport-security.client-cert-auth"),
    flag(
        "client-cert-file",
        Kind::Text,
        "",
        "Only validated: the JSON gateway does not connect to its own member.",
    )
    .key("client-transport-security.client-cert-file"),
    flag("client-key-file", Kind::Text, "", "Private key for --client-cert-file; only validated.")
        .key("client-transport-security.client-key-file"),
    flag("client-crl-file", Kind::Text, "", "CRL to check client certificates against.")
        .key("ClientTLSInfo.CRLFile"),
    flag(
        "client-cert-allowed-hostname",
        Kind::List,
        "",
        "Accept only client certificates whose SANs match one of these host names.",
    )
    .key("client-transport-security.allowed-hostname"),
    flag("trusted-ca-file", Kind::Text, "", "CA bundle to verify client certificates with.")
        .key("client-transport-security.trusted-ca-file"),
    flag("auto-tls", Kind::Bool, "false", "Serve client TLS with a generated self-signed certificate.")
        .key("client-transport-security.auto-tls"),
    flag("peer-cert-file", Kind::Text, "", "TLS certificate for peer connections.")
        .key("peer-transport-security.cert-file"),
    flag("peer-key-file", Kind::Text, "", "Private key for --peer-cert-file.")
        .key("peer-transport-security.key-file"),
    flag(
        "peer-client-cert-auth",
        Kind::Bool,
        "false",
        "Require peers to present a client certificate signed by a trusted CA (mTLS).",
    )
    .key("peer-transport-security.client-cert-auth"),
    flag(
        "peer-client-cert-file",
        Kind::Text,
        "",
        "Client certificate for outgoing peer connections (default: --peer-cert-file).",
    )
    .key("peer-transport-security.client-cert-file"),
    flag("peer-client-key-file", Kind::Text, "", "Private key for --peer-client-cert-file.")
        .key("peer-transport-security.client-key-file"),
    flag("peer-trusted-ca-file", Kind::Text, "", "CA bundle to verify peer certificates with.")
        .key("peer-transport-security.trusted-ca-file"),
    flag(
        "peer-cert-allowed-cn",
        Kind::List,
        "",
        "Accept only peer certificates with one of these common names (CN).",
    )
    .key("peer-transport-security.allowed-cn"),
    flag(
        "peer-cert-allowed-hostname",
        Kind::List,
        "",
        "Accept only peer certificates whose SANs match one of these host names.",
    )
    .key("peer-transport-security.allowed-hostname"),
    flag("peer-auto-tls", Kind::Bool, "false", "Use a generated self-signed certificate for peer TLS.")
        .key("peer-transport-security.auto-tls"),
    flag(
        "self-signed-cert-validity",
        Kind::Uint,
        "1",
        "Validity in years of the certificates of --auto-tls and --peer-auto-tls.",
    ),
    flag("peer-crl-file", Kind::Text, "", "CRL to check peer certificates against.")
        .key("PeerTLSInfo.CRLFile"),
    flag(
        "cipher-suites",
        Kind::List,
        "",
        "Comma-separated TLS 1.2 cipher suites, by IANA name (empty: the defaults).",
    ),
    flag(
        "cors",
        Kind::Origins,
        "",
        "Comma-separated origins of the web pages that may use the API; * allows all.",
    ),
    flag(
        "host-whitelist",
        Kind::Set,
        "*",
        "Host headers accepted in HTTP requests without TLS (empty or *: all).",
    ),
    flag("tls-min-version", Kind::Text, "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3."),
    flag("tls-max-version", Kind::Text, "", "Maximum TLS version: TLS1.2 or TLS1.3 (empty: the newest)."),
    auth("auth-token", Kind::Text, "simple", "Auth token type: 'simple', or 'jwt,...' with the JWT options."),
    auth("bcrypt-cost", Kind::Uint, "10", "bcrypt cost for password hashes, 4 to 31."),
    auth("auth-token-ttl", Kind::Uint, "300", "TTL of simple auth tokens in seconds."),
];
