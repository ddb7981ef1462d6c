//! Responses to reads without a token, kept for [`LIFE`] or until a write through the proxy touches them.
//!
//! The proxy does not see a lease expire, so it keeps no response that an expiry could change.

use bytes::Bytes;
use mvcc::watch::{KeyRange, Ranges};
use proto::etcdserverpb as pb;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long a response is served from memory. The proxy sees neither the writes that bypass it, nor changes of the auth store.
pub(super) const LIFE: Duration = Duration::from_secs(1);
/// As many as etcd's proxy keeps.
const ENTRIES_MAX: usize = 2048;
/// What the kept answers may hold, in bytes.
const BYTES_MAX: usize = 256 << 20;

/// Answers by request. The least recently used goes first.
#[derive(Debug, Default)]
pub(crate) struct Cache {
    entries: BTreeMap<Bytes, Entry>,
    /// Requests by the time of their last use.
    by_use: BTreeMap<u64, Bytes>,
    /// The ranges of the entries that a write can change, with their numbers.
    ranges: Ranges,
    by_number: BTreeMap<u32, Bytes>,
    last_number: u32,
    clock: u64,
    bytes: usize,
    /// The proxy's memory budget, if it has one.
    budget_bytes: Option<u64>,
    /// How often something was invalidated.
    invalidations: u64,
    /// The revision of the newest write through the proxy.
    written: i64,
    /// Reads below this revision were refused, or will be.
    compacted: i64,
    /// Reads that were answered from here.
    pub hits: u64,
    /// Those that might have been.
    pub misses: u64,
}

#[derive(Debug)]
struct Entry {
    /// Its place in `ranges`; `None` for a read of history, which no write changes.
    range: Option<(KeyRange, u32)>,
    response: pb::RangeResponse,
    bytes: usize,
    last_use: u64,
    asked_at: Instant,
}

/// What a kept answer is found by.
#[derive(Clone, Debug)]
pub(crate) struct CacheTicket {
    key: Bytes,
    invalidations: u64,
    asked_at: Instant,
}

/// What is known about a read.
#[derive(Debug, PartialEq)]
pub(crate) enum Found {
    Answer(pb::RangeResponse),
    Compacted,
    Nothing,
}

impl Cache {
    /// A cache that takes at most an eighth of the budget, out of the quarter that clients do not get.
    pub(crate) fn within(budget_bytes: Option<u64>) -> Self {
        Self { budget_bytes, ..Self::default() }
    }

    fn bytes_max(&self) -> usize {
        self.budget_bytes
            .and_then(|bytes| usize::try_from(bytes / 8).ok())
            .unwrap_or(BYTES_MAX)
            .min(BYTES_MAX)
    }

    /// The place of a request that has arrived at `asked_at`.
    pub(crate) fn place(&self, request: &pb::RangeRequest, asked_at: Instant) -> CacheTicket {
        use prost::Message as _;
        // What was read by consensus answers those who take less.
        let key = pb::RangeRequest { serializable: true, ..request.clone() }.encode_to_vec();
        CacheTicket { key: key.into(), invalidations: self.invalidations, asked_at }
    }

    pub(crate) fn find(&mut self, place: &CacheTicket, revision: i64) -> Found {
        if revision > 0 && revision < self.compacted {
            self.remove(&place.key);
            self.hits += 1;
            return Found::Compacted;
        }
        self.clock += 1;
        let is_fresh = |entry: &&mut Entry| place.asked_at - entry.asked_at < LIFE;
        let Some(entry) = self.entries.get_mut(&place.key).filter(is_fresh) else {
            self.misses += 1;
            return Found::Nothing;
        };
        self.by_use.remove(&entry.last_use);
        entry.last_use = self.clock;
        self.by_use.insert(self.clock, place.key.clone());
        self.hits += 1;
        Found::Answer(entry.response.clone())
    }

