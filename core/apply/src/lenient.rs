//! Decodes requests that Go members log and apply, but that prost rejects: strings that are not UTF-8, unknown fields of
//! any form ([`proto::lenient`]), and transactions nested as deep as a raised `--max-txn-ops` allows.

use crate::flat_txn::FlatTxn;
use crate::nested::{OPERATION_TXN, RAFT_REQUEST_TXN, TXN_COMPARE, TXN_FAILURE, TXN_SUCCESS};
use bytes::Bytes;
use prost::encoding;
use proto::etcdserverpb::InternalRaftRequest;
use proto::lenient::{Value, fields};
use proto::schema::{Field, Kind, Label, Message, Method};
use proto::v2pb;
use std::borrow::Cow;

/// Makes a valid string of any bytes.
pub(crate) type ToText = fn(&[u8]) -> Cow<'_, str>;

/// A v3 request, with its transaction taken out. `auth_text` is for the names and passwords in it.
pub(crate) fn request(data: Bytes, auth_text: ToText) -> Option<(InternalRaftRequest, Option<FlatTxn>)> {
    let mut clean = Vec::new();
    let mut txn_fields: Option<Vec<_>> = None;
    for (number, value) in fields(data)? {
        match (number, value, schema_of(number)) {
            (RAFT_REQUEST_TXN, Value::Bytes(txn), _) => {
                txn_fields.get_or_insert_default().extend(fields(txn)?)
            }
            (_, Value::Bytes(message), Some(schema)) => {
                let text = if number == MEMBER_ATTR_SET { json_text } else { auth_text };
                encoding::bytes::encode(number, &normalize(message, schema, text)?, &mut clean);
            }
            (_, Value::Bytes(bytes), None) => encoding::bytes::encode(number, &bytes, &mut clean),
            (_, Value::Varint(value), _) => encoding::uint64::encode(number, &value, &mut clean),
        }
    }
    let request: InternalRaftRequest = prost::Message::decode(Bytes::from(clean)).ok()?;
    let txn = match txn_fields {
        Some(fields) => Some(txn(fields)?),
        None => None,
    };
    request.v2.is_empty().then_some((request, txn))
}

/// The ID, method, path and value of a v2 request.
pub(crate) fn v2_request(data: Bytes) -> Option<v2pb::Request> {
    decode(data, &V2_REQUEST)
}

fn txn(outermost: Vec<(u32, Value)>) -> Option<FlatTxn> {
    enum Todo {
        Txn(Vec<(u32, Value)>),
        Operation(Bytes),
        EndBranch,
    }
    let schema = schema_of(RAFT_REQUEST_TXN)?;
    let (Kind::Message(compare), Kind::Message(operation)) =
        (kind_of(schema, TXN_COMPARE)?, kind_of(schema, TXN_SUCCESS)?)
    else {
        return None;
    };
    let mut flat = FlatTxn::default();
    let mut stack = vec![Todo::Txn(outermost)];
    while let Some(next) = stack.pop() {
        match next {
            Todo::Txn(txn) => {
                flat.begin(
                    messages(&txn, TXN_COMPARE).map(|data| decode(data, compare)).collect::<Option<_>>()?,
                );
                for branch in [TXN_FAILURE, TXN_SUCCESS] {
                    stack.push(Todo::EndBranch);
                    stack.extend(messages(&txn, branch).rev().map(Todo::Operation));
                }
            }
            // Go has encoded the entry, so at most one member of the oneof is there.
            Todo::Operation(data) => match messages(&fields(data.clone())?, OPERATION_TXN).next() {
                Some(inner) => stack.push(Todo::Txn(fields(inner)?)),
                None => flat.push(decode(data, operation)?),
            },
            Todo::EndBranch => flat.end_branch(),
        }
    }
    Some(flat)
}

fn messages(fields: &[(u32, Value)], wanted: u32) -> impl DoubleEndedIterator<Item = Bytes> {
    fields.iter().filter_map(move |field| match field {
        (number, Value::Bytes(message)) if *number == wanted => Some(message.clone()),
        _ => None,
    })
}

fn decode<M: prost::Message + Default>(data: Bytes, schema: &Message) -> Option<M> {
    M::decode(normalize(data, schema, json_text)?).ok()
}

/// Encodes a message again with only the fields of `schema`, and valid strings. It must not hold a transaction: no other
/// message is recursive.
fn normalize(data: Bytes, schema: &Message, text: ToText) -> Option<Bytes> {
    let mut out = Vec::with_capacity(data.len());
    for (number, value) in fields(data)? {
        match (kind_of(schema, number), value) {
            (Some(Kind::Message(inner)), Value::Bytes(message)) => {
                encoding::bytes::encode(number, &normalize(message, inner, text)?, &mut out);
            }
            (Some(Kind::String), Value::Bytes(string)) => {
                encoding::string::encode(number, &text(&string).into_owned(), &mut out);
            }
            (Some(Kind::Bytes), Value::Bytes(bytes)) => encoding::bytes::encode(number, &bytes, &mut out),
            (None | Some(Kind::Message(_) | Kind::String | Kind::Bytes), _) | (_, Value::Bytes(_)) => {}
            (Some(_), Value::Varint(value)) => encoding::uint64::encode(number, &value, &mut out),
        }
    }
    Some(out.into())
}

