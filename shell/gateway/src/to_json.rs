//! Protobuf to JSON: an answer of this server, as it arrives.
//!
//! Nothing is built in between and nothing is kept but the value that has not arrived whole, so an answer of any size
//! needs little memory. Source of the rules: `docs/internals/formats/gateway.md`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use proto::schema::{Field, Kind, Label, Message};

/// The bytes are no such message. They are our own, so this is a bug or damage in memory.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode the response at byte {position}")]
pub struct Malformed {
    position: usize,
}

/// Writes one message as JSON while its bytes arrive.
///
/// Fields have to come in the order of their numbers, as this server writes them: those of a list stand together.
#[derive(Debug)]
pub struct JsonWriter {
    /// What has arrived and is not written.
    input: Vec<u8>,
    /// How much of `input` is written.
    read: usize,
    /// Where `input` begins in the message.
    offset: usize,
    /// The objects that are open.
    open: Vec<Object>,
    output: Vec<u8>,
}

#[derive(Debug)]
struct Object {
    message: &'static Message,
    /// Where it ends in the outermost message.
    end: usize,
    is_empty: bool,
    /// The number of the field whose list is open.
    list: Option<u32>,
}

/// One field on the wire, its key read.
struct Record {
    number: u32,
    value: Content,
    /// Bytes of key and value, without those of a value that has a length.
    head_bytes: usize,
}

enum Content {
    Number(u64),
    /// So many bytes follow.
    Length(usize),
}

impl JsonWriter {
    /// A message of `length` bytes, none of which is there yet.
    pub fn new(message: &'static Message, length: usize) -> JsonWriter {
        JsonWriter::with_prefix(b"", message, length)
    }

    /// As [`JsonWriter::new`], with `prefix` in front of the JSON.
    pub(crate) fn with_prefix(prefix: &[u8], message: &'static Message, length: usize) -> JsonWriter {
        let outermost = Object { message, end: length, is_empty: true, list: None };
        let mut writer = JsonWriter {
            input: Vec::new(),
            read: 0,
            offset: 0,
            open: vec![outermost],
            output: [prefix, b"{"].concat(),
        };
        writer.close_objects();
        writer
    }

    /// Takes the next bytes of the message and writes what they complete.
    ///
    /// # Errors
    /// [`Malformed`]; nothing more can be written then.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), Malformed> {
        self.input.drain(..self.read);
        self.offset += self.read;
        self.read = 0;
        self.input.extend_from_slice(bytes);
        while self.write_field()? {
            self.close_objects();
        }
        Ok(())
    }

    /// How many bytes of JSON are there to be taken.
    pub fn written_bytes(&self) -> usize {
        self.output.len()
    }

    /// The JSON since the last time.
    pub fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.output).into()
    }

    /// The rest of the JSON, once all bytes of the message were pushed.
    ///
    /// # Errors
    /// [`Malformed`] if the message is not whole.
    pub fn finish(mut self) -> Result<Bytes, Malformed> {
        if self.open.is_empty() { Ok(self.take()) } else { Err(Malformed { position: self.position() }) }
    }

    fn position(&self) -> usize {
        self.offset + self.read
    }

    /// Writes the next field if it is there, the beginning of an object included.
    fn write_field(&mut self) -> Result<bool, Malformed> {
        let position = self.position();
        let Some(object) = self.open.last_mut() else { return Ok(false) };
        let left = object.end - position;
        let there = &self.input[self.read..];
        let there = &there[..there.len().min(left)];
        let Some(record) = Record::read(there).ok_or(Malformed { position })? else {
            return if there.len() == left { Err(Malformed { position }) } else { Ok(false) };
        };
        let field = object.message.0.iter().find(|field| field.number == record.number);
        let length = match record.value {
            Content::Length(length) if length > left - record.head_bytes => {
                return Err(Malformed { position });
            }
            Content::Length(length) => length,
            Content::Number(number) => {
                if let Some(field) = field.filter(|field| number != 0 || field.label != Label::One) {
                    object.begin(field, &mut self.output);
                    write_number(field, number, &mut self.output).ok_or(Malformed { position })?;
                }
                self.read += record.head_bytes;
                return Ok(true);
            }
        };
        if let Some(field @ Field { kind: Kind::Message(message), .. }) = field {
            object.begin(field, &mut self.output);
            self.output.push(b'{');
            self.read += record.head_bytes;
            let end = position + record.head_bytes + length;
            self.open.push(Object { message, end, is_empty: true, list: None });
            return Ok(true);
        }
        let Some(bytes) = there[record.head_bytes..].get(..length) else { return Ok(false) };
        if let Some(field) = field.filter(|field| length > 0 || field.label != Label::One) {
            object.begin(field, &mut self.output);
            write_bytes(field, bytes, &mut self.output).ok_or(Malformed { position })?;
        }
        self.read += record.head_bytes + length;
        Ok(true)
    }

    /// Ends the objects that end here.
    fn close_objects(&mut self) {
        let position = self.position();
        while let Some(object) = self.open.pop_if(|object| object.end == position) {
            if object.list.is_some() {
                self.output.push(b']');
            }
            self.output.push(b'}');
        }
    }
}

