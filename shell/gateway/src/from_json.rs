//! JSON to protobuf: the request of a method, field by field into its encoded form.
//!
//! Nothing is built in between, so a request takes memory in proportion to its text. Every form that etcd 3.5 or 3.7
//! accepts is accepted. Source of the rules: `docs/internals/formats/gateway.md`.

use std::fmt;
use std::ops::Range;

use base64::Engine;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::schema::{Field, Kind, Label, Message};
use serde::Deserialize;
use serde::de::{
    DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor,
};
use serde_json::value::RawValue;

use crate::dialect::Dialect;
use crate::{number, unicode};

/// Encodes `json`, which has to be one value, as a `message`.
///
/// # Errors
/// It is no JSON, nested deeper than 128 levels, or has a field of another type than the message.
pub fn encode(json: &[u8], message: &'static Message) -> Result<Vec<u8>, serde_json::Error> {
    encode_in(json, message, Dialect::V3_7)
}

/// As [`encode`]; in the dialect of 3.5 an unknown enum name is an error too.
pub(crate) fn encode_in(
    json: &[u8],
    message: &'static Message,
    dialect: Dialect,
) -> Result<Vec<u8>, serde_json::Error> {
    let mut encoded = Vec::new();
    let json = unicode::repair(json);
    let mut reader = serde_json::Deserializer::from_str(&json);
    reader.deserialize_any(Fields { message, dialect, out: &mut encoded })?;
    reader.end()?;
    Ok(encoded)
}

/// Reads an object as the fields of `message`.
struct Fields<'a> {
    message: &'static Message,
    dialect: Dialect,
    out: &'a mut Vec<u8>,
}

impl<'de> Visitor<'de> for Fields<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Fields { message, dialect, out } = self;
        let start = out.len();
        // At most one for each field of the message, in the order of their bytes.
        let mut written: Vec<Written> = Vec::new();
        while let Some(name) = object.next_key_seed(Name(message))? {
            let is_overridden = |(field, is_camel_case): &(&Field, bool)| {
                !is_camel_case
                    && written.iter().any(|old| old.field.number == field.number && old.is_camel_case)
            };
            let Some((field, is_camel_case)) = name.filter(|name| !is_overridden(name)) else {
                object.next_value::<IgnoredAny>()?;
                continue;
            };
            let from = out.len();
            object.next_value_seed(Value { field, is_element: false, dialect, out: &mut *out })?;
            written.retain(|old| old.field.number != field.number);
            written.push(Written { field, is_camel_case, bytes: from..out.len() });
        }
        keep_only(&written, start, out);
        Ok(())
    }
}

/// The value of a field that counts so far. As in etcd 3.5, the last one wins, but a name in camel case overrides the name
/// from the .proto in either order.
struct Written {
    field: &'static Field,
    is_camel_case: bool,
    /// Its place in the output. For a field of a oneof, this is empty only if the value is null.
    bytes: Range<usize>,
}

impl Written {
    /// Of the fields of a oneof, etcd 3.5 keeps the one that is declared last.
    fn displaces(&self, other: &Written) -> bool {
        matches!(self.field.label, Label::Choice(_))
            && self.field.label == other.field.label
            && self.field.number > other.field.number
            && !self.bytes.is_empty()
    }
}

/// Removes from `out[start..]` the values that were overridden or displaced.
fn keep_only(written: &[Written], start: usize, out: &mut Vec<u8>) {
    let mut end = start;
    for kept in written.iter().filter(|value| !written.iter().any(|other| other.displaces(value))) {
        if kept.bytes.start != end {
            out.copy_within(kept.bytes.clone(), end);
        }
        end += kept.bytes.len();
    }
    out.truncate(end);
}

/// Finds a field by either of its names, and tells whether that was the one in camel case.
struct Name(&'static Message);

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Option<(&'static Field, bool)>;

    fn deserialize<D: Deserializer<'de>>(self, name: D) -> Result<Self::Value, D::Error> {
        name.deserialize_str(self)
    }
}

impl Visitor<'_> for Name {
    type Value = Option<(&'static Field, bool)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
        let field = self.0.0.iter().find(|field| field.name == name || field.is_json_name(name));
        Ok(field.map(|field| (field, field.name != name)))
    }
}

/// Reads the value of `field` and writes it, or nothing for null and for its default.
struct Value<'a> {
    field: &'static Field,
    /// Whether this is one of several, which are written even if they are the default or null.
    is_element: bool,
    dialect: Dialect,
    out: &'a mut Vec<u8>,
}

