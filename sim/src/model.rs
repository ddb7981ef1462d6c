//! The golden model: the key space by the book, written to be seen through and for nothing else.
//!
//! It keeps every record for ever; a compaction only moves a number. What a compacted store shows is worked out from
//! that number when it is asked for, so how far a real compaction has come can make no difference here.

mod txn;

use crate::request::{Request, Response};
use apply::Refusal;
use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
};
use proto::mvccpb::event::EventType;
use proto::mvccpb::{Event, KeyValue};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use types::Revision;

/// What a request comes to: the revision of the answer's header with the answer, or a refusal.
pub type Outcome = Result<(i64, Response), Refusal>;

/// One change of one key.
#[derive(Clone, Debug)]
struct Record {
    revision: Revision,
    is_tombstone: bool,
    pair: KeyValue,
}

impl Record {
    /// Key and value in the `key` bucket.
    fn encode(&self) -> (Bytes, Bytes) {
        let key = if self.is_tombstone {
            Bytes::copy_from_slice(&self.revision.to_tombstone_key())
        } else {
            Bytes::copy_from_slice(&self.revision.to_key())
        };
        (key, self.pair.encode_to_vec().into())
    }
}

/// The key space and its history.
#[derive(Clone, Debug)]
pub struct Model {
    revision: i64,
    compact_revision: i64,
    has_no_space_alarm: bool,
    leases: BTreeSet<i64>,
    /// In order of revision.
    records: Vec<Record>,
    /// For each key its places in `records`.
    keys: BTreeMap<Bytes, Vec<usize>>,
}

impl Default for Model {
    fn default() -> Self {
        Self {
            revision: 1,
            compact_revision: -1,
            has_no_space_alarm: false,
            leases: BTreeSet::new(),
            records: Vec::new(),
            keys: BTreeMap::new(),
        }
    }
}

impl Model {
    /// The revision of the last change.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The revision compacted at, -1 if never.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Whether puts are refused for want of space.
    pub fn has_no_space_alarm(&self) -> bool {
        self.has_no_space_alarm
    }

    /// Sets or takes back the alarm for want of space, which a member raises by itself.
    pub fn set_no_space_alarm(&mut self, is_active: bool) {
        self.has_no_space_alarm = is_active;
    }

    /// Goes on at `revision`, which changes of keys that it does not know have reached.
    pub fn skip_to(&mut self, revision: i64) {
        self.revision = self.revision.max(revision);
    }

    /// Adds a lease.
    pub fn grant(&mut self, lease: i64) {
        self.leases.insert(lease);
    }

    /// Removes a lease, and its keys in one revision.
    pub fn revoke(&mut self, lease: i64) {
        let mut sub = 0;
        for key in self.lease_keys(lease).unwrap_or_default() {
            self.delete(&DeleteRangeRequest { key, ..DeleteRangeRequest::default() }, &mut sub);
        }
        self.revision += i64::from(sub > 0);
        self.leases.remove(&lease);
    }

    /// The keys of a lease in order, if it exists.
    pub fn lease_keys(&self, lease: i64) -> Option<Vec<Bytes>> {
        let attached = self.alive_at(self.revision).filter(|record| record.pair.lease == lease);
        self.leases.contains(&lease).then(|| attached.map(|record| record.pair.key.clone()).collect())
    }

    /// The first living key from `key` on.
    pub fn first_key_from(&self, key: &[u8]) -> Option<Bytes> {
        let mut places = self.keys.range::<[u8], _>((Bound::Included(key), Bound::Unbounded));
        places.find_map(|(key, places)| self.newest(places, self.revision).map(|_| key.clone()))
    }

    /// Whether less than `count` keys live.
    pub fn has_fewer_keys_than(&self, count: u64) -> bool {
        (self.alive_at(self.revision).count() as u64) < count
    }

    /// The pair of a living key.
    pub fn newest_pair(&self, key: &[u8]) -> Option<KeyValue> {
        self.find(key, self.revision).map(|record| record.pair.clone())
    }

    /// Applies a request and says what it comes to.
    pub fn apply(&mut self, request: &Request) -> Outcome {
        if self.has_no_space_alarm && request.needs_space() {
            return Err(Refusal::NoSpace);
        }
        let mut sub = 0;
        let response = match request {
            Request::Put(put) => {
                self.check_put(put)?;
                Response::Put(self.put(put, &mut sub))
            }
            Request::Delete(delete) => Response::Delete(self.delete(delete, &mut sub)),
            Request::Txn(txn) => Response::Txn(self.txn(txn, &mut sub)?),
            Request::Compact(compaction) => {
                if compaction.revision <= self.compact_revision {
                    return Err(Refusal::Compacted);
                }
                if compaction.revision > self.revision {
                    return Err(Refusal::FutureRevision);
                }
                self.compact_revision = compaction.revision;
                Response::Compact
            }
            Request::Disarm(_) => {
                Response::Disarm { was_active: std::mem::take(&mut self.has_no_space_alarm) }
            }
        };
        self.revision += i64::from(sub > 0);
        Ok((self.revision, response))
    }

