//! The header of a response.

use bytes::BufMut;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::etcdserverpb::ResponseHeader;
use types::{ClusterId, MemberId, Term};

/// The fields of a response header other than the revision.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    /// The cluster.
    pub cluster: ClusterId,
    /// The responding member.
    pub member: MemberId,
    /// Its term.
    pub term: Term,
}

impl Header {
    /// The header of a response at `revision`.
    pub fn at(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster.0,
            member_id: self.member.0,
            revision,
            raft_term: self.term.0,
        }
    }

    /// Length of what [`Header::encode`] appends, in bytes.
    pub fn encoded_len(&self, revision: i64) -> usize {
        // One byte for the tag and one for the length, since a header is shorter than 128 bytes.
        2 + self.at(revision).encoded_len()
    }

    /// Appends the header as field 1, its number in every response.
    pub fn encode(&self, revision: i64, out: &mut impl BufMut) {
        let header = self.at(revision);
        encode_key(1, WireType::LengthDelimited, out);
        encode_varint(header.encoded_len() as u64, out);
        header.encode_raw(out);
    }
}
