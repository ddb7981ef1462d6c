//! Rebuilds the in-memory state from the backend file, in one pass over its leaves (contract C22).

use super::attachments::Attachments;
use apply::auth::Auth;
use apply::{Alarm, Leases};
use backend::Bucket;
use bytes::Bytes;
use membership::Cluster;
use mvcc::{Index, Record, RecordHead, Records, Restorer};
use std::collections::{BTreeMap, BTreeSet};
use types::{LogIndex, Revision, Term, Version};

/// Everything that the pass collects.
#[derive(Default)]
pub(crate) struct Scan {
    index: Restorer,
    pub last_revision: i64,
    pub leases: Leases,
    attachments: Attachments,
    pub alarms: BTreeSet<Alarm>,
    pub members: BTreeMap<Bytes, Bytes>,
    pub removed: BTreeSet<Bytes>,
    pub cluster: BTreeMap<Bytes, Bytes>,
    pub meta: BTreeMap<Bytes, Bytes>,
    pub auth: BTreeMap<Bytes, Bytes>,
    users: Vec<Bytes>,
    roles: Vec<Bytes>,
    /// A description of the first malformed record.
    pub bad: Option<String>,
}

/// Consecutive records of the `key` bucket.
#[derive(Default)]
pub(crate) struct Part {
    records: Records,
    attachments: Attachments,
    /// The key of the first malformed record.
    bad: Option<Vec<u8>>,
}

/// A record of the `key` bucket, and the lease that it attaches its key to.
type Parsed<'a> = (Record<'a>, Option<i64>);

fn parse<'a>(key: &[u8], value: &'a [u8]) -> Option<Parsed<'a>> {
    from_head(key, (RecordHead::parse(value)?, value.len()))
}

fn from_head<'a>(key: &[u8], (head, len): (RecordHead<'a>, usize)) -> Option<Parsed<'a>> {
    let (revision, is_tombstone) = Revision::from_key(key)?;
    let RecordHead { key, create_revision, version, lease } = head;
    let len = u32::try_from(len).unwrap_or(0);
    let record = Record { revision, is_tombstone, key, create_revision, version, len };
    Some((record, (!is_tombstone && lease != 0).then_some(lease)))
}

impl Part {
    fn push(&mut self, key: &[u8], parsed: Option<Parsed<'_>>) {
        match parsed {
            Some((record, lease)) if self.records.push(&record).is_ok() => {
                self.attachments.push(&record, lease);
            }
            _ => {
                self.bad.get_or_insert_with(|| key.to_vec());
            }
        }
    }
}

impl bolt::Loader for Scan {
    type Part = Part;

    fn is_parted(&self, bucket: &[u8]) -> bool {
        Bucket::from_name(bucket) == Some(Bucket::Key)
    }

    fn extract(part: &mut Part, key: &[u8], value: &[u8]) {
        part.push(key, parse(key, value));
    }

    fn extract_summary(part: &mut Part, key: &[u8], summary: &[u8]) -> bool {
        part.push(
            key,
            crate::member::durability::index_file::parse_summary(summary)
                .and_then(|head| from_head(key, head)),
        );
        part.bad.is_none()
    }

    fn append(&mut self, part: Part) {
        self.last_revision = self.last_revision.max(part.records.newest().map_or(0, |newest| newest.main));
        if let Err(error) = self.index.append(part.records) {
            self.bad.get_or_insert_with(|| error.to_string());
        }
        if let Some(key) = part.bad {
            self.bad(Bucket::Key, &key);
        }
        self.attachments.append(part.attachments);
    }

    fn visit(&mut self, bucket: &[u8], key: &[u8], value: &[u8]) {
        Self::visit(self, bucket, key, value);
    }
}

impl Scan {
    /// An empty scan that builds its index on `workers`, in a process that has `memory_bytes`.
    pub fn with_workers(workers: vfs::Workers, memory_bytes: Option<usize>) -> Self {
        Self { index: Restorer::with_workers(workers).within(memory_bytes), ..Self::default() }
    }

