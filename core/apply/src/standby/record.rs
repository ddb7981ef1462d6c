//! What a standby keeps about itself in bucket `meta`, which Go etcd ignores.

use bytes::Bytes;
use prost::Message;
use std::collections::BTreeMap;
use types::{LogIndex, MemberId};

/// How many members of the primary are remembered.
const STARTS_MAX: usize = 64;
/// How many ancestors are remembered. The notes of those lead to earlier ones.
const ANCESTORS_MAX: usize = 64;
/// No timeline has a longer name.
const NAME_BYTES_MAX: usize = 64;

/// A state of the primary.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Position {
    /// The archive's timeline that holds it.
    #[prost(string, tag = 1)]
    pub timeline: String,
    /// Its last entry in the primary's Raft log.
    #[prost(uint64, tag = 2)]
    pub index: u64,
    /// The archive's hash of the Raft log there.
    #[prost(fixed64, tag = 3)]
    pub hash: u64,
    /// Its revision.
    #[prost(int64, tag = 4)]
    pub revision: i64,
    /// By when the primary had reached it, in Unix microseconds.
    #[prost(uint64, tag = 5)]
    pub time_us: u64,
}

impl Position {
    /// The primary's cluster ID, which is the middle part of the timeline's name.
    pub fn cluster(&self) -> Option<types::ClusterId> {
        u64::from_str_radix(self.timeline.split('-').nth(1)?, 16).ok().map(types::ClusterId)
    }
}

/// How a standby became a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Promotion {
    /// What was added to the revision, which is then compacted; 0 keeps the history.
    #[prost(uint64, tag = 1)]
    pub revisions_added: u64,
    /// A hash of `--standby-url`.
    #[prost(fixed64, tag = 2)]
    pub source: u64,
    /// Nothing of the primary's is missing.
    #[prost(bool, tag = 3)]
    pub is_complete: bool,
    /// Unless 0, the revision that the standby must still be at.
    #[prost(int64, tag = 4)]
    pub revision: i64,
    /// In a switchover, the primary's seal, which the standby must have applied.
    #[prost(fixed32, optional, tag = 5)]
    pub seal: Option<u32>,
    /// If listed entries were not applied, the revision that the archive reached.
    #[prost(int64, optional, tag = 6)]
    pub skipped_to: Option<i64>,
    /// The archive could not be read, so it may have more.
    #[prost(bool, tag = 7)]
    pub is_archive_unread: bool,
}

/// The state of a standby besides its data.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Record {
    /// The standby. A copy of the database does not make another member one.
    #[prost(fixed64, tag = 1)]
    member: u64,
    /// The consistent index of the commit that wrote this.
    #[prost(uint64, tag = 2)]
    pub(crate) applied: u64,
    /// `None` before the first base.
    #[prost(message, optional, tag = 3)]
    pub position: Option<Position>,
    /// For members of the primary, the index at which each last published its attributes, as it does when it starts.
    #[prost(btree_map = "fixed64, uint64", tag = 4)]
    starts: BTreeMap<u64, u64>,
    /// Earlier starts are unknown.
    #[prost(uint64, tag = 5)]
    starts_from: u64,
    /// Set by the promotion, after which nothing here changes.
    #[prost(message, optional, tag = 6)]
    pub promotion: Option<Promotion>,
    /// The entry at the position gave another revision than on the primary.
    #[prost(bool, tag = 7)]
    pub is_wrong: bool,
    /// Counts the attempts to apply the next entry that have failed.
    #[prost(uint64, tag = 8)]
    pub stops: u64,
    /// The next entry needs its release marker.
    #[prost(bool, tag = 9)]
    pub awaits_marker: bool,
    /// Why this release cannot apply the next entry.
    #[prost(string, optional, tag = 10)]
    pub obstacle: Option<String>,
    /// The timelines that the primary was promoted from, and its primary before it, and so on; newest first.
    #[prost(string, repeated, tag = 20)]
    ancestors: Vec<String>,
    /// No release has left out any of those.
    #[prost(bool, tag = 21)]
    knows_ancestors: bool,
}

impl Record {
    /// The record's key in bucket `meta`.
    pub const KEY: &[u8] = b"oxetcdStandby";

