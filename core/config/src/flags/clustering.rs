//! Flags of the cluster that the member founds or joins.

use crate::flag::{Flag, Kind, Section};

const fn flag(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag::new(Section::Clustering, name, kind, default, help)
}

pub(super) const FLAGS: &[Flag] = &[
    flag(
        "initial-advertise-peer-urls",
        Kind::Urls,
        "http://localhost:2380",
        "Peer URLs that this member advertises to the cluster.",
    ),
    flag(
        "initial-cluster",
        Kind::Text,
        "default=http://localhost:2380",
        "Members to bootstrap the cluster with, as name=url,name=url.",
    ),
    flag(
        "initial-cluster-state",
        Kind::OneOf(&["new", "existing"]),
        "new",
        "'new' bootstraps a cluster, 'existing' joins one. Ignored once the member has data.",
    ),
    flag(
        "initial-cluster-token",
        Kind::Text,
        "etcd-cluster",
        "Token that gives clusters bootstrapped from the same URLs distinct IDs.",
    ),
    flag(
        "advertise-client-urls",
        Kind::Urls,
        "http://localhost:2379",
        "Client URLs that this member advertises in the member list.",
    ),
    flag("discovery-token", Kind::Text, "", "Token that identifies the cluster in v3 discovery.")
        .key("discovery-config.token"),
    flag("discovery-endpoints", Kind::Set, "", "gRPC endpoints of the v3 discovery service.")
        .key("discovery-config.client.endpoints"),
    flag("discovery-dial-timeout", Kind::Duration, "2s", "Timeout for connecting to the discovery service.")
        .key("discovery-config.client.dial-timeout"),
    flag("discovery-request-timeout", Kind::Duration, "5s", "Timeout of a request to the discovery service.")
        .key("discovery-config.client.request-timeout"),
    flag(
        "discovery-keepalive-time",
        Kind::Duration,
        "2s",
        "Interval between keepalive pings to the discovery service.",
    )
    .key("discovery-config.client.keepalive-time"),
    flag(
        "discovery-keepalive-timeout",
        Kind::Duration,
        "6s",
        "Timeout of a keepalive ping to the discovery service.",
    )
    .key("discovery-config.client.keepalive-timeout"),
    flag("discovery-insecure-transport", Kind::Bool, "true", "Connect to the discovery service without TLS.")
        .key("discovery-config.client.secure.insecure-transport"),
    flag(
        "discovery-insecure-skip-tls-verify",
        Kind::Bool,
        "false",
        "Skip verification of the discovery service's certificate (insecure).",
    )
    .key("discovery-config.client.secure.insecure-skip-tls-verify"),
    flag("discovery-cert", Kind::Text, "", "TLS client certificate for the discovery service.")
        .key("discovery-config.client.secure.cert"),
    flag("discovery-key", Kind::Text, "", "Private key for --discovery-cert.")
        .key("discovery-config.client.secure.key"),
    flag("discovery-cacert", Kind::Text, "", "CA bundle to verify the discovery service with.")
        .key("discovery-config.client.secure.cacert"),
    flag("discovery-user", Kind::Text, "", "User at the discovery service, as name or name:password.")
        .key("discovery-config.client.auth.username"),
    flag("discovery-password", Kind::Text, "", "Password for --discovery-user.")
        .key("discovery-config.client.auth.password"),
    flag(
        "discovery-fallback",
        Kind::OneOf(&["exit", "proxy"]),
        "proxy",
        "What to do if the cluster at the --discovery URL is full: 'exit', or 'proxy' to run as a v2 proxy.",
    ),
    flag("discovery-srv", Kind::Text, "", "Domain whose DNS SRV records list the members to bootstrap with."),
    flag("discovery-srv-name", Kind::Text, "", "Suffix of the SRV service name."),
    flag("strict-reconfig-check", Kind::Bool, "true", "Reject membership changes that would lose quorum."),
    flag(
        "pre-vote",
        Kind::Bool,
        "true",
        "Use Raft pre-vote, so that a rejoining member does not disrupt the leader.",
    ),
    flag(
        "auto-compaction-retention",
        Kind::Text,
        "0",
        "Key history that auto-compaction retains (0: disabled).",
    ),
    flag(
        "auto-compaction-mode",
        Kind::Text,
        "periodic",
        "Unit of the retention: 'periodic' (hours, or a duration such as 5m) or 'revision'.",
    ),
    flag("enable-v2", Kind::Bool, "false", "Serve the v2 API of etcd 3.5 on the client URLs."),
    flag(
        "v2-deprecation",
        Kind::SomeOf(&["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"]),
        "write-only",
        "Ignored: the v2 store is always kept. Deprecated; to be removed in 3.8.",
    ),
];