    /// Adds one key-value of the file. The caller passes them in key order.
    pub fn visit(&mut self, bucket: &[u8], key: &[u8], value: &[u8]) {
        let Some(bucket) = Bucket::from_name(bucket) else { return };
        let owned = || (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        match bucket {
            Bucket::Key => self.record(key, value),
            Bucket::Lease => {
                if self.leases.restore(value).is_none() {
                    self.bad(bucket, key);
                }
            }
            Bucket::Alarm => match Alarm::from_key(key) {
                Some(alarm) => drop(self.alarms.insert(alarm)),
                None => self.bad(bucket, key),
            },
            Bucket::Members => self.members.extend([owned()]),
            Bucket::MembersRemoved => drop(self.removed.insert(owned().0)),
            Bucket::Cluster => self.cluster.extend([owned()]),
            Bucket::Meta => self.meta.extend([owned()]),
            Bucket::Auth => self.auth.extend([owned()]),
            Bucket::AuthRoles => self.roles.push(owned().1),
            Bucket::AuthUsers => self.users.push(owned().1),
        }
    }

    fn record(&mut self, key: &[u8], value: &[u8]) {
        match parse(key, value) {
            Some((record, lease)) if self.index.record(&record).is_ok() => {
                self.last_revision = self.last_revision.max(record.revision.main);
                self.attachments.push(&record, lease);
            }
            _ => self.bad(Bucket::Key, key),
        }
    }

    /// Checks a record of the `key` bucket without indexing it. `recent` holds the last records and their bytes.
    pub fn check_record(&mut self, recent: &mut (Part, usize), key: &[u8], value: &[u8]) {
        let (part, bytes) = recent;
        <Self as bolt::Loader>::extract(part, key, value);
        self.last_revision = self.last_revision.max(part.records.newest().map_or(0, |newest| newest.main));
        if part.bad.is_some() {
            self.bad(Bucket::Key, key);
        }
        *bytes += key.len() + value.len();
        if *bytes > 1 << 20 {
            // The next record is checked against this one only.
            *recent = Default::default();
            <Self as bolt::Loader>::extract(&mut recent.0, key, value);
        }
    }

    fn bad(&mut self, bucket: Bucket, key: &[u8]) {
        let what =
            || format!("bucket {} has a malformed record at key {}", bucket.name(), stdx::hex::encode(key));
        self.bad.get_or_insert_with(what);
    }

    /// Builds the index and attaches the keys to their leases; to be called once, after the last key-value.
    pub fn finish(&mut self) -> Index {
        let index = std::mem::take(&mut self.index).finish();
        self.leases.attach_all(std::mem::take(&mut self.attachments).resolve(&index, self.last_revision));
        index
    }

    /// The consistent index, which is that of the last applied entry; zero in a new file.
    pub fn consistent(&self) -> LogIndex {
        let number = self.meta.get(backend::META_CONSISTENT_INDEX);
        LogIndex(number.and_then(|value| value.as_ref().try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    /// The term of that entry, which etcd stores from 3.5 on.
    pub fn term(&self) -> Option<u64> {
        self.meta.get(backend::META_TERM)?.as_ref().try_into().ok().map(u64::from_be_bytes)
    }

    /// The revision of a compaction key, if present and well formed.
    pub fn compaction(&self, key: &[u8]) -> Option<i64> {
        Revision::from_key(self.meta.get(key)?).map(|(revision, _)| revision.main)
    }

    /// A version stored as text.
    pub fn version(&self, pairs: &BTreeMap<Bytes, Bytes>, key: &[u8]) -> Option<Result<Version, String>> {
        let text = String::from_utf8_lossy(pairs.get(key)?);
        Some(text.parse().map_err(|_| format!("{:?} is not a version", text)))
    }

    pub fn has_auth(&self) -> bool {
        self.auth.get(backend::AUTH_ENABLED).is_some_and(|value| value.as_ref() == [1])
    }

    /// Users, roles and permissions, to be taken once; `None` if a record is malformed.
    pub fn take_auth(&mut self) -> Option<Auth> {
        let is_enabled = self.has_auth();
        let revision = self.auth.get(backend::AUTH_REVISION);
        let revision =
            revision.and_then(|value| value.as_ref().try_into().ok()).map_or(1, u64::from_be_bytes);
        Auth::restore(is_enabled, revision, std::mem::take(&mut self.users), std::mem::take(&mut self.roles))
    }

    pub fn load_cluster(&self) -> Result<Cluster, membership::Error> {
        let members = self.members.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
        let cluster = self.cluster.iter().map(|(key, value)| (key.as_ref(), value.as_ref()));
        Cluster::load(members, self.removed.iter().map(AsRef::as_ref), cluster)
    }

    /// The revision of a compaction that was accepted and not finished.
    pub fn interrupted_compaction(&self) -> Option<i64> {
        let finished = self.compaction(backend::META_FINISHED_COMPACT);
        self.compaction(backend::META_SCHEDULED_COMPACT).filter(|scheduled| Some(*scheduled) > finished)
    }

    /// The state machine's state; `term` is that of the consistent index.
    pub fn into_state(mut self, auth: Auth, cluster: Cluster, term: Term, db: &bolt::Db) -> apply::Restored {
        let compacted =
            self.interrupted_compaction().or(self.compaction(backend::META_FINISHED_COMPACT)).unwrap_or(-1);
        let revision = self.last_revision.max(compacted).max(1);
        apply::Restored {
            store: mvcc::Store::new(self.finish(), revision, compacted),
            storage_version: self.version(&self.meta, backend::META_STORAGE_VERSION).and_then(Result::ok),
            applied: (self.consistent(), term),
            leases: self.leases,
            alarms: self.alarms,
            auth,
            cluster,
            last_v2: None,
            last_above: None,
            file: backend::FileState::of(db),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bolt::Loader as _;
    use prost::Message as _;

    #[test]
    fn only_the_last_record_of_a_key_decides_its_lease_however_the_parts_are_cut() {
        let puts = [
            ("kept", 1),
            ("moved", 1),
            ("freed", 1),
            ("deleted", 1),
            ("moved", 2),
            ("freed", 0),
            ("deleted", -1),
        ];
        let records: Vec<_> = (2_i64..).zip(puts).collect();
        for part_len in 1..=records.len() {
            let mut scan = Scan::default();
            for records in records.chunks(part_len) {
                let mut part = Part::default();
                for &(main, (key, lease)) in records {
                    let mark: &[u8] = if lease < 0 { b"t" } else { b"" };
                    let kv = proto::mvccpb::KeyValue {
                        key: key.into(),
                        lease: lease.max(0),
                        version: 1,
                        ..Default::default()
                    };
                    Scan::extract(
                        &mut part,
                        &[&main.to_be_bytes()[..], b"_", &[0; 8], mark].concat(),
                        &kv.encode_to_vec(),
                    );
                }
                scan.append(part);
            }
            for id in [1, 2] {
                scan.visit(
                    b"lease",
                    b"",
                    &proto::leasepb::Lease { id, ttl: 9, ..Default::default() }.encode_to_vec(),
                );
            }
            assert_eq!((scan.finish().live_keys(), scan.last_revision, &scan.bad), (3, 8, &None));
            assert_eq!(scan.leases.attached().read(types::LeaseId(1), Clone::clone), ["kept".into()].into());
            assert_eq!(scan.leases.attached().read(types::LeaseId(2), Clone::clone), ["moved".into()].into());
        }
    }
}