impl Value<'_> {
    fn is_list(&self) -> bool {
        self.field.label == Label::Many && !self.is_element
    }

    fn varint(&mut self, value: u64) {
        if value != 0 || self.field.label != Label::One {
            encode_key(self.field.number, WireType::Varint, self.out);
            encode_varint(value, self.out);
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() || self.field.label != Label::One {
            encode_key(self.field.number, WireType::LengthDelimited, self.out);
            encode_varint(bytes.len() as u64, self.out);
            self.out.extend_from_slice(bytes);
        }
    }

    /// A number or the name of one, as the text has it.
    fn number<E: Error>(mut self, text: &str) -> Result<(), E> {
        if text == "null" {
            return self.visit_unit();
        }
        let quoted: Option<String> =
            text.starts_with('"').then(|| serde_json::from_str(text)).transpose().map_err(E::custom)?;
        let number = match (self.field.kind, quoted) {
            (Kind::Enum(values), Some(name)) => {
                let Some((_, number)) = values.iter().find(|(known, _)| *known == name) else {
                    return match self.dialect {
                        Dialect::V3_5 => Err(E::invalid_value(Unexpected::Str(&name), &self)),
                        Dialect::V3_7 => Ok(()),
                    };
                };
                Some(i128::from(*number))
            }
            (_, Some(quoted)) => number::whole(&quoted).or_else(|| number::loosely_quoted(text)),
            (_, None) => number::whole(text),
        };
        let encoded = number.and_then(|number| match self.field.kind {
            Kind::Int32 | Kind::Enum(_) => i32::try_from(number).ok().map(|number| i64::from(number) as u64),
            Kind::Int64 => i64::try_from(number).ok().map(|number| number as u64),
            Kind::Uint32 => u32::try_from(number).ok().map(u64::from),
            _ => u64::try_from(number).ok(),
        });
        let encoded = encoded.ok_or_else(|| E::invalid_value(Unexpected::Other(text), &self))?;
        self.varint(encoded);
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<(), D::Error> {
        let is_number =
            !matches!(self.field.kind, Kind::Bool | Kind::String | Kind::Bytes | Kind::Message(_));
        if is_number && !self.is_list() {
            // As text, because a floating point number would lose digits.
            return self.number(<&RawValue>::deserialize(value)?.get());
        }
        value.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.field.kind {
            _ if self.is_list() => "a list",
            Kind::Bool => "true or false",
            Kind::String => "a string",
            Kind::Bytes => "a string in base64",
            Kind::Message(_) => "an object",
            Kind::Enum(_) => "an enum name or number",
            _ => "an integer in range",
        };
        write!(f, "{kind} for field \"{}\"", self.field.name)
    }

    fn visit_unit<E: Error>(mut self) -> Result<(), E> {
        match self.field.kind {
            _ if !self.is_element => {}
            Kind::String | Kind::Bytes | Kind::Message(_) => self.bytes(&[]),
            _ => self.varint(0),
        }
        Ok(())
    }

    fn visit_bool<E: Error>(mut self, value: bool) -> Result<(), E> {
        if !matches!(self.field.kind, Kind::Bool) || self.is_list() {
            return Err(E::invalid_type(Unexpected::Bool(value), &self));
        }
        self.varint(value.into());
        Ok(())
    }

    fn visit_str<E: Error>(mut self, text: &str) -> Result<(), E> {
        match self.field.kind {
            _ if self.is_list() => return Err(E::invalid_type(Unexpected::Str(text), &self)),
            Kind::String => self.bytes(text.as_bytes()),
            Kind::Bytes => {
                let bytes = decode_base64(text);
                self.bytes(&bytes.ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))?);
            }
            _ => return Err(E::invalid_type(Unexpected::Str(text), &self)),
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        if self.is_list() {
            let Value { field, dialect, out, .. } = self;
            while list
                .next_element_seed(Value { field, is_element: true, dialect, out: &mut *out })?
                .is_some()
            {}
            return Ok(());
        }
        if !matches!(self.field.kind, Kind::Bytes) {
            return Err(A::Error::invalid_type(Unexpected::Seq, &self));
        }
        let mut bytes = Vec::new();
        while let Some(byte) = list.next_element::<Option<u8>>()? {
            bytes.push(byte.unwrap_or(0));
        }
        self.bytes(&bytes);
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<(), A::Error> {
        let Kind::Message(message) = self.field.kind else {
            return Err(A::Error::invalid_type(Unexpected::Map, &self));
        };
        if self.is_list() {
            return Err(A::Error::invalid_type(Unexpected::Map, &self));
        }
        encode_key(self.field.number, WireType::LengthDelimited, self.out);
        let start = self.out.len();
        Fields { message, dialect: self.dialect, out: &mut *self.out }.visit_map(object)?;
        let mut length = Vec::new();
        encode_varint((self.out.len() - start) as u64, &mut length);
        self.out.splice(start..start, length);
        Ok(())
    }
}

/// Decodes either alphabet, with or without padding, and skips line breaks. etcd 3.7 counts them when it decides whether
/// there is padding; 3.5 always expects it, in the standard alphabet.
fn decode_base64(text: &str) -> Option<Vec<u8>> {
    let decode = |text: &str, alphabet, is_padded| {
        let mode =
            if is_padded { DecodePaddingMode::RequireCanonical } else { DecodePaddingMode::RequireNone };
        let config = GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
        GeneralPurpose::new(alphabet, config.with_decode_padding_mode(mode)).decode(text).ok()
    };
    // A search for one byte uses memchr. One for a set of characters decodes each character of a value of megabytes.
    let has = |byte: u8| text.as_bytes().contains(&byte);
    let alphabet = if has(b'-') || has(b'_') { &alphabet::URL_SAFE } else { &alphabet::STANDARD };
    let is_padded = text.len().is_multiple_of(4);
    if !has(b'\r') && !has(b'\n') {
        return decode(text, alphabet, is_padded);
    }
    let joined = text.replace(['\r', '\n'], "");
    decode(&joined, &alphabet::STANDARD, true).or_else(|| decode(&joined, alphabet, is_padded))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::range_request::SortOrder;
    use proto::etcdserverpb::{
        Compare, PutRequest, RangeRequest, TxnRequest, WatchCreateRequest, WatchRequest, compare, request_op,
        watch_request,
    };
    use proto::schema::Method;

    fn read<M: prost::Message + Default>(method: &str, json: &str) -> Result<M, String> {
        let method = Method::of_path(method).unwrap();
        let encoded = encode(json.as_bytes(), method.request).map_err(|error| error.to_string())?;
        Ok(M::decode(&encoded[..]).unwrap())
    }

    fn range(json: &str) -> Result<RangeRequest, String> {
        read("/etcdserverpb.KV/Range", json)
    }

    #[test]
    fn fields_have_two_names_and_unknown_ones_are_passed_over() {
        let expected =
            RangeRequest { key: "foo".into(), range_end: "fop".into(), limit: 3, ..Default::default() };
        for json in [
            r#"{"key":"Zm9v","range_end":"Zm9w","limit":3}"#,
            r#" { "limit" : "3" , "rangeEnd" : "Zm9w" , "nothing" : [ { "a" : 1e999 } ] , "key" : "Zm9v" } "#,
        ] {
            assert_eq!(range(json).as_ref(), Ok(&expected), "{json}");
        }
    }

    #[test]
    fn bytes_are_read_in_both_alphabets_with_and_without_padding() {
        for (text, bytes) in [
            ("+/8=", &b"\xfb\xff"[..]),
            ("-_8=", b"\xfb\xff"),
            ("+/8", b"\xfb\xff"),
            ("-_8", b"\xfb\xff"),
            ("Zm9v\\n", b"foo"),
            ("+/\\r\\n8=\\n", b"\xfb\xff"),
            ("", b""),
        ] {
            assert_eq!(range(&format!("{{\"key\":\"{text}\"}}")).unwrap().key, bytes, "{text}");
        }
        for text in ["Zm9v!", "Z", "+_8=", "Zm9v ", "+/8=="] {
            assert!(range(&format!("{{\"key\":\"{text}\"}}")).is_err(), "{text}");
        }
    }

    #[test]
    fn enums_have_names_and_numbers_and_unknown_names_are_dropped() {
        for (value, expected) in [
            ("\"DESCEND\"", SortOrder::Descend as i32),
            ("2", SortOrder::Descend as i32),
            ("7", 7),
            ("\"descend\"", 0),
            ("null", 0),
        ] {
            assert_eq!(
                range(&format!("{{\"sort_order\":{value}}}")).unwrap().sort_order,
                expected,
                "{value}"
            );
        }
        let watch: WatchRequest =
            read("/etcdserverpb.Watch/Watch", r#"{"create_request":{"filters":["NOPUT","NOTHING",1]}}"#)
                .unwrap();
        let filters = WatchCreateRequest { filters: vec![0, 1], ..Default::default() };
        assert_eq!(watch.request_union, Some(watch_request::RequestUnion::CreateRequest(filters)));
    }

    #[test]
    fn what_has_another_type_is_refused() {
        for json in [
            r#"{"key":7}"#,
            r#"{"key":["Zm9v"]}"#,
            r#"{"limit":"x"}"#,
            r#"{"limit":1.5}"#,
            r#"{"limit":9223372036854775808}"#,
            r#"{"limit":true}"#,
            r#"{"limit":{}}"#,
            r#"{"serializable":"true"}"#,
            r#"{"serializable":1}"#,
            r#"{"sort_order":3000000000}"#,
            r#"{"key":[256]}"#,
            "[]",
            "7",
            "{",
            r#"{"key":"Zm9v"} x"#,
            "{\"key\":\"\u{1}\"}",
        ] {
            assert!(range(json).is_err(), "{json}");
        }
        for json in [r#"{"compare":{}}"#, r#"{"success":[{"request_put":[]}]}"#] {
            assert!(read::<TxnRequest>("/etcdserverpb.KV/Txn", json).is_err(), "{json}");
        }
    }

    #[test]
    fn loose_forms_of_etcd_3_5_mean_the_same_as_plain_ones() {
        for (method, loose, plain) in [
            ("KV/Range", "null", "{}"),
            ("KV/Range", r#"{"key":[102,null,255],"limit":" -3 "}"#, r#"{"key":"ZgD/","limit":-3}"#),
            ("KV/Range", r#"{"key":"YQ==","limit":1,"key":"Yg=="}"#, r#"{"limit":1,"key":"Yg=="}"#),
            ("KV/Range", r#"{"limit":1,"limit":0,"key":"YQ==","key":null}"#, "{}"),
            ("KV/Range", r#"{"rangeEnd":"YQ==","range_end":"Yg=="}"#, r#"{"range_end":"YQ=="}"#),
            ("KV/Txn", r#"{"success":[{},{}],"success":[null]}"#, r#"{"success":[{}]}"#),
            ("KV/Txn", r#"{"compare":[{"lease":"null","version":1}]}"#, r#"{"compare":[{"lease":0}]}"#),
            ("KV/Txn", r#"{"compare":[{"version":1,"lease":null}]}"#, r#"{"compare":[{"version":1}]}"#),
            ("Cluster/MemberAdd", r#"{"peerURLs":[null,"\ud800"]}"#, r#"{"peerURLs":["","\ufffd"]}"#),
            (
                "Watch/Watch",
                r#"{"createRequest":{"filters":[null]}}"#,
                r#"{"createRequest":{"filters":[0]}}"#,
            ),
        ] {
            let message = Method::of_path(&format!("/etcdserverpb.{method}")).unwrap().request;
            let encoded = |json: &str| encode(json.as_bytes(), message).unwrap();
            assert_eq!(encoded(loose), encoded(plain), "{loose}");
        }
    }

    #[test]
    fn a_choice_keeps_its_zero() {
        let json =
            r#"{"compare":[{"key":"Zm9v","version":"0"}],"success":[{"requestPut":{"key":"Zm9v"}},{}]}"#;
        let txn: TxnRequest = read("/etcdserverpb.KV/Txn", json).unwrap();
        let target_union = Some(compare::TargetUnion::Version(0));
        assert_eq!(txn.compare, [Compare { key: "foo".into(), target_union, ..Default::default() }]);
        let put = PutRequest { key: "foo".into(), ..Default::default() };
        let operations: Vec<_> = txn.success.into_iter().map(|operation| operation.request).collect();
        assert_eq!(operations, [Some(request_op::Request::RequestPut(put)), None]);
    }

    #[test]
    fn depth_is_bounded() {
        let nested = |depth: usize| {
            format!("{}{}", r#"{"success":[{"request_txn":"#.repeat(depth) + "{}", "}]}".repeat(depth))
        };
        assert!(read::<TxnRequest>("/etcdserverpb.KV/Txn", &nested(40)).is_ok());
        for depth in [50, 100_000] {
            let error = read::<TxnRequest>("/etcdserverpb.KV/Txn", &nested(depth)).unwrap_err();
            assert!(error.contains("recursion limit"), "{error}");
        }
        assert!(range(&format!("{{\"nothing\":{}", "[".repeat(1_000_000))).is_err());
    }
}
