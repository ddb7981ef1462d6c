//! Encodes a request as the payload of a Raft entry.

use crate::api::error::{self, ApiError};
use apply::auth::Identity;
use apply::{Payload, decode_payload};
use bytes::{Bytes, BytesMut};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use proto::raftpb::Entry;
use types::RequestId;

/// Requests that become Raft entries. Each value is the request's field number in `InternalRaftRequest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// `PutRequest`
    Put = 4,
    /// `DeleteRangeRequest`
    DeleteRange = 5,
    /// `TxnRequest`
    Txn = 6,
    /// `CompactionRequest`
    Compaction = 7,
    /// `LeaseGrantRequest`
    LeaseGrant = 8,
    /// `LeaseRevokeRequest`
    LeaseRevoke = 9,
    /// `AlarmRequest`
    Alarm = 10,
    /// `LeaseCheckpointRequest`
    LeaseCheckpoint = 11,
    /// `AuthEnableRequest`
    AuthEnable = 1000,
    /// `AuthDisableRequest`
    AuthDisable = 1011,
    /// `InternalAuthenticateRequest`
    Authenticate = 1012,
    /// `AuthUserAddRequest`
    AuthUserAdd = 1100,
    /// `AuthUserDeleteRequest`
    AuthUserDelete = 1101,
    /// `AuthUserChangePasswordRequest`
    AuthUserChangePassword = 1103,
    /// `AuthUserGrantRoleRequest`
    AuthUserGrantRole = 1104,
    /// `AuthUserRevokeRoleRequest`
    AuthUserRevokeRole = 1105,
    /// `AuthRoleAddRequest`
    AuthRoleAdd = 1200,
    /// `AuthRoleDeleteRequest`
    AuthRoleDelete = 1201,
    /// `AuthRoleGrantPermissionRequest`
    AuthRoleGrantPermission = 1203,
    /// `AuthRoleRevokePermissionRequest`
    AuthRoleRevokePermission = 1204,
    /// `DowngradeInfoSetRequest`
    DowngradeInfoSet = 1302,
}

const HEADER_FIELD: u32 = 100;

/// Encodes the `InternalRaftRequest` of a checked `request`; a large value is copied once.
///
/// # Errors
/// [`error::REQUEST_TOO_LARGE`] if the result is longer than `max_bytes` (`--max-request-bytes`);
/// [`error::NAME_TOO_LONG`] for a new user or role that no backend can store.
pub fn proposal(
    id: RequestId,
    identity: Identity,
    command: Command,
    request: &impl Message,
    max_bytes: usize,
) -> Result<Bytes, ApiError> {
    let header = RequestHeader { id: id.0, username: identity.user, auth_revision: identity.auth_revision };
    let field_len = |number, len| key_len(number) + encoded_len_varint(len as u64) + len;
    let (request_field, request_len, header_len) =
        (command as u32, request.encoded_len(), header.encoded_len());
    let len = field_len(request_field, request_len) + field_len(HEADER_FIELD, header_len);
    if len > max_bytes {
        return Err(error::REQUEST_TOO_LARGE);
    }
    let mut out = BytesMut::with_capacity(len);
    // Fields are in the order of their numbers, as Go encodes them.
    if request_field < HEADER_FIELD {
        put_message(request_field, request, request_len, &mut out);
        put_message(HEADER_FIELD, &header, header_len, &mut out);
    } else {
        put_message(HEADER_FIELD, &header, header_len, &mut out);
        put_message(request_field, request, request_len, &mut out);
    }
    let out = out.freeze();
    // Go members exit when they apply such an entry.
    if matches!(command, Command::AuthUserAdd | Command::AuthRoleAdd) && adds_long_name(&out) {
        return Err(error::NAME_TOO_LONG);
    }
    // An entry that cannot be decoded would stop the member at every start.
    debug_assert!(is_readable(&out), "a checked request can be read from the log");
    Ok(out)
}

fn put_message(number: u32, message: &impl Message, len: usize, out: &mut BytesMut) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(len as u64, out);
    message.encode_raw(out);
}

fn adds_long_name(data: &Bytes) -> bool {
    let request = InternalRaftRequest::decode(data.clone()).unwrap_or_default();
    let name = request.auth_user_add.map(|add| add.name).or(request.auth_role_add.map(|add| add.name));
    name.is_some_and(|name| name.len() > apply::auth::name::BYTES_MAX)
}

fn is_readable(data: &Bytes) -> bool {
    let entry = Entry { data: Some(data.clone()), ..Entry::default() };
    matches!(decode_payload(&entry), Ok(Payload::Request(_)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
    use proto::membershippb::DowngradeInfoSetRequest;

    #[test]
    fn a_name_that_the_backend_cannot_store_is_not_proposed() {
        for command in [Command::AuthUserAdd, Command::AuthRoleAdd] {
            for (len, expected) in [(32768, None), (32769, Some(error::NAME_TOO_LONG))] {
                // The name is field 1 of both requests.
                let add = proto::etcdserverpb::AuthRoleAddRequest { name: "n".repeat(len) };
                assert_eq!(
                    proposal(RequestId(1), Identity::default(), command, &add, 1 << 20).err(),
                    expected
                );
            }
        }
    }

    #[test]
    fn a_put_looks_as_go_writes_it() {
        let put = PutRequest { key: "foo".into(), value: "bar".into(), ..PutRequest::default() };
        let id = RequestId(4_155_219_371_842_384_643);
        let data = proposal(id, Identity::default(), Command::Put, &put, 1000).unwrap();
        assert!(data.starts_with(b"\x22\x0a\x0a\x03foo\x12\x03bar\xa2\x06\x0a\x08"));
        let decoded = InternalRaftRequest::decode(data.clone()).unwrap();
        assert_eq!((decoded.put, decoded.header.unwrap().id), (Some(put.clone()), id.0));
        let down = DowngradeInfoSetRequest { enabled: true, ver: "3.6.0".into() };
        let data = proposal(id, Identity::default(), Command::DowngradeInfoSet, &down, 1000).unwrap();
        assert!(
            data.starts_with(b"\xa2\x06\x0a\x08") && data.ends_with(b"\xb2\x51\x09\x08\x01\x12\x053.6.0")
        );
        let data = proposal(id, Identity::default(), Command::Put, &put, 1000).unwrap();
        let exact = proposal(id, Identity::default(), Command::Put, &put, data.len());
        assert_eq!(exact.unwrap().len(), data.len());
        let short = proposal(id, Identity::default(), Command::Put, &put, data.len() - 1);
        assert_eq!(short, Err(error::REQUEST_TOO_LARGE));
    }
}
