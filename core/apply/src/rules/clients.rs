//! The requests that older releases of Go etcd serve, and that oxetcd rejects as 3.7 does (`docs/internals/go-releases.md`).
//!
//! oxetcd makes these checks before the proposal, so they hold at every cluster version.

use super::{Rule, v3};
use types::Version;

/// What clients notice when they leave Go etcd `release`. Each clause has oxetcd as its subject, and comes with the first
/// patch release of that minor version that does the same, if there is one.
pub fn client_differences(
    release: Version,
    has_auth: bool,
) -> impl Iterator<Item = (Option<Version>, &'static str)> {
    let differences = WITH_AUTH.into_iter().filter(move |_| has_auth).chain(ALWAYS);
    differences.filter(move |(rule, _)| !rule.holds_in(release)).map(move |(rule, text)| {
        let backport = rule.backports.iter().find(|first| first.level() == release.level());
        (backport.copied(), text)
    })
}

/// The fix of CVE-2026-33413.
const GUARDS_ALL_RPCS: Rule = Rule { minor: 7, backports: &[v3(4, 42), v3(5, 28), v3(6, 9)] };

const WITH_AUTH: [(Rule, &str); 12] = [
    (
        GUARDS_ALL_RPCS,
        "requires a valid login for `member list`, `alarm list` and all lease requests. Patroni before 4.1.1 then takes \
         PostgreSQL down, and `endpoint ... --cluster` fails in etcdctl before 3.4.43, 3.5.29 and 3.6.10; upgrade them first",
    ),
    (
        GUARDS_ALL_RPCS,
        "requires the root role for compaction and `alarm disarm`. A kube-apiserver without that role stops compacting, \
         and the database grows to its quota; grant the role, or set --auto-compaction-retention",
    ),
    (
        GUARDS_ALL_RPCS,
        "denies a keep-alive unless the user may write every key of the lease, and `lease list` unless the user may read \
         every leased key",
    ),
    (
        Rule { minor: 6, backports: &[v3(4, 42), v3(5, 28)] },
        "requires a valid login for `endpoint status`, and the root role for `move-leader` and `downgrade`; check probes \
         and monitoring scripts",
    ),
    (
        Rule { minor: 6, backports: &[v3(4, 26), v3(5, 9)] },
        "denies `lease timetolive --keys` unless the user may read those keys",
    ),
    (
        Rule { minor: 8, backports: &[v3(5, 33), v3(6, 14), v3(7, 1)] },
        "denies `watch --from-key` unless the user may read the whole range",
    ),
    (Rule::CHECKS_NESTED_TXNS, "checks permissions in nested transactions"),
    (
        Rule::CHECKS_PUT_OPTIONS_IN_TXNS,
        "checks permissions for prev_kv and the lease of a put in a transaction",
    ),
    (Rule::CHECKS_PERMISSIONS_UNDER_ALARM, "checks permissions during an alarm too"),
    (Rule::REJECTS_EMPTY_PERMISSIONS, "rejects a permission for an empty key range"),
    (Rule { minor: 6, backports: &[v3(4, 28), v3(5, 10)] }, "rejects a new password of more than 72 bytes"),
    (
        Rule { minor: 6, backports: &[] },
        "begins the auth errors of `defrag`, `endpoint hashkv` and `snapshot save` with `etcdserver:`, not `auth:`",
    ),
];

const ALWAYS: [(Rule, &str); 5] = [
    (Rule { minor: 6, backports: &[] }, "serves no gRPC on the peer port; give all clients the client URLs"),
    (
        Rule { minor: 7, backports: &[v3(4, 38), v3(5, 24), v3(6, 6)] },
        "cancels a watch that starts at a negative revision",
    ),
    (Rule { minor: 6, backports: &[] }, "rejects a range with an unknown sort order"),
    (Rule::COUNTS_NESTED_PUTS, "rejects the puts of nested transactions during a NOSPACE alarm"),
    (Rule { minor: 5, backports: &[] }, "has no /config/local/log"),
];
