//! The content of a log segment.

use crate::format::name::{Link, SegmentName};
use bytes::{BufMut, Bytes};
use prost::encoding::{decode_varint, encode_varint};
use proto::raftpb::Entry;

const MAGIC: &[u8; 8] = b"oxetcdlg";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 16;
/// Of an object and of its decompressed body; twice the largest entry that peers exchange.
pub(crate) const BYTES_MAX: u64 = 1 << 30;
pub(crate) const ENTRIES_MAX: usize = 1 << 18;
const LZ4_RATIO_MAX: usize = 255;

/// When a member had applied an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The Raft index.
    pub index: u64,
    /// The revision there; 0 if unknown.
    pub revision: i64,
    /// Unix microseconds.
    pub time_us: u64,
    /// The entries since the previous mark may be much older, as after a restart.
    pub is_late: bool,
}

/// Consecutive committed entries.
#[derive(Clone, Debug, PartialEq)]
pub struct Segment {
    /// The position before the first.
    pub from: Link,
    /// Of the member that archived them (contract C23).
    pub min_lease_ttl: i64,
    /// As in the WAL, except that logins have no usable token.
    pub entries: Vec<Entry>,
    /// Ascending; the last entry has one.
    pub marks: Vec<Mark>,
}

impl Segment {
    /// The object.
    pub fn encode(&self) -> Bytes {
        let data = |entry: &Entry| entry.data.as_ref().map_or(0, Bytes::len);
        let mut body = Vec::with_capacity(self.entries.iter().map(|entry| data(entry) + 32).sum());
        let put = |body: &mut Vec<u8>, numbers: &[u64]| numbers.iter().for_each(|n| encode_varint(*n, body));
        put(&mut body, &[self.from.index, self.from.hash, self.min_lease_ttl.cast_unsigned()]);
        put(&mut body, &[self.entries.len() as u64, self.marks.len() as u64]);
        for entry in &self.entries {
            put(&mut body, &[entry.r#type.cast_unsigned().into(), entry.term, data(entry) as u64]);
            body.extend_from_slice(entry.data.as_deref().unwrap_or_default());
        }
        for mark in &self.marks {
            put(&mut body, &[mark.index, mark.revision.cast_unsigned(), mark.time_us, mark.is_late.into()]);
        }
        let mut object = MAGIC.to_vec();
        object.put_u32_le(VERSION);
        object.put_u32_le(u32::try_from(body.len()).unwrap_or(u32::MAX));
        object.extend_from_slice(&lz4_flex::block::compress(&body));
        object.into()
    }

    /// Reads an object.
    ///
    /// # Errors
    /// What is wrong, as a predicate of the object's name.
    pub fn decode(object: &[u8]) -> Result<Self, String> {
        let (header, compressed) = object
            .split_first_chunk::<HEADER_BYTES>()
            .filter(|(header, _)| header.starts_with(MAGIC))
            .ok_or("is corrupt: it has no segment header")?;
        let [version, len] = [2, 3].map(|word| u32::from_le_bytes(header.as_chunks().0[word]));
        if version != VERSION {
            return Err(format!(
                "has format version {version}; use the etcdutl of the release that wrote it"
            ));
        }
        if u64::from(len) > BYTES_MAX || len as usize / LZ4_RATIO_MAX > compressed.len() {
            return Err("is corrupt: its length is impossible".into());
        }
        let body = lz4_flex::block::decompress(compressed, len as usize);
        let body = body.map_err(|error| format!("is corrupt: {error}"))?;
        Self::parse(body.into()).ok_or_else(|| "is corrupt: its entries are malformed".into())
    }

    /// [`Segment::decode`], and a check that this is the object that `name` describes.
    pub(crate) fn decode_named(name: &SegmentName, object: &[u8]) -> Result<Self, String> {
        let segment = Self::decode(object)?;
        let end = segment.entries.iter().fold(segment.from, Link::after);
        if segment.from.index != name.from_index || end != name.to.link {
            return Err("is corrupt: it holds other entries than its name says".into());
        }
        Ok(segment)
    }

    fn parse(mut body: Bytes) -> Option<Self> {
        let [index, hash, min_lease_ttl, entry_count, mark_count] = numbers(&mut body)?;
        let last = index.checked_add(entry_count).filter(|_| entry_count <= ENTRIES_MAX as u64)?;
        let (mut entries, mut marks, mut marked) = (Vec::new(), Vec::new(), index);
        for before in index..last {
            let [kind, term, len] = numbers(&mut body)?;
            let data = body.split_to(usize::try_from(len).ok().filter(|len| *len <= body.len())?);
            let data = Some(data).filter(|data| !data.is_empty());
            entries.push(Entry { r#type: kind.try_into().ok()?, term, index: before + 1, data });
        }
        for _ in 0..mark_count {
            let [index, revision, time_us, late] = numbers(&mut body)?;
            marked = Some(index).filter(|index| marked < *index && *index <= last)?;
            marks.push(Mark { index, revision: revision.try_into().ok()?, time_us, is_late: late != 0 });
        }
        let (from, min_lease_ttl) = (Link { index, hash }, min_lease_ttl.try_into().ok()?);
        (marked == last && body.is_empty()).then_some(Self { from, min_lease_ttl, entries, marks })
    }
}

fn numbers<const N: usize>(body: &mut Bytes) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = decode_varint(body).ok()?;
    }
    Some(numbers)
}
