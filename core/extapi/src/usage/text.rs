//! Keys and client names as printable text of bounded length.

use stdx::fnv::fnv1a_64;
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

/// The [`Name`] of `bytes`, escaped as by [`escape`].
pub fn shorten(bytes: &[u8]) -> String {
    escape(Name::new(bytes).as_bytes())
}

/// The part of a key that is split into prefixes.
#[inline]
pub fn truncate(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(NAME_BYTES_MAX)]
}

/// Enough for the group, resource and namespace in a key of Kubernetes.
pub const NAME_BYTES_MAX: usize = 128;

/// A key or client name in at most [`NAME_BYTES_MAX`] bytes, without an allocation.
///
/// A longer one becomes `START...END#HASH`, cut between characters. The hash keeps names apart that differ only in the middle.
#[derive(Clone, Copy, Debug)]
pub struct Name {
    len: u8,
    bytes: [u8; NAME_BYTES_MAX],
}

const _: () = assert!(NAME_BYTES_MAX <= u8::MAX as usize);

impl Name {
    /// `name`, abbreviated if it is too long.
    pub fn new(name: &[u8]) -> Self {
        let mut made = Self { len: 0, bytes: [0; NAME_BYTES_MAX] };
        if name.len() <= NAME_BYTES_MAX {
            made.push(name);
            return made;
        }
        // In UTF-8, at most three bytes continue a character.
        let begins_character = |at: &usize| name[*at] & 0xc0 != 0x80;
        let start = (START_BYTES - 3..=START_BYTES).rfind(begins_character).unwrap_or(START_BYTES);
        let end = name.len() - END_BYTES;
        let end = (end..=end + 3).find(begins_character).unwrap_or(end);
        for part in [&name[..start], b"...", &name[end..], b"#"] {
            made.push(part);
        }
        let hash = fnv1a_64(name);
        let folded = hash ^ (hash >> 32);
        for digit in 0..HASH_DIGITS {
            made.push(&[b"0123456789abcdef"[(folded >> (4 * digit)) as usize % 16]]);
        }
        made
    }

    /// Not escaped.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }

    fn push(&mut self, part: &[u8]) {
        self.bytes[usize::from(self.len)..][..part.len()].copy_from_slice(part);
        self.len += part.len() as u8;
    }
}

const END_BYTES: usize = 36;
const HASH_DIGITS: usize = 8;
const START_BYTES: usize = NAME_BYTES_MAX - "...#".len() - END_BYTES - HASH_DIGITS;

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
        assert_eq!(shorten(&long[..128]), "a".repeat(128));
        let text = shorten(&long);
        assert!(
            text.len() == 128 && text.starts_with(&format!("{}...{}#", "a".repeat(80), "a".repeat(36))),
            "{text}"
        );
        assert_eq!(shorten(Name::new(&long).as_bytes()), text);
    }

    #[test]
    fn a_long_name_is_cut_between_characters() {
        for (character, padding) in
            ["é", "配", "🚀"].into_iter().flat_map(|it| (0..4).map(move |len| (it, "a".repeat(len))))
        {
            let text = shorten(format!("{padding}{}{padding}", character.repeat(100)).as_bytes());
            assert!(!text.contains('\\') && text.len() <= NAME_BYTES_MAX, "{text}");
        }
    }
}
