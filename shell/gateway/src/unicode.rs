//! Invalid Unicode in JSON, which etcd 3.5 reads as U+FFFD.

use std::borrow::Cow;

/// `json` with U+FFFD in place of each byte that is not UTF-8 and of each escape of an unpaired surrogate. It is at most
/// three times as long.
pub(crate) fn repair(json: &[u8]) -> Cow<'_, str> {
    let mut text = str::from_utf8(json).map_or_else(|_| Cow::Owned(replace_bytes(json)), Cow::Borrowed);
    let mut position = 0;
    while let Some(distance) = text.get(position..).and_then(|rest| rest.find('\\')) {
        let start = position + distance;
        let end = start + ESCAPE_BYTES;
        position = match (code_unit(&text, start), code_unit(&text, end)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => end + ESCAPE_BYTES,
            (Some(0xd800..=0xdfff), _) => {
                text.to_mut().replace_range(start..end, "\\ufffd");
                end
            }
            _ => start + 2,
        };
    }
    text
}

/// Unlike `String::from_utf8_lossy`, Go replaces each byte of a truncated sequence.
fn replace_bytes(json: &[u8]) -> String {
    let mut text = String::with_capacity(json.len());
    for chunk in json.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().map(|_| char::REPLACEMENT_CHARACTER));
    }
    text
}

/// The value of the `\uXXXX` at `start`.
fn code_unit(text: &str, start: usize) -> Option<u16> {
    let digits = text.get(start..start + ESCAPE_BYTES)?.strip_prefix("\\u")?;
    u16::from_str_radix(digits, 16).ok()
}

const ESCAPE_BYTES: usize = "\\uXXXX".len();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_invalid_unicode_is_replaced() {
        for (json, expected) in [
            (&b"a\xe4b\xe2\x82"[..], "a\u{fffd}b\u{fffd}\u{fffd}"),
            (br"\ud83d\ude00 \u00e4 \\ud800", r"\ud83d\ude00 \u00e4 \\ud800"),
            (br"\uD800\ud83d\ude00\udc00\ud800", r"\ufffd\ud83d\ude00\ufffd\ufffd"),
            (br"\ud80", r"\ud80"),
            (b"\\", "\\"),
            ("\\\u{e4}\\u123\u{e4}".as_bytes(), "\\\u{e4}\\u123\u{e4}"),
        ] {
            assert_eq!(repair(json), expected);
        }
    }
}
