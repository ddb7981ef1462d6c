//! The Raft entries that only oxetcd reads (`docs/internals/formats/raft-entries.md`).
//!
//! Each is a range request with a reserved key. No release of Go etcd or oxetcd executes a range for another member.

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{InternalRaftRequest, RangeRequest, TxnRequest};
use proto::raftpb::{Entry, EntryType};
use types::RequestId;

const NOOP: &[u8] = b"\0oxetcd-noop";
const RELEASES: &[u8] = b"\0oxetcd-releases";
const STANDBY: &[u8] = b"\0oxetcd-standby";
const HANDOVER: &[u8] = b"\0oxetcd-handover";
/// The first byte of each.
const RANGE_TAG: u8 = 3 << 3 | 2;

/// An entry that only oxetcd reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PrivateEntry {
    /// It changes nothing. Its proposer recognizes it by these bytes.
    Noop(Bytes),
    /// A [release marker](crate::release_marker).
    Releases {
        /// The first entry that it covers.
        first: u64,
        /// The releases, separated by commas.
        names: Bytes,
    },
    /// An entry of a standby's primary, or the promotion.
    Standby(Bytes),
    /// It makes a [seal](crate::seal) final.
    Handover {
        /// The seal's ID.
        seal: u32,
        /// The tag of the standby that takes over.
        standby: u32,
    },
}

impl PrivateEntry {
    /// What `entry` is, with the ID of its request. `None` for all other entries, most of which are not decoded.
    pub fn decode(entry: &Entry) -> Option<(Option<RequestId>, Self)> {
        let is_normal = entry.r#type() == EntryType::EntryNormal;
        let data = entry.data.as_ref().filter(|data| is_normal && data.first() == Some(&RANGE_TAG))?;
        let request = InternalRaftRequest::decode(data.clone()).ok()?;
        Some((request.header.map(|header| RequestId(header.id)), Self::of_range(request.range?)?))
    }

    pub(crate) fn of_range(RangeRequest { key, range_end, revision, .. }: RangeRequest) -> Option<Self> {
        let number = revision.cast_unsigned();
        match &*key {
            NOOP => Some(Self::Noop(range_end)),
            RELEASES => Some(Self::Releases { first: number, names: range_end }),
            STANDBY => Some(Self::Standby(range_end)),
            HANDOVER => Some(Self::Handover { seal: (number >> 32) as u32, standby: number as u32 }),
            _ => None,
        }
    }

    /// Its request. The proposer must add a header: Go etcd panics without one.
    pub fn into_request(self) -> InternalRaftRequest {
        // Any cluster may log a no-op, and the WAL reader of etcd's robustness suite panics on a range alone.
        let txn = matches!(self, Self::Noop(_)).then(TxnRequest::default);
        let (key, range_end, revision) = match self {
            Self::Noop(nonce) => (NOOP, nonce, 0),
            Self::Releases { first, names } => (RELEASES, names, first.cast_signed()),
            Self::Standby(step) => (STANDBY, step, 0),
            Self::Handover { seal, standby } => {
                (HANDOVER, Bytes::new(), (u64::from(seal) << 32 | u64::from(standby)).cast_signed())
            }
        };
        let range = RangeRequest { key: key.into(), range_end, revision, ..RangeRequest::default() };
        InternalRaftRequest { range: Some(range), txn, ..InternalRaftRequest::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_those_that_earlier_releases_read() {
        for (entry, bytes) in [
            (PrivateEntry::Noop(Bytes::new()), &b"\x1a\x0e\x0a\x0c\0oxetcd-noop\x32\0"[..]),
            (
                PrivateEntry::Releases { first: 7, names: "3.5.9".into() },
                b"\x1a\x1b\x0a\x10\0oxetcd-releases\x12\x053.5.9\x20\x07",
            ),
            (PrivateEntry::Standby("s".into()), b"\x1a\x14\x0a\x0f\0oxetcd-standby\x12\x01s"),
            (
                PrivateEntry::Handover { seal: 1, standby: 2 },
                b"\x1a\x18\x0a\x10\0oxetcd-handover\x20\x82\x80\x80\x80\x10",
            ),
        ] {
            assert_eq!(entry.clone().into_request().encode_to_vec(), bytes);
            let decoded = PrivateEntry::decode(&Entry { data: Some(bytes.into()), ..Entry::default() });
            assert_eq!(decoded, Some((None, entry)));
        }
    }

    #[test]
    fn a_no_op_is_no_transaction() {
        let of_0_5_0 = Entry { data: Some(b"\x1a\x0e\x0a\x0c\0oxetcd-noop"[..].into()), ..Entry::default() };
        assert_eq!(PrivateEntry::decode(&of_0_5_0), Some((None, PrivateEntry::Noop(Bytes::new()))));
        let data = Some(PrivateEntry::Noop(Bytes::new()).into_request().encode_to_vec().into());
        for entry in [of_0_5_0, Entry { data, ..Entry::default() }] {
            let Ok(crate::Payload::Request(request)) = crate::decode_payload(&entry) else {
                panic!("{entry:?}")
            };
            assert!(request.range.is_some() && request.txn.is_none(), "{request:?}");
        }
    }
}
