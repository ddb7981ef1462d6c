//! Keys and client names as printable text of bounded length.

use stdx::text::{is_invisible, push_hex_escapes};

/// `bytes` with control characters, invisible and bidirectional formatting, backslashes and invalid UTF-8 as `\xNN`.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character != '\\' && !is_invisible(character) {
                text.push(character);
            } else {
                push_hex_escapes(&mut text, character.encode_utf8(&mut [0; 4]).as_bytes());
            }
        }
        push_hex_escapes(&mut text, chunk.invalid());
    }
    text
}

/// As [`escape`]; from [`NAME_BYTES_MAX`] bytes on, the rest is replaced by `...`.
pub fn shorten(bytes: &[u8]) -> String {
    if bytes.len() < NAME_BYTES_MAX { escape(bytes) } else { escape(&bytes[..NAME_BYTES_MAX - 1]) + "..." }
}

/// The part of a key or client name that accounting looks at.
#[inline]
pub fn truncate(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(NAME_BYTES_MAX)]
}

/// Enough for the group, resource and namespace in a key of Kubernetes.
pub const NAME_BYTES_MAX: usize = 128;

/// A truncated key or client name, without an allocation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Name {
    len: u8,
    bytes: [u8; NAME_BYTES_MAX],
}

const _: () = assert!(NAME_BYTES_MAX <= u8::MAX as usize);

impl Name {
    pub fn new(name: &[u8]) -> Self {
        let (name, mut bytes) = (truncate(name), [0; NAME_BYTES_MAX]);
        bytes[..name.len()].copy_from_slice(name);
        Self { len: name.len() as u8, bytes }
    }

    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    #[test]
    fn only_what_a_terminal_would_act_on_is_escaped() {
        assert_eq!(escape("/naïve/配置 <b>".as_bytes()), "/naïve/配置 <b>");
        assert_eq!(escape(b"\x1b[2J\n\x7f\\\xff"), r"\x1b[2J\x0a\x7f\x5c\xff");
        assert_eq!(escape("\u{9b}a\u{202e}\u{2066}".as_bytes()), r"\xc2\x9ba\xe2\x80\xae\xe2\x81\xa6");
    }

    #[test]
    fn escaping_loses_nothing() {
        let mut random = Prng::new(1);
        for _ in 0..5000 {
            let alphabet = b"\\x5c\0\xc2\x9b\xa9\xe2\x80\xae\xff";
            let pick = |_| alphabet[random.below(alphabet.len() as u64) as usize];
            let bytes: Vec<u8> = (0..8).map(pick).collect();
            let text = escape(&bytes);
            assert!(!text.contains(|character: char| character.is_control() || character == '\u{202e}'));
            let mut parts = text.split("\\x");
            let mut restored = parts.next().unwrap().as_bytes().to_vec();
            for part in parts {
                restored.push(u8::from_str_radix(&part[..2], 16).unwrap());
                restored.extend(part[2..].bytes());
            }
            assert_eq!(restored, bytes, "{text}");
        }
    }

    #[test]
    fn a_truncated_name_is_marked() {
        let long = [b'a'; 1000];
        assert_eq!(shorten(&long[..127]), "a".repeat(127));
        assert_eq!(shorten(Name::new(&long).as_bytes()), "a".repeat(127) + "...");
    }
}