    /// Replaces the response at `place`. The old one goes also if the new one cannot be kept.
    pub(crate) fn add(
        &mut self,
        place: CacheTicket,
        request: &pb::RangeRequest,
        response: &pb::RangeResponse,
    ) {
        self.remove(&place.key);
        let is_current = !reads_history(request);
        if is_current && (self.may_predate_a_write(&place, response) || may_expire(request, response)) {
            return;
        }
        let bytes = prost::Message::encoded_len(response) + 2 * place.key.len();
        if bytes > self.bytes_max() / 16 {
            return;
        }
        self.clock += 1;
        self.by_use.insert(self.clock, place.key.clone());
        let range = is_current.then(|| self.add_range(&place, request));
        let entry = Entry {
            range,
            response: response.clone(),
            bytes,
            last_use: self.clock,
            asked_at: place.asked_at,
        };
        self.entries.insert(place.key, entry);
        self.bytes += bytes;
        self.evict();
    }

    fn add_range(&mut self, place: &CacheTicket, request: &pb::RangeRequest) -> (KeyRange, u32) {
        while self.by_number.contains_key(&self.last_number) {
            self.last_number = self.last_number.wrapping_add(1);
        }
        let range = KeyRange::new(&request.key, &request.range_end);
        self.ranges.insert(&range, self.last_number);
        self.by_number.insert(self.last_number, place.key.clone());
        (range, self.last_number)
    }

    /// Drops the response at `place`.
    pub(crate) fn forget(&mut self, place: &CacheTicket) {
        self.remove(&place.key);
    }

    /// Whether a write ended while the read was in flight, or the member that responded has yet to apply one.
    fn may_predate_a_write(&self, place: &CacheTicket, response: &pb::RangeResponse) -> bool {
        place.invalidations != self.invalidations || revision_of(response.header) < self.written
    }

    /// Notes the response header of a write through the proxy.
    pub(crate) fn note_write(&mut self, header: Option<pb::ResponseHeader>) {
        self.written = self.written.max(revision_of(header));
    }

    /// Follows a change of the budget.
    pub(crate) fn resize(&mut self, budget_bytes: u64) {
        self.budget_bytes = Some(budget_bytes);
        self.evict();
    }

    fn evict(&mut self) {
        while self.entries.len() > ENTRIES_MAX || self.bytes > self.bytes_max() {
            let Some((_, oldest)) = self.by_use.pop_first() else { break };
            self.remove(&oldest);
        }
    }

    /// Forgets answers that may have changed with a write to these keys. History does not change.
    pub(crate) fn invalidate(&mut self, key: &Bytes, range_end: &Bytes) {
        self.invalidations += 1;
        let mut touched = Vec::new();
        self.ranges.find_overlapping(&KeyRange::new(key, range_end), &mut touched);
        for number in touched {
            self.remove(&self.by_number[&number].clone());
        }
    }

