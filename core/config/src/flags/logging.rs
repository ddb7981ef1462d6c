//! Flags of the log.

use crate::flag::{Flag, Kind, Section};

const fn flag(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag::new(Section::Logging, name, kind, default, help)
}

/// Defaults of rotation, as etcd writes them.
const ROTATION: &str =
    r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#;

pub(super) const FLAGS: &[Flag] = &[
    flag(
        "logger",
        Kind::Text,
        "zap",
        "'zap' for structured logging; 'capnslog' for the text format of etcd 3.4.",
    ),
    flag(
        "log-outputs",
        Kind::Set,
        "default",
        "Comma-separated server log targets: default (stderr), stderr, stdout, systemd/journal or files.",
    ),
    flag("log-level", Kind::Text, "info", "Minimum log level: debug, info, warn, error, panic or fatal."),
    flag("log-format", Kind::Text, "json", "Server log format: json or console."),
    flag(
        "enable-log-rotation",
        Kind::Bool,
        "false",
        "Rotate the log file; --log-outputs must name exactly one file.",
    ),
    flag(
        "log-rotation-config-json",
        Kind::Text,
        ROTATION,
        "Log rotation settings: maxsize in MB, maxage in days, maxbackups (0: unlimited), localtime, compress.",
    ),
    flag(
        "warning-unary-request-duration",
        Kind::Duration,
        "300ms",
        "Log a warning when a unary RPC takes longer than this.",
    ),
];
