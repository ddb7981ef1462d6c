//! Object names. They carry all that is needed to plan a restore, and sort by Raft index.

use proto::raftpb::{Entry, EntryType};
use std::fmt;
use types::ClusterId;

/// A position in one history. Restored clusters repeat cluster IDs, terms and indexes, but not request IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    /// The Raft index.
    pub index: u64,
    /// Of the last request and the entries after it; 0 if unknown.
    pub hash: u64,
}

impl Link {
    /// The position after `entry`, which is the next one.
    #[must_use]
    pub fn after(self, entry: &Entry) -> Self {
        let data = entry.data.as_deref().unwrap_or_default();
        let is_request = entry.r#type() == EntryType::EntryNormal && !data.is_empty();
        if !is_request && self.hash == 0 {
            return Self { index: entry.index, hash: 0 };
        }
        let content = (data.len() as u64) << 32 | u64::from(crc32c::crc32c(data));
        let words = [if is_request { 0 } else { self.hash }, entry.index, entry.term, content];
        let hash = stdx::fnv::fnv1a_64(words.map(u64::to_le_bytes).as_flattened());
        Self { index: entry.index, hash: hash.max(1) }
    }

    /// Whether two links at one index are known to be of different histories.
    pub(crate) fn conflicts_with(self, other: Self) -> bool {
        self.hash != other.hash && self.hash != 0 && other.hash != 0
    }
}

/// A state of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    /// Its last entry.
    pub link: Link,
    /// Its revision; in a segment's name, a lower bound.
    pub revision: i64,
    /// By when it was reached, in Unix microseconds.
    pub time_us: u64,
}

impl Point {
    pub(crate) fn name(self) -> String {
        format!("{:016x}-{:016x}-{}-{}", self.link.index, self.link.hash, self.revision, self.time_us)
    }

    pub(crate) fn parse<'a>(fields: &mut impl Iterator<Item = &'a str>) -> Option<Self> {
        let link = Link { index: hex(fields)?, hash: hex(fields)? };
        Some(Self { link, revision: fields.next()?.parse().ok()?, time_us: fields.next()?.parse().ok()? })
    }
}

fn hex<'a>(fields: &mut impl Iterator<Item = &'a str>) -> Option<u64> {
    u64::from_str_radix(fields.next()?, 16).ok()
}

fn fields_of(path: &str) -> impl Iterator<Item = &str> {
    path.rsplit('/').next().unwrap_or_default().split(['-', '.'])
}

/// The directory of a timeline. A later one sorts higher, whatever the clocks say.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimelineName {
    /// One more than the highest that its creator saw.
    pub number: u32,
    /// The cluster that writes it.
    pub cluster: ClusterId,
    /// Keeps simultaneous creators apart.
    pub nonce: u32,
}

impl TimelineName {
    /// `None` for any other directory.
    pub fn parse(text: &str) -> Option<Self> {
        let fields = &mut text.split('-');
        let number = fields.next()?.parse().ok()?;
        let name = Self { number, cluster: ClusterId(hex(fields)?), nonce: hex(fields)?.try_into().ok()? };
        (name.to_string() == text).then_some(name)
    }

    /// What the names of the segments that end at `index` begin with. No directory has over 4,096 indexes.
    pub(crate) fn log_prefix(self, index: u64) -> String {
        format!("{self}/log/{:010x}/{:03x}/", index >> 24, index >> 12 & 0xfff)
    }
}

impl fmt::Display for TimelineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:06}-{:016x}-{:08x}", self.number, self.cluster.0, self.nonce)
    }
}

/// A base snapshot, as listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BaseName {
    /// The state that it holds.
    pub at: Point,
    /// Its length in bytes.
    pub size: u64,
}

impl BaseName {
    /// The name of the object.
    pub fn path(&self, timeline: TimelineName) -> String {
        format!("{timeline}/base/{}.db", self.at.name())
    }

    /// `None` for any other object.
    pub fn parse(timeline: TimelineName, path: &str, size: u64) -> Option<Self> {
        Some(Self { at: Point::parse(&mut fields_of(path))?, size })
            .filter(|name| name.path(timeline) == path)
    }
}

/// A log segment, as listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    /// The state after its last entry.
    pub to: Point,
    /// The index before its first entry.
    pub from_index: u64,
    /// A lower bound of the revision there.
    pub from_revision: i64,
    /// CRC-32C of the object.
    pub crc: u32,
    /// Its length in bytes.
    pub size: u64,
}

impl SegmentName {
    /// The name of the object.
    pub fn path(&self, timeline: TimelineName) -> String {
        let Self { to, from_index, from_revision, crc, .. } = self;
        let directory = timeline.log_prefix(to.link.index);
        format!("{directory}{}-{from_index:x}-{from_revision}-{crc:08x}.log", to.name())
    }

    /// `None` for any other object.
    pub fn parse(timeline: TimelineName, path: &str, size: u64) -> Option<Self> {
        let fields = &mut fields_of(path);
        let (to, from_index) = (Point::parse(fields)?, hex(fields)?);
        let (from_revision, crc) = (fields.next()?.parse().ok()?, hex(fields)?.try_into().ok()?);
        let name = Self { to, from_index, from_revision, crc, size };
        (from_index <= to.link.index && name.path(timeline) == path).then_some(name)
    }
}