    pub(crate) fn compact(&mut self, revision: i64) {
        self.compacted = self.compacted.max(revision);
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    fn remove(&mut self, key: &Bytes) {
        if let Some(entry) = self.entries.remove(key) {
            self.by_use.remove(&entry.last_use);
            self.bytes -= entry.bytes;
            if let Some((range, number)) = entry.range {
                self.ranges.remove(&range, number);
                self.by_number.remove(&number);
            }
        }
    }
}

/// Members take a negative revision for the latest, like zero.
fn reads_history(request: &pb::RangeRequest) -> bool {
    request.revision > 0
}

fn revision_of(header: Option<pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Whether the end of a lease could change `response`.
fn may_expire(request: &pb::RangeRequest, response: &pb::RangeResponse) -> bool {
    let has_lease = response.kvs.iter().any(|kv| kv.lease != 0);
    // The count includes keys that a limit, a filter or `count_only` left out, and their leases are unknown.
    let counts_other_keys = usize::try_from(response.count) != Ok(response.kvs.len());
    // From etcd 3.7 on, a member may serve these from its index, which has no leases.
    let may_omit_leases = request.keys_only && !response.kvs.is_empty();
    has_lease || counts_other_keys || may_omit_leases
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::LazyLock;

    static NOW: LazyLock<Instant> = LazyLock::new(Instant::now);

    fn read(key: &'static str, range_end: &'static str, revision: i64) -> pb::RangeRequest {
        pb::RangeRequest { key: key.into(), range_end: range_end.into(), revision, ..Default::default() }
    }

    fn answer(revision: i64) -> pb::RangeResponse {
        let header = Some(pb::ResponseHeader { revision, ..Default::default() });
        pb::RangeResponse { header, ..Default::default() }
    }

    fn is_kept(cache: &mut Cache, request: &pb::RangeRequest, response: &pb::RangeResponse) -> bool {
        cache.add(cache.place(request, *NOW), request, response);
        cache.find(&cache.place(request, *NOW), request.revision) != Found::Nothing
    }

    #[test]
    fn a_response_that_an_expiry_could_change_is_not_kept_and_ends_the_one_before() {
        let found = |leases: &[i64], count| {
            let kv = |lease: &i64| proto::mvccpb::KeyValue { lease: *lease, ..Default::default() };
            pb::RangeResponse { kvs: leases.iter().map(kv).collect(), count, ..answer(1) }
        };
        let keys_only = pb::RangeRequest { keys_only: true, ..read("a", "z", 0) };
        for (request, response, expected) in [
            (read("a", "z", 0), found(&[0, 0], 2), true),
            (read("a", "z", 0), found(&[0, 7], 2), false),
            (read("a", "z", -1), found(&[7], 1), false),
            (read("a", "z", 0), found(&[0], 2), false),
            (read("a", "z", 0), found(&[], 1), false),
            (keys_only, found(&[0], 1), false),
            (read("a", "z", 1), found(&[7], 2), true),
        ] {
            let mut cache = Cache::default();
            assert!(is_kept(&mut cache, &request, &found(&[], 0)));
            assert_eq!(is_kept(&mut cache, &request, &response), expected, "{request:?} {response:?}");
        }
    }

    #[test]
    fn the_response_of_a_member_that_lags_behind_a_write_is_not_kept() {
        let mut cache = Cache::default();
        cache.note_write(answer(5).header);
        assert!(!is_kept(&mut cache, &read("a", "", 0), &answer(4)));
        assert!(is_kept(&mut cache, &read("a", "", 0), &answer(5)));
    }

    #[test]
    fn a_write_ends_the_answers_that_it_touches() {
        let reads =
            [read("a", "", 0), read("a", "c", -1), read("b", "\0", 0), read("c", "", 0), read("b", "", 7)];
        for (key, range_end, left) in [
            ("a", "", [false, false, true, true, true]),
            ("b", "", [true, false, false, true, true]),
            ("c", "\0", [true, true, false, false, true]),
            ("b", "c", [true, false, false, true, true]),
            ("0", "", [true; 5]),
        ] {
            let mut cache = Cache::default();
            for request in &reads {
                cache.add(cache.place(request, *NOW), request, &answer(1));
            }
            cache.invalidate(&key.into(), &range_end.into());
            let found = reads.each_ref().map(|request| {
                let place = cache.place(request, *NOW);
                cache.find(&place, request.revision) != Found::Nothing
            });
            assert_eq!(found, left, "{key} {range_end:?}");
        }
    }

    #[test]
    fn a_response_is_dropped_when_written_meanwhile_and_expires() {
        let (mut cache, request, now) = (Cache::default(), read("a", "", 0), Instant::now());
        let early = cache.place(&request, now);
        cache.invalidate(&"x".into(), &Bytes::new());
        cache.add(early.clone(), &request, &answer(1));
        assert_eq!(cache.find(&early, 0), Found::Nothing);
        cache.add(cache.place(&request, now), &request, &answer(2));
        assert_eq!(cache.find(&cache.place(&request, now + LIFE / 2), 0), Found::Answer(answer(2)));
        assert_eq!(cache.find(&cache.place(&request, now + LIFE), 0), Found::Nothing);
    }

    #[test]
    fn the_least_recently_used_goes_first() {
        let mut cache = Cache::default();
        let request = |limit| pb::RangeRequest { limit, ..read("a", "", 0) };
        for limit in 0..=ENTRIES_MAX as i64 {
            cache.add(cache.place(&request(limit), *NOW), &request(limit), &answer(limit));
            let first = cache.place(&request(0), *NOW);
            assert_eq!(cache.find(&first, 0), Found::Answer(answer(0)));
        }
        assert_eq!((cache.len(), cache.by_number.len()), (ENTRIES_MAX, ENTRIES_MAX));
        let place = cache.place(&request(1), *NOW);
        assert_eq!(cache.find(&place, 0), Found::Nothing);
        cache.compact(9);
        assert_eq!(cache.find(&place, 8), Found::Compacted);
    }
}
