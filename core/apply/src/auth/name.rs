//! User and role names.
//!
//! etcd up to 3.6 accepts any bytes as a name. In memory a name is a `String`, so one that is not UTF-8 is escaped. The
//! escape is reversible: distinct names stay distinct, and the backend holds the same bytes as on a Go member.

use std::borrow::Cow;

/// The longest name in bytes: names are keys in the backend, and this is bbolt's limit.
pub const BYTES_MAX: usize = 32768;

/// Starts an escaped name; its bytes follow in hexadecimal.
const ESCAPE: &str = "\u{fffd}hex:";

/// The in-memory form of a name from the Raft log or the backend.
pub fn from_bytes(bytes: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(bytes) {
        Ok(name) if is_plain(name) => name.into(),
        _ => format!("{ESCAPE}{}", stdx::hex::encode(bytes)).into(),
    }
}

/// Whether the bytes and the in-memory form of `name` are the same.
pub(crate) fn is_plain(name: &str) -> bool {
    !name.starts_with(ESCAPE)
}

/// The inverse of [`from_bytes`].
pub(crate) fn to_bytes(name: &str) -> Cow<'_, [u8]> {
    name.strip_prefix(ESCAPE).and_then(stdx::hex::decode).map_or(name.as_bytes().into(), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_round_trips_even_one_that_looks_escaped() {
        let escaped = from_bytes(b"n\xff");
        for name in [&b""[..], b"root", b"n\xff", b"n\xfe", "n\u{fffd}".as_bytes(), escaped.as_bytes()] {
            assert_eq!(to_bytes(&from_bytes(name)), name);
        }
        assert_eq!(from_bytes("größe".as_bytes()), "größe");
    }
}
