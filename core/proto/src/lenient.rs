//! Reads protobuf fields as leniently as any Go etcd release does.
//!
//! Go keeps what it does not recognize in a client's request and writes it into the Raft log and the backend. That
//! includes input that prost rejects: groups nested to any depth, oversized field numbers and varints, and (in 3.7)
//! known fields with the wrong wire type.

use bytes::{Buf, Bytes};

/// The value of a field. etcd's messages use no other wire types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// An integer, a bool or an enum.
    Varint(u64),
    /// Bytes, a string or a message.
    Bytes(Bytes),
}

/// The fields of a message with their numbers, without those that no etcd message can have. `None` if Go cannot parse
/// the message either.
pub fn fields(mut data: Bytes) -> Option<Vec<(u32, Value)>> {
    let mut fields = Vec::new();
    let mut open_groups = 0_usize;
    while data.has_remaining() {
        let key = varint(&mut data)?;
        let value = match key & 7 {
            VARINT => Value::Varint(varint(&mut data)?),
            LENGTH_DELIMITED => {
                let len = usize::try_from(varint(&mut data)?).ok()?;
                Value::Bytes(take(&mut data, len)?)
            }
            skipped => {
                match skipped {
                    FIXED_64 => drop(take(&mut data, 8)?),
                    FIXED_32 => drop(take(&mut data, 4)?),
                    START_GROUP => open_groups += 1,
                    END_GROUP => open_groups = open_groups.checked_sub(1)?,
                    _ => return None,
                }
                continue;
            }
        };
        if let (0, Ok(number @ 1..=prost::encoding::MAX_TAG)) = (open_groups, u32::try_from(key >> 3)) {
            fields.push((number, value));
        }
    }
    (open_groups == 0).then_some(fields)
}

/// Up to ten bytes; bits beyond the 64th are ignored.
fn varint(data: &mut Bytes) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let byte = data.try_get_u8().ok()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

fn take(data: &mut Bytes, len: usize) -> Option<Bytes> {
    (len <= data.len()).then(|| data.split_to(len))
}

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const START_GROUP: u64 = 3;
const END_GROUP: u64 = 4;
const FIXED_32: u64 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_and_fixed_width_fields_are_skipped() {
        let data = b"\x08\x81\x01\x7b\x08\x02\x74\x0d1234\x0912345678\x12\x02ab";
        let expected = vec![(1, Value::Varint(129)), (2, Value::Bytes("ab".into()))];
        assert_eq!(fields(Bytes::from_static(data)), Some(expected));
    }

    #[test]
    fn truncated_and_unbalanced_messages_are_rejected() {
        for data in [&b"\x08"[..], b"\x12\x03ab", b"\x0d123", b"\x7b", b"\x7c", b"\x0e", &[0x80; 11]] {
            assert_eq!(fields(Bytes::from_static(data)), None, "{data:x?}");
        }
    }
}
