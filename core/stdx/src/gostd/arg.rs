//! Arguments and environment variables that are not UTF-8, carried in a `String` without loss.
//!
//! A Go string holds any bytes, so Go etcd works in a directory with a Latin-1 name. Replacing such bytes would select
//! another directory. Like Python's `surrogateescape`, [`escape`] maps each to a private-use character.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

/// Plus a byte of 0x80 or above: the character that represents it.
const BASE: u32 = 0x10_fe00;

fn byte_of(ch: char) -> Option<u8> {
    u8::try_from(u32::from(ch).checked_sub(BASE)?).ok().filter(|byte| !byte.is_ascii())
}

/// `bytes` as a string that [`to_bytes`] restores. Ordinary UTF-8 is unchanged.
pub fn escape(bytes: &[u8]) -> String {
    let char_of = |byte: u8| char::from_u32(BASE + u32::from(byte));
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for ch in chunk.valid().chars() {
            match byte_of(ch) {
                Some(_) => text.extend(ch.encode_utf8(&mut [0; 4]).bytes().filter_map(char_of)),
                None => text.push(ch),
            }
        }
        text.extend(chunk.invalid().iter().copied().filter_map(char_of));
    }
    text
}

/// The bytes that [`escape`] made `text` from.
pub fn to_bytes(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for ch in text.chars() {
        match byte_of(ch) {
            Some(byte) => bytes.push(byte),
            None => bytes.extend(ch.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
    bytes
}

/// The same bytes in double quotes, with Go's escapes (`%q`).
pub fn quote(text: &str) -> String {
    crate::gostd::quote(&to_bytes(text))
}

/// The same bytes as a path.
pub fn to_path(text: &str) -> PathBuf {
    OsString::from_vec(to_bytes(text)).into()
}

/// The same bytes with U+FFFD for those that are not UTF-8.
pub fn to_lossy(text: &str) -> String {
    String::from_utf8_lossy(&to_bytes(text)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bytes_survive() {
        assert_eq!(escape("café".as_bytes()), "café");
        for bytes in [&b"caf\xe9"[..], b"\xf4\x8f\xba", escape(b"\xff").as_bytes(), "\u{10fe2f}".as_bytes()] {
            assert_eq!(to_bytes(&escape(bytes)), bytes);
        }
    }
}
