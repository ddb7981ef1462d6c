//! What the rules file allows, for the report.

use crate::shared::LocalMember;
use admission::prefix::{PrefixUsage, Resource};
use extapi::usage::report::{ClientLimits, PrefixQuota, PrefixSize};
use extapi::usage::{ROWS_MAX, text};

/// The prefixes that are closest to a limit.
pub(super) fn prefixes(member: &LocalMember) -> Vec<PrefixQuota> {
    let ledger = member.view().and_then(|view| view.state.store.ledger().cloned());
    let rows = ledger.filter(|ledger| ledger.is_counted()).map(|ledger| ledger.fullest(ROWS_MAX));
    rows.iter().flatten().map(quota).collect()
}

fn quota(row: &PrefixUsage) -> PrefixQuota {
    let [bytes, keys, history] = Resource::ALL.map(|it| row.used[it].unsigned_abs());
    let [bytes_max, keys_max, history_bytes_max] =
        Resource::ALL.map(|it| row.limits[it].map(i64::unsigned_abs));
    let size = PrefixSize { prefix: text::shorten(&row.prefix), keys, bytes, history_bytes: Some(history) };
    PrefixQuota { size, keys_max, bytes_max, history_bytes_max, used: row.fullness(), rejected: row.rejected }
}

/// The limits of the client with this name.
pub(super) fn of_client(member: &LocalMember, name: &[u8]) -> Option<ClientLimits> {
    let rule = member.overload.clients.rule_of(&String::from_utf8_lossy(name));
    let limits = ClientLimits {
        requests_per_second: rule.requests_max().map(i64::unsigned_abs),
        bytes_per_second: rule.bytes_max().map(i64::unsigned_abs),
        is_blocked: rule.is_blocked == Some(true),
    };
    (limits != ClientLimits::default()).then_some(limits)
}
