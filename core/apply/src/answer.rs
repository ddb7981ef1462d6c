//! The result of a request, before the API layer adds the response header or the status code.

use crate::auth;
use bytes::Bytes;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};
use types::RequestId;

/// The result of a request, unless the member must stop.
pub(crate) type Outcome = crate::error::Result<Result<Answer, Refusal>>;

/// A success: everything of the response message but its header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// For the header: the store's revision.
    pub revision: i64,
    /// The encoded fields after the header, which has number 1 in every response.
    pub body: Bytes,
}

/// Why apply rejected a request.
///
/// A rejection is the same on every member and changes nothing, with few exceptions: `AnswerTooLong`, `NoSpace` from the local quota check,
/// and a failed range in a transaction below cluster version 3.7 can follow a write that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The revision is below the compacted one.
    Compacted,
    /// The revision is above the current one.
    FutureRevision,
    /// A value or lease was to be kept and there is no key.
    KeyNotFound,
    /// No such lease.
    LeaseNotFound,
    /// The lease exists.
    LeaseExists,
    /// The requested TTL exceeds the maximum.
    LeaseTtlTooLarge,
    /// The space quota is used up.
    NoSpace,
    /// A CORRUPT alarm is active.
    Corrupt,
    /// The response exceeds the maximum size of a gRPC message. The request's changes were applied.
    AnswerTooLong,
    /// The action of an alarm request is none of the known ones.
    UnknownAlarmAction,
    /// No such member.
    MemberNotFound,
    /// The member exists.
    MemberExists,
    /// Another member has one of the peer URLs.
    PeerUrlsExist,
    /// Only a learner can be promoted.
    NotALearner,
    /// There are as many learners as allowed.
    TooManyLearners,
    /// An authentication or RBAC error.
    Auth(auth::Refusal),
}

impl From<auth::Refusal> for Refusal {
    fn from(refusal: auth::Refusal) -> Self {
        Self::Auth(refusal)
    }
}

/// The response to one request of this member.
#[derive(Clone, Debug)]
pub struct Reply {
    /// Which request.
    pub id: RequestId,
    /// Its outcome.
    pub result: Result<Answer, Refusal>,
}

/// Appends a `ResponseHeader` that holds only `revision` as field 1, as etcd does inside transactions.
pub(crate) fn put_inner_header(revision: i64, out: &mut Vec<u8>) {
    let revision = revision.cast_unsigned();
    encode_key(1, WireType::LengthDelimited, out);
    encode_varint((1 + encoded_len_varint(revision)) as u64, out);
    encode_key(3, WireType::Varint, out);
    encode_varint(revision, out);
}

/// Appends `bytes` as the length-delimited field `number`.
pub(crate) fn put_bytes(number: u32, bytes: &[u8], out: &mut Vec<u8>) {
    put_key_len(number, bytes.len(), out);
    out.extend_from_slice(bytes);
}

/// Appends the tag and length of the length-delimited field `number`.
pub(crate) fn put_key_len(number: u32, len: usize, out: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(len as u64, out);
}

/// Appends a number as the varint field `number`, nothing if it is zero.
pub(crate) fn put_int(number: u32, value: i64, out: &mut Vec<u8>) {
    if value != 0 {
        encode_key(number, WireType::Varint, out);
        encode_varint(value.cast_unsigned(), out);
    }
}
