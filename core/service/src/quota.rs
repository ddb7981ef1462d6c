//! Quotas by prefix on the request path: claiming room for a write, telling its client, and counting the history (contract C35).

mod growth;

use crate::admit::Write;
use crate::{Caller, Error, Event, Host};
use admission::Rejection;
use admission::prefix::{Claim, Excess, Resource, Shortage};
use mvcc::{HistoryCount, View};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{PutRequest, TxnRequest};
use std::time::Duration;
use stdx::text::size_text;
use types::{Code, ServerError};

/// The most that a record has beyond its key and value: two lengths, three revision numbers and a lease, each with its tag.
const RECORD_OVERHEAD_BYTES_MAX: usize = 56;
/// Keys and changes that one step of the history count looks at.
const HISTORY_STEP: usize = 5000;
const HISTORY_POLL: Duration = Duration::from_secs(1);

/// Room for `write` if every prefix clearly has it; see [`admission::prefix::Ledger::claim_roughly`].
#[inline]
pub(crate) fn claim_roughly(store: &View, write: Write<'_>) -> Option<Claim> {
    match (store.ledger(), write) {
        (Some(ledger), Write::Put(put)) => ledger.claim_roughly([key_and_size(put)].into_iter()),
        (Some(ledger), Write::Txn(txn)) => {
            let mut puts = Vec::new();
            collect_puts(txn, &mut puts);
            ledger.claim_roughly(puts.into_iter())
        }
        _ => Some(Claim::default()),
    }
}

fn key_and_size(put: &PutRequest) -> (&[u8], i64) {
    (&put.key, (put.key.len() + put.value.len() + RECORD_OVERHEAD_BYTES_MAX) as i64)
}

/// The recursion is bounded, because validation has limited the transaction's depth.
fn collect_puts<'a>(txn: &'a TxnRequest, puts: &mut Vec<(&'a [u8], i64)>) {
    for request in txn.success.iter().chain(&txn.failure).flat_map(|operation| &operation.request) {
        match request {
            Request::RequestPut(put) => puts.push(key_and_size(put)),
            Request::RequestTxn(txn) => collect_puts(txn, puts),
            Request::RequestRange(_) | Request::RequestDeleteRange(_) => {}
        }
    }
}

/// Room for what `write` adds to the keys of `store`.
pub(crate) fn claim(host: &impl Host, store: &View, write: Write<'_>) -> Result<Claim, Shortage> {
    let Some(ledger) = store.ledger() else { return Ok(Claim::default()) };
    let growths = growth::of(store, &ledger.rules(), write);
    let room = ledger
        .claim(growths.iter().map(|(prefix, growth)| (&prefix[..], *growth)), store.compact_revision())?;
    // Another write may have freed the same keys, and given up its claim, since `store` was published.
    let newer =
        host.published().map(|view| view.state.store.clone()).filter(|it| it.revision() != store.revision());
    if newer.is_some_and(|newer| growth::of(&newer, &ledger.rules(), write) != growths) {
        return Err(Shortage::Undecided(Claim::default()));
    }
    Ok(room)
}

/// Counts and logs a rejection; returns the client's error.
pub(crate) fn reject(caller: &Caller<impl Host>, store: &View, excess: &Excess) -> Error {
    let Excess { prefix, resource, used, added, limit } = excess;
    let size = |bytes: &i64| size_text(bytes.unsigned_abs());
    let cause = match resource {
        Resource::Bytes => format!(
            "stores {} of its {}, and this write adds {}; delete keys there",
            size(used),
            size(limit),
            size(added)
        ),
        Resource::Keys => {
            format!("has {used} of its {limit} keys, and this write adds {added}; delete keys there")
        }
        Resource::History => format!(
            "has {} of history, and may have {}; wait for the next compaction, ask the operator for one",
            size(used),
            size(limit)
        ),
    };
    let kind =
        if *resource == Resource::History { ServerError::PrefixHistory } else { ServerError::PrefixQuota };
    let (start, name) = (kind.text(), extapi::usage::text::shorten(prefix));
    let text = format!("{start}: \"{name}\" {cause}, or have `{}` raised in the rules file", resource.name());
    let error = Error::new(Code::ResourceExhausted, text);
    if let Some(ledger) = store.ledger() {
        ledger.count_rejection(prefix);
    }
    caller.overload().clients.count(Rejection::Quota);
    caller.record(Event::OverQuota(caller.account.client().name(), &error));
    error
}

/// Runs for as long as the member: counts the history that the store had at each boot and each change of the patterns.
pub async fn count_histories(host: &impl Host) {
    loop {
        host.sleep(HISTORY_POLL).await;
        count_history(host).await;
    }
}

async fn count_history(host: &impl Host) {
    let Some(mut count) = host.published().and_then(|view| HistoryCount::begin(&view.state.store)) else {
        return;
    };
    // Without a view the member is being repaired, and will boot with a new ledger.
    while let Some(store) = host.published().map(|view| view.state.store.clone()) {
        let step = move || count.step(&store, HISTORY_STEP).then_some(count);
        let Some(rest) = host.offload(step).await else { return };
        count = rest;
    }
}