    /// What a range without header shows at `revision`, however old that is.
    pub fn range_at(&self, request: &RangeRequest, revision: i64) -> RangeResponse {
        let mut alive = self.pairs_in(&request.key, &request.range_end, revision);
        let count = alive.len();
        if request.count_only {
            return RangeResponse { count: count as i64, ..RangeResponse::default() };
        }
        let limit = if request.limit > 0 { request.limit as usize } else { count };
        filter_and_sort(&mut alive, request, limit);
        let (more, by_value) = (alive.len() > limit, request.sort_target() == SortTarget::Value);
        let kvs = alive.into_iter().take(limit).map(|pair| {
            // Unless it sorts by value, etcd serves these from its index, which knows no leases.
            let lease = if by_value { pair.lease } else { 0 };
            if request.keys_only { KeyValue { value: Bytes::new(), lease, ..pair } } else { pair }
        });
        RangeResponse { kvs: kvs.collect(), more, count: count as i64, header: None }
    }

    /// HashKV at `revision` of a store compacted at `compact_revision`.
    ///
    /// Of the records at or below the compacted revision, those of keys that live at `revision` count; if no key does,
    /// those that the compaction leaves. A tombstone at exactly the compacted revision never does.
    pub fn hash_kv(&self, revision: i64, compact_revision: i64) -> u32 {
        let mut below: BTreeSet<Revision> = self.alive_at(revision).map(|record| record.revision).collect();
        if below.is_empty() {
            below = self.kept_by_compaction(compact_revision);
        }
        let mut crc = crc32c::crc32c(b"key");
        for record in self.records.iter().filter(|record| record.revision.main <= revision) {
            let main = record.revision.main;
            let is_compacted = main <= compact_revision && !below.contains(&record.revision);
            if is_compacted || (record.is_tombstone && main == compact_revision) {
                continue;
            }
            let (key, value) = record.encode();
            crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, &key), &value);
        }
        crc
    }

    /// The records above the compacted revision, as key and value of the `key` bucket.
    pub fn history(&self) -> Vec<(Bytes, Bytes)> {
        let newer = self.records.iter().filter(|record| record.revision.main > self.compact_revision);
        newer.map(Record::encode).collect()
    }

    /// The changes of the revisions `from` to `until` as a watcher of everything is told of them, with previous pairs.
    pub fn events(&self, from: i64, until: i64) -> impl Iterator<Item = Event> {
        let first = self.records.partition_point(|record| record.revision.main < from);
        let records = self.records[first..].iter().take_while(move |record| record.revision.main <= until);
        records.map(|record| {
            let Record { revision, is_tombstone, pair } = record;
            let before = self.find(&pair.key, revision.main - 1).map(|record| record.pair.clone());
            if *is_tombstone {
                let kv = KeyValue { mod_revision: revision.main, ..pair.clone() };
                return Event { r#type: EventType::Delete as i32, kv: Some(kv), prev_kv: before };
            }
            let prev_kv = before.filter(|_| pair.create_revision < revision.main);
            Event { r#type: EventType::Put as i32, kv: Some(pair.clone()), prev_kv }
        })
    }

    /// As in Go etcd, a compaction removes a put of its own revision that the same transaction has deleted or overwritten.
    pub(crate) fn keeps(&self, event: &Event, compaction: i64) -> bool {
        let put = event.kv.as_ref().filter(|kv| kv.version > 0 && kv.mod_revision == compaction);
        put.is_none_or(|kv| self.find(&kv.key, kv.mod_revision).is_some_and(|record| record.pair == *kv))
    }

    /// Everything that is left in the `key` bucket when the last compaction has done its work.
    pub fn left_in_file(&self) -> Vec<(Bytes, Bytes)> {
        let kept = self.kept_by_compaction(self.compact_revision);
        let is_left = |record: &&Record| {
            record.revision.main > self.compact_revision || kept.contains(&record.revision)
        };
        self.records.iter().filter(is_left).map(Record::encode).collect()
    }

    /// The records at or below `at` that a compaction there leaves: the state of each key that is alive, and the
    /// tombstones of exactly that revision.
    fn kept_by_compaction(&self, at: i64) -> BTreeSet<Revision> {
        let alive = self.alive_at(at);
        let tombstones =
            self.records.iter().filter(|record| record.is_tombstone && record.revision.main == at);
        alive.chain(tombstones).map(|record| record.revision).collect()
    }

    /// The newest record of each key that is alive at `revision`, in order of keys.
    fn alive_at(&self, revision: i64) -> impl Iterator<Item = &Record> {
        self.keys.values().filter_map(move |places| self.newest(places, revision))
    }

    /// The KVs in the range of a request at `revision`.
    fn pairs_in(&self, start: &[u8], end: &[u8], revision: i64) -> Vec<KeyValue> {
        let alive = self.alive_at(revision).map(|record| &record.pair);
        alive.filter(|pair| is_inside(start, end, &pair.key)).cloned().collect()
    }

    fn find(&self, key: &[u8], revision: i64) -> Option<&Record> {
        self.newest(self.keys.get(key)?, revision)
    }

    fn newest(&self, places: &[usize], revision: i64) -> Option<&Record> {
        let older = places.partition_point(|place| self.records[*place].revision.main <= revision);
        let newest = &self.records[*places[..older].last()?];
        (!newest.is_tombstone).then_some(newest)
    }

    fn check_put(&self, put: &PutRequest) -> Result<(), Refusal> {
        if put.lease != 0 && !self.leases.contains(&put.lease) {
            return Err(Refusal::LeaseNotFound);
        }
        let keeps = put.ignore_value || put.ignore_lease;
        if keeps && self.find(&put.key, self.revision).is_none() { Err(Refusal::KeyNotFound) } else { Ok(()) }
    }

    /// Puts at the next revision, as change number `sub` of it.
    fn put(&mut self, put: &PutRequest, sub: &mut i64) -> PutResponse {
        let revision = Revision::new(self.revision + 1, *sub);
        *sub += 1;
        let previous = self.find(&put.key, revision.main).map(|record| record.pair.clone());
        let (created, version) =
            previous.as_ref().map_or((revision.main, 1), |pair| (pair.create_revision, pair.version + 1));
        let value = match &previous {
            Some(pair) if put.ignore_value => pair.value.clone(),
            _ => put.value.clone(),
        };
        let pair = KeyValue {
            key: put.key.clone(),
            create_revision: created,
            mod_revision: revision.main,
            version,
            value,
            lease: previous.as_ref().filter(|_| put.ignore_lease).map_or(put.lease, |pair| pair.lease),
        };
        self.push(Record { revision, is_tombstone: false, pair });
        PutResponse { header: None, prev_kv: previous.filter(|_| put.prev_kv) }
    }

    /// Deletes at the next revision, as changes from number `sub` on.
    fn delete(&mut self, delete: &DeleteRangeRequest, sub: &mut i64) -> DeleteRangeResponse {
        let seen = self.revision + i64::from(*sub > 0);
        let gone = self.pairs_in(&delete.key, &delete.range_end, seen);
        for pair in &gone {
            let revision = Revision::new(self.revision + 1, *sub);
            *sub += 1;
            let pair = KeyValue { key: pair.key.clone(), ..KeyValue::default() };
            self.push(Record { revision, is_tombstone: true, pair });
        }
        let deleted = gone.len() as i64;
        DeleteRangeResponse {
            header: None,
            deleted,
            prev_kvs: if delete.prev_kv { gone } else { Vec::new() },
        }
    }

    fn push(&mut self, record: Record) {
        self.keys.entry(record.pair.key.clone()).or_default().push(self.records.len());
        self.records.push(record);
    }
}

/// Applies the revision filters and the order of `request` to KVs in key order. Equal ones stay in that order.
fn filter_and_sort(pairs: &mut Vec<KeyValue>, request: &RangeRequest, limit: usize) {
    let bounds = |min, max| min..=if max == 0 { i64::MAX } else { max };
    let filters = [
        bounds(request.min_mod_revision, request.max_mod_revision),
        bounds(request.min_create_revision, request.max_create_revision),
    ];
    pairs
        .retain(|pair| filters[0].contains(&pair.mod_revision) && filters[1].contains(&pair.create_revision));
    // Without an order or a filter, etcd reads one KV more than the limit, and sorts only those.
    if request.sort_order() == SortOrder::None && filters.iter().all(|filter| *filter == bounds(0, 0)) {
        pairs.truncate(limit + 1);
    }
    pairs.sort_by(|a, b| {
        let ascending = match request.sort_target() {
            SortTarget::Key => a.key.cmp(&b.key),
            SortTarget::Version => a.version.cmp(&b.version),
            SortTarget::Create => a.create_revision.cmp(&b.create_revision),
            SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
            SortTarget::Value => a.value.cmp(&b.value),
        };
        if request.sort_order() == SortOrder::Descend { ascending.reverse() } else { ascending }
    });
}

/// Whether `key` is in the range of a request: an empty end means one key, a zero byte all from `start` on.
pub(crate) fn is_inside(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    match end {
        [] => key == start,
        [0] => key >= start,
        _ => key >= start && key < end,
    }
}

#[cfg(test)]
mod tests;
