//! The size of a transaction before it is decoded. An operation of two bytes takes over a hundred in memory.

use crate::etcdserverpb::{Compare, RequestOp};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

/// What an encoded `TxnRequest` holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TxnSize {
    /// The compares and operations of all levels.
    pub items: usize,
    /// The lowest `--max-txn-ops` that may admit it: the longest list of each level, summed along the worst nesting.
    pub operations: usize,
}

impl TxnSize {
    /// Counts up to the first malformed field, at which decoding fails too.
    pub fn of(encoded: &[u8]) -> Self {
        Self::at_level(encoded, 1)
    }

    /// An upper bound of the memory of its decoded lists, which grow by doubling.
    pub fn decoded_bytes(self) -> u64 {
        // A list begins with room for four.
        (4 * self.items * size_of::<RequestOp>().max(size_of::<Compare>())) as u64
    }

    fn at_level(encoded: &[u8], level: usize) -> Self {
        let (mut lists, mut nested) = ([0; 3], Self::default());
        for (tag, content) in messages(encoded).filter(|(tag, _)| (COMPARE..=FAILURE).contains(tag)) {
            lists[(tag - COMPARE) as usize] += 1;
            if tag == COMPARE || level == LEVELS_MAX {
                continue;
            }
            for (_, txn) in messages(content).filter(|(tag, _)| *tag == REQUEST_TXN) {
                let inner = Self::at_level(txn, level + 1);
                nested.items += inner.items;
                nested.operations = nested.operations.max(inner.operations);
            }
        }
        let longest = lists.into_iter().max().unwrap_or(0);
        Self { items: lists.iter().sum::<usize>() + nested.items, operations: longest + nested.operations }
    }
}

/// The length-delimited fields of a message.
fn messages(mut encoded: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        while !encoded.is_empty() {
            let (tag, wire_type) = decode_key(&mut encoded).ok()?;
            if wire_type == WireType::LengthDelimited {
                let len = usize::try_from(decode_varint(&mut encoded).ok()?).ok()?;
                return Some((tag, encoded.split_off(..len)?));
            }
            skip_field(wire_type, tag, &mut encoded, DecodeContext::default()).ok()?;
        }
        None
    })
}

const COMPARE: u32 = 1;
const FAILURE: u32 = 3;
const REQUEST_TXN: u32 = 4;
/// No decoder goes deeper.
const LEVELS_MAX: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcdserverpb::TxnRequest;
    use crate::etcdserverpb::request_op::Request;
    use prost::Message as _;

    #[test]
    fn nested_lists_are_counted_and_any_prefix_counts_no_more() {
        let empty = |count| vec![RequestOp::default(); count];
        let nest = |txn| RequestOp { request: Some(Request::RequestTxn(txn)) };
        let inner = |count| nest(TxnRequest { failure: empty(count), ..TxnRequest::default() });
        let txn = TxnRequest {
            compare: vec![Compare::default(); 3],
            success: vec![inner(5), inner(7)],
            failure: empty(1),
        };
        let encoded = txn.encode_to_vec();
        assert_eq!(TxnSize::of(&encoded), TxnSize { items: 18, operations: 10 });
        assert!((0..encoded.len()).all(|len| TxnSize::of(&encoded[..len]).items < 18));
    }
}
