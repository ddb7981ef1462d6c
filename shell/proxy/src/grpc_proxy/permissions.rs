//! Whether a client may still read what the proxy has in memory.
//!
//! Users, roles and tokens change at members without the proxy's knowledge, so it keeps asking one.

use bytes::Bytes;
use client::Client;
use proto::etcdserverpb as pb;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The reads that a member has recently allowed.
#[derive(Default)]
pub(super) struct Permissions(RefCell<Option<Period>>);

/// Invariant: the check of each read in `allowed` was sent at `start` or later.
struct Period {
    start: Instant,
    allowed: BTreeSet<Read>,
    bytes: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Read {
    token: String,
    key: Vec<u8>,
    range_end: Vec<u8>,
}

/// A read that a member is about to allow or reject.
pub(super) struct Check {
    read: Read,
    sent_at: Instant,
}

/// The cheapest request that needs read permission on a range.
pub(super) fn probe(key: Bytes, range_end: Bytes) -> pb::RangeRequest {
    pb::RangeRequest { key, range_end, serializable: true, count_only: true, limit: 1, ..Default::default() }
}

/// Whether a member has rejected a check. The response in memory must then be dropped, or an outage would expose it.
pub(super) fn is_rejection(error: &client::Error) -> bool {
    matches!(error, client::Error::Status { code, .. } if *code != client::Code::Unavailable)
}

impl Permissions {
    /// Succeeds if `caller`, which has `token`, may be served from memory. `request` has the keys as members know them.
    pub(super) async fn check(
        &self,
        caller: &Client,
        token: &str,
        request: &pb::RangeRequest,
    ) -> client::Result<()> {
        let Some(check) = self.missing_check(token, request) else { return Ok(()) };
        let response = caller.range(probe(request.key.clone(), request.range_end.clone()));
        if token.is_empty() {
            // As with Go's proxy, these reads continue during an outage. A token might expire meanwhile.
            timeout(OUTAGE_AFTER, response).await.ok().transpose()?;
        } else {
            response.await?;
        }
        self.passed(check);
        Ok(())
    }

    /// `None` if a member has recently allowed this read. Any read of the same range can serve as the check.
    pub(super) fn missing_check(&self, token: &str, request: &pb::RangeRequest) -> Option<Check> {
        let read = Read {
            token: token.to_owned(),
            key: request.key.to_vec(),
            range_end: request.range_end.to_vec(),
        };
        let now = Instant::now();
        (!self.allows(&read, now)).then_some(Check { read, sent_at: now })
    }

    /// Notes that a member has served the read of `check`.
    pub(super) fn passed(&self, check: Check) {
        self.record(check.read, check.sent_at);
    }

    fn allows(&self, read: &Read, now: Instant) -> bool {
        let mut period = self.0.borrow_mut();
        period.take_if(|period| now - period.start >= PERIOD);
        period.get_or_insert(Period { start: now, allowed: BTreeSet::new(), bytes: 0 }).allowed.contains(read)
    }

    fn record(&self, read: Read, sent_at: Instant) {
        let bytes = size_of::<Read>() + read.token.len() + read.key.len() + read.range_end.len();
        if let Some(period) = &mut *self.0.borrow_mut()
            && period.start <= sent_at
            && period.bytes + bytes <= BYTES_MAX
            && period.allowed.insert(read)
        {
            period.bytes += bytes;
        }
    }
}

/// The longest time for which a client is served after it has lost its permission.
const PERIOD: Duration = Duration::from_secs(5);
/// How long a client without a token waits for a check.
const OUTAGE_AFTER: Duration = Duration::from_secs(1);
/// Enough for a full cache with a JWT for each entry. Further reads are checked every time.
const BYTES_MAX: usize = 2 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_covers_one_token_and_range_until_its_period_ends() {
        let read =
            |token: &str, end: &str| Read { token: token.into(), key: "a".into(), range_end: end.into() };
        let (permissions, start) = (Permissions::default(), Instant::now());
        let reads = [read("t", ""), read("u", ""), read("t", "z")];
        let allowed = |now| reads.each_ref().map(|read| permissions.allows(read, now));
        assert_eq!(allowed(start), [false; 3]);
        permissions.record(read("t", ""), start);
        assert_eq!(allowed(start + PERIOD / 2), [true, false, false]);
        assert_eq!(allowed(start + PERIOD), [false; 3]);
        permissions.record(read("t", ""), start);
        assert_eq!(allowed(start + PERIOD), [false; 3], "a late response does not count");
    }
}
