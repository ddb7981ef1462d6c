//! Requests about users and roles whose text is none.
//!
//! Members up to 3.6 log whatever bytes anybody has sent there, logged in or not, and refuse nearly all of them when they apply them.
//! Etcd 3.7 ends at such an entry. Here what is no UTF-8 is replaced, and the request then meets the same end as theirs.

use crate::nested::message;
use bytes::{Buf, Bytes};
use prost::DecodeError;
use prost::encoding::{self, DecodeContext, WireType, decode_key, encode_varint};

/// The fields with text in a request about users or roles.
pub(crate) fn about_users(tag: u32) -> Option<&'static [u32]> {
    match tag {
        AUTHENTICATE | USER_CHANGE_PASSWORD => Some(&[1, 2, 3]),
        USER_ADD => Some(&[1, 2, 4]),
        USER_GRANT_ROLE | USER_REVOKE_ROLE => Some(&[1, 2]),
        USER_DELETE | USER_GET | ROLE_ADD..=ROLE_REVOKE_PERMISSION => Some(&[1]),
        _ => None,
    }
}

/// The message `data` with its length in front, and valid text in the fields `texts`.
pub(crate) fn make_valid(mut data: Bytes, texts: &[u32]) -> Result<Vec<u8>, DecodeError> {
    let mut fields = Vec::with_capacity(data.len());
    while data.has_remaining() {
        let (tag, wire_type) = decode_key(&mut data)?;
        if wire_type != WireType::LengthDelimited {
            // None of these messages has such a field.
            encoding::skip_field(wire_type, tag, &mut data, DecodeContext::default())?;
            continue;
        }
        let value = message(wire_type, &mut data)?;
        if texts.contains(&tag) {
            encoding::string::encode(tag, &String::from_utf8_lossy(&value).into_owned(), &mut fields);
        } else {
            encoding::bytes::encode(tag, &value, &mut fields);
        }
    }
    let mut message = Vec::with_capacity(fields.len() + 4);
    encode_varint(fields.len() as u64, &mut message);
    message.append(&mut fields);
    Ok(message)
}

const AUTHENTICATE: u32 = 1012;
const USER_ADD: u32 = 1100;
const USER_DELETE: u32 = 1101;
const USER_GET: u32 = 1102;
const USER_CHANGE_PASSWORD: u32 = 1103;
const USER_GRANT_ROLE: u32 = 1104;
const USER_REVOKE_ROLE: u32 = 1105;
const ROLE_ADD: u32 = 1200;
const ROLE_REVOKE_PERMISSION: u32 = 1204;

#[cfg(test)]
mod tests {
    use crate::nested::decode_raft_request;
    use authpb::Permission;
    use bytes::Bytes;
    use prost::Message;
    use proto::authpb;
    use proto::etcdserverpb::{AuthRoleGrantPermissionRequest, AuthUserDeleteRequest, InternalRaftRequest};

    #[test]
    fn names_that_are_no_text_are_read_and_keys_stay_as_they_are() {
        let perm = Some(Permission { key: Bytes::from_static(b"\xff"), ..Permission::default() });
        let grant = |name: &str| AuthRoleGrantPermissionRequest { name: name.into(), perm: perm.clone() };
        let delete = |name: &str| AuthUserDeleteRequest { name: name.into() };
        let entry = |name: &str| InternalRaftRequest {
            auth_role_grant_permission: Some(grant(name)),
            auth_user_delete: Some(delete(name)),
            ..InternalRaftRequest::default()
        };
        let mut bytes = entry("n?me").encode_to_vec();
        assert_eq!(decode_raft_request(bytes.clone().into()), Ok(entry("n?me")));
        bytes.iter_mut().filter(|byte| **byte == b'?').for_each(|byte| *byte = 0xff);
        assert_eq!(decode_raft_request(bytes.into()), Ok(entry("n\u{fffd}me")));
    }
}