impl Object {
    /// Writes what stands in front of a value of `field`.
    fn begin(&mut self, field: &Field, output: &mut Vec<u8>) {
        if self.list == Some(field.number) {
            return output.push(b',');
        }
        if self.list.take().is_some() {
            output.push(b']');
        }
        if !std::mem::replace(&mut self.is_empty, false) {
            output.push(b',');
        }
        output.push(b'"');
        output.extend_from_slice(field.name.as_bytes());
        output.extend_from_slice(b"\":");
        if field.label == Label::Many {
            self.list = Some(field.number);
            output.push(b'[');
        }
    }
}

impl Record {
    /// The record at the beginning of `bytes`: `Some(None)` if more bytes are needed, `None` for what is none.
    fn read(bytes: &[u8]) -> Option<Option<Record>> {
        let (key, key_bytes) = match varint(bytes)? {
            Some(key) => key,
            None => return Some(None),
        };
        let number = u32::try_from(key >> 3).ok()?;
        let (value, value_bytes) = match varint(&bytes[key_bytes..])? {
            Some(value) => value,
            None => return Some(None),
        };
        let value = match key & 7 {
            0 => Content::Number(value),
            2 => Content::Length(usize::try_from(value).ok()?),
            // Numbers of fixed width: no message of etcd has them.
            _ => return None,
        };
        Some(Some(Record { number, value, head_bytes: key_bytes + value_bytes }))
    }
}

/// The number at the beginning of `bytes` and its length, as [`Record::read`] returns it.
fn varint(bytes: &[u8]) -> Option<Option<(u64, usize)>> {
    let mut value = 0_u64;
    for (position, byte) in bytes.iter().take(VARINT_BYTES_MAX).enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * position);
        if byte & 0x80 == 0 {
            return Some(Some((value, position + 1)));
        }
    }
    (bytes.len() < VARINT_BYTES_MAX).then_some(None)
}

fn write_number(field: &Field, number: u64, output: &mut Vec<u8>) -> Option<()> {
    // Negative numbers of 32 bits are written with 64.
    let text = match field.kind {
        Kind::Bool => (number != 0).to_string(),
        Kind::Int32 => (number as i32).to_string(),
        Kind::Uint32 => (number as u32).to_string(),
        Kind::Int64 => format!("\"{}\"", number as i64),
        Kind::Uint64 => format!("\"{number}\""),
        Kind::Enum(values) => match values.iter().find(|(_, known)| *known == number as i32) {
            Some((name, _)) => format!("\"{name}\""),
            None => (number as i32).to_string(),
        },
        Kind::String | Kind::Bytes | Kind::Message(_) => return None,
    };
    output.extend_from_slice(text.as_bytes());
    Some(())
}

fn write_bytes(field: &Field, bytes: &[u8], output: &mut Vec<u8>) -> Option<()> {
    match field.kind {
        Kind::Bytes => {
            output.push(b'"');
            let start = output.len();
            output.resize(start + bytes.len().div_ceil(3) * 4, 0);
            STANDARD.encode_slice(bytes, &mut output[start..]).ok()?;
            output.push(b'"');
        }
        Kind::String => serde_json::to_writer(output, str::from_utf8(bytes).ok()?).ok()?,
        _ => return None,
    }
    Some(())
}

