//! Untrusted strings and numbers as terminal text.

use stdx::text::{is_invisible, push_hex_escapes};

/// `text` without anything that a terminal would act on, and of bounded length.
///
/// Backslashes stay, so that what a member has escaped is not escaped twice.
pub(crate) fn printable(text: &str) -> String {
    let mut shown = String::new();
    for character in text.chars() {
        if shown.len() >= TEXT_BYTES_MAX {
            shown.push('…');
            break;
        }
        if is_invisible(character) {
            push_hex_escapes(&mut shown, character.encode_utf8(&mut [0; 4]).as_bytes());
        } else {
            shown.push(character);
        }
    }
    shown
}

/// A count or a rate, as `0`, `0.4`, `12`, `9999`, `12.3k` or `4.5M`.
pub(super) fn number(value: f64) -> String {
    match value {
        ..=0.0 => "0".to_owned(),
        ..0.05 => "<0.1".to_owned(),
        ..9.95 if value.fract() != 0.0 => format!("{value:.1}"),
        ..9_999.5 => format!("{value:.0}"),
        ..999_950.0 => format!("{:.1}k", value / 1e3),
        ..999_950_000.0 => format!("{:.1}M", value / 1e6),
        ..1e12 => format!("{:.1}G", value / 1e9),
        _ => format!("{value:.0e}"),
    }
}

/// A duration, as `0.4ms`, `120ms` or `2.1s`.
pub(super) fn milliseconds(value: f64) -> String {
    if value < 999.5 { format!("{}ms", number(value)) } else { format!("{}s", number(value / 1e3)) }
}

/// A part of one, as `42%`.
pub(super) fn percent(part: f64) -> String {
    if part > 0.0 && part < 0.005 {
        return "<1%".to_owned();
    }
    format!("{:.0}%", (part * 100.0).clamp(0.0, 999.0))
}

/// More than any key that a member reports, escapes included.
const TEXT_BYTES_MAX: usize = 2048;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_once() {
        for (text, expected) in [
            ("/a/ü中", "/a/ü中"),
            ("\x1b]0;x\x07\r\n", r"\x1b]0;x\x07\x0d\x0a"),
            ("\x7f\u{9b}2J", r"\x7f\xc2\x9b2J"),
            ("a\u{202e}b\u{2066}", r"a\xe2\x80\xaeb\xe2\x81\xa6"),
        ] {
            assert_eq!(printable(text), expected);
            assert_eq!(printable(expected), expected);
        }
    }

    #[test]
    fn long_text_is_cut() {
        assert_eq!(printable(&"a".repeat(100_000)), "a".repeat(TEXT_BYTES_MAX) + "…");
    }

    #[test]
    fn numbers_stay_short() {
        let values = [-1.0, 0.01, 0.44, 3.0, 9.96, 9_999.0, 12_345.0, 999_999.0, 2e9, 1e300];
        let expected = ["0", "<0.1", "0.4", "3", "10", "9999", "12.3k", "1.0M", "2.0G", "1e300"];
        assert_eq!(values.map(number), expected);
        assert_eq!([0.42, 120.0, 2_140.0].map(milliseconds), ["0.4ms", "120ms", "2.1s"]);
        assert_eq!([0.0, 0.001, 0.424, 1e300].map(percent), ["0%", "<1%", "42%", "999%"]);
    }
}
