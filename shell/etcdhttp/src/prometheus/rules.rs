//! The prefixes and clients of the rules file. Without rules, the page names no key and no client.

use super::Sources;
use admission::prefix::Resource;
use extapi::usage::text::{escape, shorten};
use observe::metrics::Page;
use std::collections::BTreeSet;

/// The most prefixes, and the most clients, in one scrape.
const ROWS_MAX: usize = 100;

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    if let Some(is_usable) = sources.member.self_check.lock().is_rules_file_usable {
        page.gauge(
            "oxetcd_rules_file_usable",
            "Whether the rules file is valid. If not, the earlier rules apply.",
        )
        .value(is_usable);
    }
    prefixes(page, sources);
    clients(page, sources);
}

fn prefixes(page: &mut Page, sources: &Sources<'_>) {
    let ledger = sources.view.as_ref().and_then(|view| view.state.store.ledger());
    let Some(ledger) = ledger.filter(|ledger| ledger.is_counted()) else { return };
    let mut names = BTreeSet::new();
    for row in ledger.fullest(ROWS_MAX) {
        let prefix = &shorten(&row.prefix);
        // Equal series would make the page invalid.
        if !names.insert(prefix.clone()) {
            continue;
        }
        for resource in Resource::ALL {
            let labels = [("prefix", prefix.as_str()), ("resource", resource.name())];
            page.gauge(
                "oxetcd_prefix_usage",
                "What a prefix of the rules file stores: bytes, keys, or bytes of history.",
            )
            .labelled(&labels, row.used[resource]);
            if let Some(limit) = row.limits[resource] {
                page.gauge("oxetcd_prefix_quota", "The limit on oxetcd_prefix_usage.")
                    .labelled(&labels, limit);
            }
        }
        page.counter("oxetcd_prefix_rejected_total", "Writes that were rejected for the quota of a prefix.")
            .labelled(&[("prefix", prefix)], row.rejected);
    }
}

fn clients(page: &mut Page, sources: &Sources<'_>) {
    for row in sources.member.overload.clients.usage(ROWS_MAX, sources.member.now()) {
        let client = &escape(row.name.as_bytes());
        let limits =
            [("requests", row.requests, row.rule.requests_max()), ("bytes", row.bytes, row.rule.bytes_max())];
        for (resource, used, limit) in limits {
            let labels = [("client", client.as_str()), ("resource", resource)];
            page.counter(
                "oxetcd_client_usage_total",
                "The requests and bytes of a client of the rules file.",
            )
            .labelled(&labels, used);
            if let Some(limit) = if row.rule.is_blocked == Some(true) { Some(0) } else { limit } {
                page.gauge("oxetcd_client_limit", "The limit on oxetcd_client_usage_total, per second.")
                    .labelled(&labels, limit);
            }
        }
        page.counter("oxetcd_client_rejected_total", "Requests that the rule of a client has rejected.")
            .labelled(&[("client", client)], row.rejected);
    }
}
