//! Flags of profiling, metrics and traces.

use crate::flag::{Flag, Kind, Section};

const fn flag(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag::new(Section::Monitoring, name, kind, default, help)
}

const fn tracing(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag::new(Section::Tracing, name, kind, default, help)
}

pub(super) const FLAGS: &[Flag] = &[
    flag("enable-pprof", Kind::Bool, "false", "Serve pprof profiles at /debug/pprof/ on the client URLs."),
    flag(
        "metrics",
        Kind::Text,
        "basic",
        "Metrics detail: 'basic', or 'extensive' to add gRPC latency histograms.",
    ),
    flag("listen-metrics-urls", Kind::Urls, "", "Additional URLs to serve /metrics and /health on."),
    tracing("enable-distributed-tracing", Kind::Bool, "false", "Export OpenTelemetry traces over OTLP."),
    tracing("distributed-tracing-address", Kind::Text, "localhost:4317", "Address of the OTLP collector."),
    tracing(
        "distributed-tracing-service-name",
        Kind::Text,
        "etcd",
        "Service name in traces; use the same on all members.",
    ),
    tracing(
        "distributed-tracing-instance-id",
        Kind::Text,
        "",
        "Service instance ID in traces; unique per member.",
    ),
    tracing("distributed-tracing-sampling-rate", Kind::Int, "0", "Spans sampled per million."),
];