/// Replaces each invalid byte with U+FFFD, as Go does when it stores a member as JSON.
fn json_text(bytes: &[u8]) -> Cow<'_, str> {
    let chunks = bytes.utf8_chunks();
    chunks.map(|chunk| chunk.valid().to_owned() + &"\u{fffd}".repeat(chunk.invalid().len())).collect()
}

fn kind_of(schema: &Message, number: u32) -> Option<Kind> {
    schema.0.iter().find(|field| field.number == number).map(|field| field.kind)
}

/// The schema of a field of `InternalRaftRequest`, if its content can come from a client or an operator.
fn schema_of(number: u32) -> Option<&'static Message> {
    let method = match number {
        3 => "KV/Range",
        4 => "KV/Put",
        5 => "KV/DeleteRange",
        RAFT_REQUEST_TXN => "KV/Txn",
        7 => "KV/Compact",
        8 => "Lease/LeaseGrant",
        9 => "Lease/LeaseRevoke",
        10 => "Maintenance/Alarm",
        100 => return Some(&HEADER),
        1000 => "Auth/AuthEnable",
        1011 => "Auth/AuthDisable",
        1012 => return Some(&AUTHENTICATE),
        1013 => "Auth/AuthStatus",
        1100 => "Auth/UserAdd",
        1101 => "Auth/UserDelete",
        1102 => "Auth/UserGet",
        1103 => "Auth/UserChangePassword",
        1104 => "Auth/UserGrantRole",
        1105 => "Auth/UserRevokeRole",
        1106 => "Auth/UserList",
        1107 => "Auth/RoleList",
        1200 => "Auth/RoleAdd",
        1201 => "Auth/RoleDelete",
        1202 => "Auth/RoleGet",
        1203 => "Auth/RoleGrantPermission",
        1204 => "Auth/RoleRevokePermission",
        MEMBER_ATTR_SET => return Some(&MEMBER_ATTRIBUTES),
        _ => return None,
    };
    Some(Method::of_path(&format!("/etcdserverpb.{method}"))?.request)
}

const MEMBER_ATTR_SET: u32 = 1301;

const fn field(number: u32, name: &'static str, kind: Kind) -> Field {
    Field { name, number, kind, label: Label::One }
}

// No RPC has these messages, so the generated schema lacks them.
static HEADER: Message = Message(&[
    field(1, "ID", Kind::Uint64),
    field(2, "username", Kind::String),
    field(3, "auth_revision", Kind::Uint64),
]);
static AUTHENTICATE: Message = Message(&[
    field(1, "name", Kind::String),
    field(2, "password", Kind::String),
    field(3, "simple_token", Kind::String),
]);
static MEMBER_ATTRIBUTES: Message = Message(&[
    field(1, "member_ID", Kind::Uint64),
    field(2, "member_attributes", Kind::Message(&ATTRIBUTES)),
]);
static ATTRIBUTES: Message = Message(&[
    field(1, "name", Kind::String),
    Field { label: Label::Many, ..field(2, "client_urls", Kind::String) },
]);
static V2_REQUEST: Message = Message(&[
    field(1, "id", Kind::Uint64),
    field(2, "method", Kind::String),
    field(3, "path", Kind::String),
    field(4, "val", Kind::String),
]);

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;
    use proto::authpb::Permission;
    use proto::etcdserverpb::{AuthRoleGrantPermissionRequest, AuthUserDeleteRequest};

    #[test]
    fn names_that_are_not_utf8_are_read_and_keys_stay_as_they_are() {
        let perm = Some(Permission { key: Bytes::from_static(b"\xff"), ..Permission::default() });
        let grant = |name: &str| AuthRoleGrantPermissionRequest { name: name.into(), perm: perm.clone() };
        let delete = |name: &str| AuthUserDeleteRequest { name: name.into() };
        let entry = |name: &str| InternalRaftRequest {
            auth_role_grant_permission: Some(grant(name)),
            auth_user_delete: Some(delete(name)),
            ..InternalRaftRequest::default()
        };
        let read = |bytes: Vec<u8>| request(bytes.into(), String::from_utf8_lossy).unwrap().0;
        let mut bytes = entry("n?me").encode_to_vec();
        assert_eq!(read(bytes.clone()), entry("n?me"));
        bytes.iter_mut().filter(|byte| **byte == b'?').for_each(|byte| *byte = 0xff);
        assert_eq!(read(bytes), entry("n\u{fffd}me"));
    }

    #[test]
    fn every_request_of_a_client_may_hold_unknown_fields_of_any_form() {
        let groups = [[0x7b; 200], [0x7c; 200]].concat();
        let wrong_wire_type = b"\x0d1234".to_vec();
        let huge_number = b"\xf8\xff\xff\xff\x3f\x00".to_vec();
        let huge_varint = [&[0x78][..], &[0xff; 9], &[0x7f]].concat();
        let unknown = [groups, wrong_wire_type, huge_number, huge_varint].concat();
        for number in [3..=10, 1000..=1000, 1011..=1013, 1100..=1107, 1200..=1204].into_iter().flatten() {
            let [plain, odd] = [&Vec::new(), &unknown].map(|message| {
                let mut data = Vec::new();
                encoding::bytes::encode(number, message, &mut data);
                Bytes::from(data)
            });
            let (mut found, txn) = request(odd, String::from_utf8_lossy).expect("it is decoded");
            found.txn = txn.map(FlatTxn::into_request);
            assert_eq!(Ok(found), InternalRaftRequest::decode(plain), "field {number}");
        }
    }
}
