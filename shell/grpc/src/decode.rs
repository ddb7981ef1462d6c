//! Decodes a request within the memory budget. A repeated field of empty items takes many times its encoded size.

use admission::{Account, Reservation};
use bytes::Bytes;
use net::{Code, Status};
use prost::encoding::{DecodeContext, decode_key, skip_field};
use std::rc::Rc;

/// A request, with the memory of its lists unless they are short.
pub type Decoded<Q> = Result<(Q, Option<Reservation>), Status>;

/// Decodes a message whose only lists are its own fields, of strings or numbers.
pub fn decode_flat<Q: prost::Message + Default>(message: Bytes, account: &Rc<Account>) -> Decoded<Q> {
    let mut fields = 0;
    if message.len() > UNCOUNTED_BYTES_MAX {
        let mut rest = &message[..];
        while decode_key(&mut rest)
            .and_then(|(tag, kind)| skip_field(kind, tag, &mut rest, DecodeContext::default()))
            .is_ok()
        {
            fields += 1;
        }
    }
    decode_sized(message, fields * FIELD_BYTES, account)
}

/// Decodes a message whose lists take up to `list_bytes`.
///
/// # Errors
/// RESOURCE_EXHAUSTED if the client has no room for them; INTERNAL for a malformed message, as in grpc-go.
pub fn decode_sized<Q: prost::Message + Default>(
    message: Bytes,
    list_bytes: u64,
    account: &Rc<Account>,
) -> Decoded<Q> {
    let mut memory = (list_bytes > UNRESERVED_BYTES_MAX).then(|| Reservation::intake(account));
    if let Some(memory) = &mut memory {
        memory
            .try_add(list_bytes)
            .map_err(|rejection| Status::new(Code::ResourceExhausted, rejection.to_string()))?;
    }
    Ok((Q::decode(message).map_err(|_| unmarshalling_failed())?, memory))
}

/// grpc-go appends what its decoder says, which for broken bytes is always this.
fn unmarshalling_failed() -> Status {
    let text = "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data";
    Status::new(Code::Internal, text)
}

/// A `String` in a list that grows by doubling.
const FIELD_BYTES: u64 = 48;
const UNCOUNTED_BYTES_MAX: usize = 4 << 10;
/// Above a transaction with the default number of operations.
const UNRESERVED_BYTES_MAX: u64 = 256 << 10;
