//! Flags of the member itself.

use crate::flag::{Flag, Kind, Section};

const fn flag(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag::new(Section::Member, name, kind, default, help)
}

pub(super) const FLAGS: &[Flag] = &[
    flag("name", Kind::Text, "default", "Name of this member, as used in --initial-cluster."),
    flag("data-dir", Kind::Text, "", "Directory for the backend database, snapshots and, by default, the WAL.").shown("${name}.etcd"),
    flag("wal-dir", Kind::Text, "", "Dedicated directory for the write-ahead log (WAL)."),
    flag("snapshot-count", Kind::Uint, "10000", "Number of applied entries between Raft snapshots."),
    flag("heartbeat-interval", Kind::Uint, "100", "Raft heartbeat interval in milliseconds."),
    flag("election-timeout", Kind::Uint, "1000", "Raft election timeout in milliseconds; at least 5 heartbeat intervals."),
    flag(
        "initial-election-tick-advance",
        Kind::Bool,
        "true",
        "Shorten the first election timeout after startup.",
    ),
    flag("listen-peer-urls", Kind::Urls, "http://localhost:2380", "URLs to listen on for peer traffic."),
    flag(
        "listen-client-urls",
        Kind::Urls,
        "http://localhost:2379",
        "URLs to listen on for clients: gRPC, and HTTP unless --listen-client-http-urls is given.",
    ),
    flag(
        "listen-client-http-urls",
        Kind::Urls,
        "",
        "URLs to listen on for HTTP only; --listen-client-urls then serve gRPC only.",
    ),
    flag(
        "max-snapshots",
        Kind::Uint,
        "5",
        "Number of .snap files to retain (0: unlimited). Deprecated; to be removed in 3.8.",
    ),
    flag("max-wals", Kind::Uint, "5", "Number of WAL files to retain (0: unlimited)."),
    flag("memory-mlock", Kind::Bool, "false", "Lock the backend database's pages in RAM (mlock)."),
    flag(
        "quota-backend-bytes",
        Kind::Int,
        "0",
        "Backend size that raises the NOSPACE alarm and rejects writes (0: 2 GiB; negative: unlimited).",
    ),
    flag(
        "backend-bbolt-freelist-type",
        Kind::Text,
        "",
        "bbolt freelist type: array or map. oxetcd has one implementation for both.",
    )
    .shown("map")
    .not_yet(),
    flag(
        "backend-batch-interval",
        Kind::DurationOrEmpty,
        "",
        "Maximum delay before a backend commit (0: 100ms).",
    ),
    flag("backend-batch-limit", Kind::Int, "0", "Maximum operations per backend commit (0: 10000)."),
    flag("max-txn-ops", Kind::Uint, "128", "Maximum operations in a transaction."),
    flag("max-request-bytes", Kind::Uint, "1572864", "Maximum size of a client request in bytes."),
    flag(
        "max-concurrent-streams",
        Kind::Uint32,
        "4294967295",
        "Maximum concurrent gRPC streams per client connection.",
    ),
    flag("grpc-keepalive-min-time", Kind::Duration, "5s", "Minimum interval allowed between a client's keepalive pings."),
    flag("grpc-keepalive-interval", Kind::Duration, "2h", "Idle time before the server sends a keepalive ping (0: disabled)."),
    flag(
        "grpc-keepalive-timeout",
        Kind::Duration,
        "20s",
        "Timeout of a keepalive ping, after which the connection is closed (0: disabled).",
    ),
    flag("socket-reuse-port", Kind::Bool, "false", "Set SO_REUSEPORT on listeners.")
        .key("socket-options.reuse-port"),
    flag("socket-reuse-address", Kind::Bool, "false", "Has no effect: listeners always have SO_REUSEADDR.")
        .key("socket-options.reuse-address"),
    flag("enable-grpc-gateway", Kind::Bool, "true", "Serve the JSON gateway to the gRPC API at /v3/."),
    flag("raft-read-timeout", Kind::Duration, "5s", "Read timeout of peer connections, at least 5s.")
        .not_in_file(),
    flag(
        "raft-write-timeout",
        Kind::Duration,
        "5s",
        "Write timeout of peer connections, at least 5s.",
    )
    .not_in_file(),
    flag(
        "feature-gates",
        Kind::Gates,
        "",
        "Enable or disable alpha and beta features, as A=true,B=false. Available gates:",
    ),
    flag(
        "config-file",
        Kind::Text,
        "",
        "YAML or JSON configuration file; other flags and environment variables are ignored, except oxetcd-only ones.",
    )
    .not_in_file(),
    flag("version", Kind::Bool, "false", "Print the version and exit.").not_in_file(),
];
