//! Flags of single features, unsafe ones, and our own.

use crate::flag::{Flag, Kind, Section};

const fn flag(name: &'static str, kind: Kind, default: &'static str, help: &'static str) -> Flag {
    Flag::new(Section::Features, name, kind, default, help)
}

pub(super) const FLAGS: &[Flag] = &[
    flag(
        "corrupt-check-time",
        Kind::Duration,
        "0s",
        "Interval between corruption checks across members (0: disabled).",
    ),
    flag(
        "compact-hash-check-time",
        Kind::Duration,
        "1m0s",
        "Interval at which the leader compares the members' compaction hashes.",
    ),
    flag(
        "compaction-batch-limit",
        Kind::Int,
        "0",
        "Maximum revisions deleted per compaction batch (0: 1000).",
    )
    .shown("1000"),
    flag(
        "peer-skip-client-san-verification",
        Kind::Bool,
        "false",
        "Do not check a peer's address against the SANs of its client certificate.",
    )
    .key("peer-transport-security.skip-client-san-verification"),
    flag(
        "watch-progress-notify-interval",
        Kind::Duration,
        "0s",
        "Interval between watch progress notifications (0: 10m).",
    )
    .shown("10m"),
    flag(
        "warning-apply-duration",
        Kind::Duration,
        "100ms",
        "Log a warning when applying a request takes longer than this.",
    ),
    flag(
        "bootstrap-defrag-threshold-megabytes",
        Kind::Uint,
        "0",
        "Defragment at startup if that frees at least this many MB (0: never).",
    ),
    flag("max-learners", Kind::Int, "1", "Maximum number of learners in the cluster."),
    flag("compaction-sleep-interval", Kind::Duration, "0s", "Pause between compaction batches (0: 10ms).")
        .shown("10ms"),
    flag("downgrade-check-time", Kind::Duration, "5s", "Interval between checks of a downgrade in progress.")
        .not_yet(),
    flag(
        "snapshot-catchup-entries",
        Kind::Uint,
        "5000",
        "Raft log entries retained after a snapshot, so that slow followers can catch up.",
    ),
    Flag::new(
        Section::Unsafe,
        "force-new-cluster",
        Kind::Bool,
        "false",
        "Start a single-member cluster from existing data, removing all other members.",
    ),
    Flag::new(
        Section::Unsafe,
        "unsafe-no-fsync",
        Kind::Bool,
        "false",
        "Disable fsync; a power loss or kernel crash loses data.",
    ),
    Flag::new(
        Section::Own,
        "hold-cluster-version",
        Kind::Level,
        "",
        "Keep the cluster version at X.Y, so that a rollback to that release of Go etcd stays possible.",
    ),
    Flag::new(
        Section::Own,
        "auto-maintenance",
        Kind::Bool,
        "false",
        "Defragment online when worthwhile, warn at 80% of the quota, and disarm NOSPACE once there is space. Never compacts.",
    ),
    Flag::new(
        Section::Own,
        "enable-dashboard",
        Kind::Bool,
        "false",
        "Serve a read-only web page of members, clients and prefixes at /dashboard on the client URLs.",
    ),
    Flag::new(
        Section::Own,
        "auto-rejoin",
        Kind::Bool,
        "false",
        "If the WAL is lost, corrupt or rolled back, replace this member under a new ID; as a learner, promote itself.",
    ),
    Flag::new(
        Section::Own,
        "auto-rejoin-user",
        Kind::Text,
        "",
        "User with the root role for --auto-rejoin, if auth is enabled.",
    ),
    Flag::new(
        Section::Own,
        "auto-rejoin-password-file",
        Kind::Text,
        "",
        "File with the password of --auto-rejoin-user.",
    ),
    Flag::new(
        Section::Own,
        "auto-rejoin-cert-file",
        Kind::Text,
        "",
        "Client certificate that --auto-rejoin presents at the other members' client URLs.",
    ),
    Flag::new(Section::Own, "auto-rejoin-key-file", Kind::Text, "", "Key of --auto-rejoin-cert-file."),
    Flag::new(
        Section::Own,
        "auto-rejoin-trusted-ca-file",
        Kind::Text,
        "",
        "CA that verifies the other members' client URLs; by default --trusted-ca-file, else the system's.",
    ),
    Flag::new(
        Section::Own,
        "fast-failover",
        Kind::Bool,
        "true",
        "Campaign at once when the leader's peer port refuses connections; false waits for the election timeout.",
    ),
    Flag::new(
        Section::Own,
        "slow-disk-transfer",
        Kind::Bool,
        "true",
        "Transfer leadership when this member's WAL fsync stays far slower than a quorum of its followers.",
    ),
    Flag::new(
        Section::Own,
        "scrub-interval",
        Kind::Duration,
        "1m0s",
        "Minimum time between the starts of two background checks of the database and WAL; 0 disables them.",
    ),
    Flag::new(
        Section::Own,
        "scrub-bytes-per-second",
        Kind::Uint,
        "4194304",
        "Read rate of the database scrub; the WAL scrub adds a quarter. 0 means unlimited.",
    ),
    Flag::new(
        Section::Own,
        "backup-url",
        Kind::Text,
        "",
        "Archive base snapshots and the Raft log continuously to file:///DIR, or to an s3://, gs:// or az:// URL.",
    ),
    Flag::new(
        Section::Own,
        "backup-max-lag",
        Kind::Duration,
        "5s",
        "How far the archive may be behind while its target is healthy.",
    ),
    Flag::new(
        Section::Own,
        "backup-base-interval",
        Kind::Duration,
        "12h0m0s",
        "Time between base snapshots; sooner after much log, and none while nothing changes.",
    ),
    Flag::new(
        Section::Own,
        "backup-retention",
        Kind::Duration,
        "168h0m0s",
        "How far back the archive stays restorable; older objects are deleted. 0 keeps everything.",
    ),
    Flag::new(
        Section::Own,
        "backup-recipients",
        Kind::Text,
        "",
        "Encrypt the archive to these age public keys, separated by commas. A restore needs one of the private keys.",
    ),
    Flag::new(
        Section::Own,
        "backup-compression",
        Kind::Text,
        "lz4",
        "Compression of base snapshots: lz4 or none.",
    ),
    Flag::new(
        Section::Own,
        "memory-budget-bytes",
        Kind::Int,
        "0",
        "Memory for requests, responses and watchers; 0 means half of the cgroup limit or RAM, a negative value no limit.",
    ),
    Flag::new(
        Section::Own,
        "max-leases",
        Kind::Int,
        "0",
        "Leases in the cluster at which this member rejects grants; 0 means one per KiB of the memory budget, a negative value no limit.",
    ),
    Flag::new(
        Section::Own,
        "client-rate-limits",
        Kind::Text,
        "",
        "Requests per second that each client may send to this member, such as 'user:*=500,cn:kube-apiserver=0'; 0 is no limit.",
    ),
    Flag::new(
        Section::Own,
        "network-threads",
        Kind::Uint,
        "0",
        "Threads that serve clients, at most 256; 0 means one per CPU, up to 8.",
    ),
    Flag::new(
        Section::Own,
        "batch-interval",
        Kind::Duration,
        "3ms",
        "How long concurrent requests may wait to share a Raft round, which saves CPU; 0 gives the lowest latency.",
    ),
];