    /// The record for a database of `member` with this consistent index, which holds the base at `position`.
    pub fn new(member: MemberId, consistent: LogIndex, position: Option<Position>) -> Self {
        let starts_from = position.as_ref().map_or(0, |at| at.index);
        Self { member: member.0, applied: consistent.0, position, starts_from, ..Self::default() }
    }

    /// `None` if it is another member's, or if Go etcd has committed since, which makes the member an ordinary one.
    pub fn load(bytes: &[u8], own: MemberId, consistent: LogIndex) -> Option<Self> {
        let record = Self::decode(bytes).ok().filter(|record| record.member == own.0)?;
        (record.promotion.is_some() || record.applied == consistent.0).then_some(record)
    }

    /// Reads the record from a verified database; see [`Record::load`].
    pub fn of(file: &backend::FileState, own: MemberId, consistent: LogIndex) -> Option<Self> {
        let meta = file.root.bucket(backend::Bucket::Meta.name().as_bytes())?;
        Self::load(&meta.get(Self::KEY).ok()??, own, consistent)
    }

    /// The record of the promoted standby that founded `cluster`. Snapshots carry it to later members, also through Go etcd.
    pub fn of_founder(file: &backend::FileState, cluster: &membership::Cluster) -> Option<Self> {
        let meta = file.root.bucket(backend::Bucket::Meta.name().as_bytes())?;
        let record = Self::decode(&*meta.get(Self::KEY).ok()??).ok()?;
        // A cluster that was restored from a snapshot has other members.
        let founder = MemberId(record.member);
        let is_own = cluster.member(founder).is_some() || cluster.is_removed(founder);
        (is_own && record.promotion.is_some()).then_some(record)
    }

    /// Takes over the ancestors from `stored`, the record in the primary's database, if that has one.
    pub fn inherit(&mut self, stored: Option<&[u8]>) {
        self.knows_ancestors = stored.is_none();
        if let Some(primary) = stored.and_then(|bytes| Self::decode(bytes).ok()) {
            let names = primary.timelines().filter(|name| name.len() <= NAME_BYTES_MAX);
            self.ancestors = names.take(ANCESTORS_MAX).map(str::to_owned).collect();
            self.knows_ancestors = primary.knows_ancestors;
        }
    }

    /// The timelines that its data has come from, newest first.
    pub fn timelines(&self) -> impl Iterator<Item = &str> {
        self.position.iter().map(|at| &at.timeline).chain(&self.ancestors).map(String::as_str)
    }

    /// Encodes the record.
    pub fn to_bytes(&self) -> Bytes {
        self.encode_to_vec().into()
    }

    /// Whether `member` of the primary, which stopped at `index`, may have started again before the position.
    pub fn may_have_restarted(&self, member: MemberId, index: u64) -> bool {
        index < self.starts_from || self.starts.get(&member.0).is_some_and(|start| *start > index)
    }

    pub(crate) fn started(&mut self, member: MemberId, index: u64) {
        self.starts.insert(member.0, index);
        if self.starts.len() > STARTS_MAX {
            self.starts_from = self.starts.values().copied().min().unwrap_or(index);
            self.starts.retain(|_, start| *start > self.starts_from);
        }
    }

    /// The next entry was not applied, for this `obstacle` or else for want of its marker.
    pub(crate) fn stop(&mut self, obstacle: Option<String>) {
        (self.stops, self.awaits_marker) = (self.stops.wrapping_add(1), obstacle.is_none());
        self.obstacle = obstacle;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_counts_only_for_its_member_and_its_commit() {
        let mut record = Record::new(MemberId(7), LogIndex(5), None);
        let loads = |record: &Record, own, index| {
            Record::load(&record.to_bytes(), MemberId(own), LogIndex(index)).is_some()
        };
        assert_eq!([loads(&record, 7, 5), loads(&record, 8, 5), loads(&record, 7, 6)], [true, false, false]);
        record.promotion = Some(Promotion::default());
        assert_eq!([loads(&record, 7, 6), loads(&record, 8, 6)], [true, false]);
    }

    #[test]
    fn a_forgotten_start_counts_as_a_restart() {
        let mut record = Record::default();
        (1..=100).for_each(|member| record.started(MemberId(member), 10 * member));
        assert!(record.starts.len() <= STARTS_MAX);
        for member in 1..=100 {
            assert!(record.may_have_restarted(MemberId(member), 10 * member - 1), "{member}");
            assert!(!record.may_have_restarted(MemberId(member), 1000), "{member}");
        }
    }
}
