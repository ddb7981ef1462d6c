//! JSON strings, escaped as the reader of each output expects them.
//!
//! Objects are written by the callers, field by field, because Go's order is the order of declaration.

use crate::text::is_invisible;
use std::fmt::Write as _;

/// Which characters are escaped besides quotes and backslashes, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Escaping {
    /// As Go's `encoding/json`, for bytes that Go etcd reads and compares: C0 controls, `<`, `>`, `&`, U+2028 and U+2029.
    Go,
    /// As zap, Go etcd's logger: C0 controls only, and without the short forms `\b` and `\f`.
    Zap,
    /// Every [invisible](is_invisible) character, and always as `\uXXXX`.
    Invisible,
}

impl Escaping {
    /// Appends `text` to `out` as a JSON string, quotes included.
    pub fn push_string(self, out: &mut String, text: &str) {
        out.push('"');
        self.push_unquoted(out, text);
        out.push('"');
    }

    /// Appends `text` to the JSON string that is open at the end of `out`.
    pub fn push_unquoted(self, out: &mut String, text: &str) {
        for character in text.chars() {
            self.push_char(out, character);
        }
    }

    /// Appends `character` to the JSON string that is open at the end of `out`.
    #[inline]
    pub fn push_char(self, out: &mut String, character: char) {
        match (self, character) {
            (_, '"') => out.push_str("\\\""),
            (_, '\\') => out.push_str("\\\\"),
            (Self::Go, '\u{8}') => out.push_str("\\b"),
            (Self::Go, '\u{c}') => out.push_str("\\f"),
            (Self::Go | Self::Zap, '\n') => out.push_str("\\n"),
            (Self::Go | Self::Zap, '\r') => out.push_str("\\r"),
            (Self::Go | Self::Zap, '\t') => out.push_str("\\t"),
            (_, '\0'..='\u{1f}') | (Self::Go, '<' | '>' | '&' | '\u{2028}' | '\u{2029}') => {
                push_code(out, character)
            }
            (Self::Invisible, _) if is_invisible(character) => push_code(out, character),
            _ => out.push(character),
        }
    }
}

/// Appends `text` to `out` as a JSON string with [`Escaping::Go`], quotes included.
pub fn push_string(out: &mut String, text: &str) {
    Escaping::Go.push_string(out, text);
}

/// Appends `items` to `out` as an array of strings.
pub fn push_strings<S: AsRef<str>>(out: &mut String, items: &[S]) {
    out.push('[');
    for (position, item) in items.iter().enumerate() {
        if position > 0 {
            out.push(',');
        }
        push_string(out, item.as_ref());
    }
    out.push(']');
}

/// `character` must be below U+10000, as all escaped ones are.
fn push_code(out: &mut String, character: char) {
    write!(out, "\\u{:04x}", u32::from(character)).expect("a string accepts any text");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_escaping_has_its_own_bytes() {
        for (escaping, expected) in [
            (Escaping::Go, "\\b\\f\\n\\r\\u003c\\u2029\u{7f}\u{206f}\\\\"),
            (Escaping::Zap, "\\u0008\\u000c\\n\\r<\u{2029}\u{7f}\u{206f}\\\\"),
            (Escaping::Invisible, r"\u0008\u000c\u000a\u000d<\u2029\u007f\u206f\\"),
        ] {
            let mut out = String::new();
            escaping.push_unquoted(&mut out, "\u{8}\u{c}\n\r<\u{2029}\u{7f}\u{206f}\\");
            assert_eq!(out, expected, "{escaping:?}");
        }
    }

    #[test]
    fn strings_are_escaped_as_go_does() {
        let mut out = String::new();
        push_strings(&mut out, &["a<b>&\u{2028}\u{1}\t", "é\""]);
        assert_eq!(out, "[\"a\\u003cb\\u003e\\u0026\\u2028\\u0001\\t\",\"é\\\"\"]");
    }
}
