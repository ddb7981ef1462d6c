//! Takes the simple token out of a login entry before it is archived.
//!
//! The history hash covers each entry's length and CRC-32C, and members and readers of every release compare it. So the
//! token is replaced by a placeholder of the same length and CRC. That leaves 59 of a token's 91 bits unknown, and a guess can be
//! tested only by a request to the cluster.

use bytes::Bytes;
use prost::Message;
use proto::raftpb::{Entry, EntryType};

/// The last bytes of a placeholder, whose low four bits are chosen to give the CRC.
const FREE_BYTES: usize = 12;

/// The login in an `InternalRaftRequest`. Other fields are skipped, so a user name need not be UTF-8.
#[derive(Message)]
struct Request {
    #[prost(message, optional, tag = "1012")]
    login: Option<Login>,
}

#[derive(Message)]
struct Login {
    #[prost(bytes = "bytes", tag = "3")]
    token: Bytes,
}

/// Replaces the token if `entry` is a login.
pub(crate) fn redact(entry: &mut Entry) {
    let is_normal = entry.r#type() == EntryType::EntryNormal;
    let Some(data) = entry.data.as_mut().filter(|_| is_normal) else { return };
    let Ok(Request { login: Some(Login { token }) }) = Request::decode(data.clone()) else { return };
    // Go etcd and oxetcd issue at least 16 letters, or none with JWT.
    if token.len() <= FREE_BYTES {
        return;
    }
    // The token is the last field of the last message.
    let start =
        data.windows(token.len()).rposition(|bytes| bytes == token).expect("it was decoded from there");
    *data = [&data[..start], &placeholder(&token), &data[start + token.len()..]].concat().into();
}

/// ASCII with the length and CRC of `token`. It begins with a dot, which ends the prefix of a real token, so no client can present it.
fn placeholder(token: &[u8]) -> Vec<u8> {
    let with_bits = |bits: u64| {
        let mut text = vec![b'.'; token.len() - FREE_BYTES];
        text.extend((0..FREE_BYTES).map(|place| b'0' | (bits >> (4 * place)) as u8 & 0xf));
        text
    };
    let blank = crc32c::crc32c(&with_bits(0));
    // A CRC is linear, so this is Gaussian elimination. Each row is a change of the CRC, with the bits that cause it.
    let mut rows = Vec::new();
    for bit in (0..4 * FREE_BYTES).map(|place| 1 << place) {
        rows.push(reduce(&rows, (crc32c::crc32c(&with_bits(bit)) ^ blank, bit)));
    }
    let (rest, bits) = reduce(&rows, (crc32c::crc32c(token) ^ blank, 0));
    assert_eq!(rest, 0, "the free bits can give every CRC");
    with_bits(bits)
}

/// Clears the highest bit of each row's change in `change`.
fn reduce(rows: &[(u32, u64)], (mut change, mut bits): (u32, u64)) -> (u32, u64) {
    for (row_change, row_bits) in rows {
        if change ^ row_change < change {
            (change, bits) = (change ^ row_change, bits ^ row_bits);
        }
    }
    (change, bits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::name::Link;
    use proto::etcdserverpb::{InternalAuthenticateRequest, InternalRaftRequest, PutRequest};

    fn entry(request: &InternalRaftRequest) -> Entry {
        Entry { index: 7, term: 2, data: Some(request.encode_to_vec().into()), ..Entry::default() }
    }

    fn login(token: &str) -> InternalRaftRequest {
        let login = InternalAuthenticateRequest {
            name: "root".into(),
            simple_token: token.into(),
            ..Default::default()
        };
        InternalRaftRequest {
            header: Some(Default::default()),
            authenticate: Some(login),
            ..Default::default()
        }
    }

    #[test]
    fn a_login_loses_its_token_and_keeps_its_history_hash() {
        let mut rng = stdx::prng::Prng::new(1);
        for prefix in ["", "sealed-"].repeat(500) {
            let letters: String = (0..16).map(|_| char::from(b'a' + rng.below(26) as u8)).collect();
            let original = entry(&login(&format!("{prefix}{letters}")));
            let mut archived = original.clone();
            redact(&mut archived);
            assert_eq!(Link::default().after(&archived), Link::default().after(&original));
            let found = InternalRaftRequest::decode(archived.data.unwrap()).unwrap();
            let token = found.authenticate.clone().unwrap().simple_token;
            assert!(token.starts_with('.') && !token.contains(char::is_alphabetic), "{token}");
            assert_eq!(found, login(&token));
        }
    }

    #[test]
    fn other_entries_stay_as_they_are() {
        let value = login("abcdefghijklmnop").encode_to_vec().into();
        let put = InternalRaftRequest {
            put: Some(PutRequest { value, ..Default::default() }),
            ..Default::default()
        };
        for original in [entry(&put), entry(&login("")), Entry::default()] {
            let mut archived = original.clone();
            redact(&mut archived);
            assert_eq!(archived, original);
        }
    }
}