const VARINT_BYTES_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;
    use proto::etcdserverpb::{
        AlarmMember, AlarmResponse, HashKvResponse, LeaseTimeToLiveResponse, RangeResponse, ResponseHeader,
        ResponseOp, StatusResponse, TxnResponse, response_op,
    };
    use proto::mvccpb::KeyValue;
    use proto::schema::Method;

    /// What comes out when `message` arrives in pieces of `step` bytes.
    fn write(method: &str, message: &impl prost::Message, step: usize) -> String {
        let encoded = message.encode_to_vec();
        let mut writer = JsonWriter::new(Method::of_path(method).unwrap().response, encoded.len());
        let mut json = Vec::new();
        for piece in encoded.chunks(step) {
            writer.push(piece).unwrap();
            json.extend_from_slice(&writer.take());
        }
        json.extend_from_slice(&writer.finish().unwrap());
        String::from_utf8(json).unwrap()
    }

    fn check(method: &str, message: &impl prost::Message, expected: &str) {
        for step in [1, 2, 3, 7, 1000] {
            assert_eq!(write(method, message, step), expected, "pieces of {step}");
        }
    }

    #[test]
    fn default_values_are_left_out_and_large_numbers_are_strings() {
        check("/etcdserverpb.KV/Range", &RangeResponse::default(), "{}");
        let header = ResponseHeader { cluster_id: u64::MAX, member_id: 1, revision: -1, raft_term: 0 };
        let kv = KeyValue {
            key: "foo".into(),
            value: b"\xfb\xff"[..].into(),
            mod_revision: 7,
            ..Default::default()
        };
        let kvs = vec![kv, KeyValue::default()];
        check(
            "/etcdserverpb.KV/Range",
            &RangeResponse { header: Some(header), kvs, more: true, count: 2 },
            concat!(
                r#"{"header":{"cluster_id":"18446744073709551615","member_id":"1","revision":"-1"},"#,
                r#""kvs":[{"key":"Zm9v","mod_revision":"7","value":"+/8="},{}],"more":true,"count":"2"}"#
            ),
        );
        let hash = HashKvResponse { hash: u32::MAX, ..Default::default() };
        check("/etcdserverpb.Maintenance/HashKV", &hash, r#"{"hash":4294967295}"#);
    }

    #[test]
    fn enums_have_names_unless_they_are_unknown() {
        let alarm = |alarm| AlarmMember { member_id: 1, alarm };
        let answer = AlarmResponse { header: None, alarms: vec![alarm(0), alarm(1), alarm(9)] };
        check(
            "/etcdserverpb.Maintenance/Alarm",
            &answer,
            r#"{"alarms":[{"memberID":"1"},{"memberID":"1","alarm":"NOSPACE"},{"memberID":"1","alarm":9}]}"#,
        );
    }

    #[test]
    fn lists_of_plain_values_keep_the_empty_ones() {
        let keys = vec!["".into(), "a".into()];
        let lease = LeaseTimeToLiveResponse { id: 1, keys, granted_ttl: 5, ..Default::default() };
        check(
            "/etcdserverpb.Lease/LeaseTimeToLive",
            &lease,
            r#"{"ID":"1","grantedTTL":"5","keys":["","YQ=="]}"#,
        );
        let status = StatusResponse { errors: vec!["a \"b\"\n\u{e4}".into()], ..Default::default() };
        check("/etcdserverpb.Maintenance/Status", &status, "{\"errors\":[\"a \\\"b\\\"\\n\u{e4}\"]}");
    }

    #[test]
    fn objects_may_be_empty_and_nested() {
        let op = |response| ResponseOp { response: Some(response) };
        let inner = TxnResponse { responses: vec![ResponseOp { response: None }], ..Default::default() };
        let answer = TxnResponse {
            header: Some(ResponseHeader::default()),
            succeeded: true,
            responses: vec![
                op(response_op::Response::ResponseRange(RangeResponse::default())),
                op(response_op::Response::ResponseTxn(inner)),
            ],
        };
        check(
            "/etcdserverpb.KV/Txn",
            &answer,
            concat!(
                r#"{"header":{},"succeeded":true,"#,
                r#""responses":[{"response_range":{}},{"response_txn":{"responses":[{}]}}]}"#
            ),
        );
    }

    #[test]
    fn no_bytes_make_it_panic() {
        let answer = RangeResponse {
            header: Some(ResponseHeader { revision: 300, ..Default::default() }),
            kvs: vec![KeyValue { key: "foo".into(), ..Default::default() }],
            ..Default::default()
        };
        let encoded = answer.encode_to_vec();
        let message = Method::of_path("/etcdserverpb.KV/Range").unwrap().response;
        for position in 0..encoded.len() {
            for byte in 0..=255 {
                let mut damaged = encoded.clone();
                damaged[position] = byte;
                for length in [0, 1, encoded.len(), usize::MAX] {
                    let mut writer = JsonWriter::new(message, length);
                    let _malformed = writer.push(&damaged);
                }
            }
        }
    }
}
