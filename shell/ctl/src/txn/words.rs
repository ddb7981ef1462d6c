//! Words of a line of requests: split at blanks, `'single'` quotes raw, `"double"` quotes with Go's escapes.

use cli::format::unquote_prefix;
use stdx::gostd::arg::{to_bytes, to_lossy};

/// The words of `line`; `None` if an escape is not one of Go's. A quote that is never closed is skipped.
pub(crate) fn split(line: &str) -> Option<Vec<Vec<u8>>> {
    scan(line).map(|(words, _)| words)
}

/// Why the words of `line` are probably not the ones that were meant.
pub(super) fn likely_mistake(line: &str) -> Option<&'static str> {
    let (words, has_open_quote) = scan(line)?;
    let has_comment = line.split_ascii_whitespace().any(|word| word == "#")
        && words.iter().rev().skip(1).any(|word| word == b"#");
    if has_comment {
        return Some("# is an argument here; give a comment its own line");
    }
    has_open_quote.then_some("a quote is not closed; write a line break as \\n in double quotes")
}

/// The words, and whether a quote was skipped.
fn scan(line: &str) -> Option<(Vec<Vec<u8>>, bool)> {
    let mut words = Vec::new();
    let mut has_open_quote = false;
    let mut rest = line;
    while let Some(first) = rest.chars().next() {
        match first {
            '"' if double_quoted_len(rest).is_some() => {
                let len = double_quoted_len(rest)?;
                let (word, _) = unquote_prefix(&to_lossy(&rest[..len]))?;
                words.push(word);
                rest = &rest[len..];
            }
            '\'' if rest[1..].contains('\'') => {
                let (word, after) = rest[1..].split_once('\'')?;
                words.push(to_bytes(word));
                rest = after;
            }
            _ if first == '"' || first == '\'' || first.is_ascii_whitespace() => {
                has_open_quote |= !first.is_ascii_whitespace();
                rest = &rest[first.len_utf8()..];
            }
            _ => {
                let end = rest.find(|ch: char| ch.is_ascii_whitespace()).unwrap_or(rest.len());
                words.push(to_bytes(&rest[..end]));
                rest = &rest[end..];
            }
        }
    }
    Some((words, has_open_quote))
}

/// The length of the double-quoted string at the start of `text`, quotes included.
fn double_quoted_len(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    for (position, ch) in text.char_indices().skip(1) {
        match ch {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '"' => return Some(position + 1),
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(line: &str, expected: &[&str]) {
        let words = split(line).unwrap();
        let words: Vec<&str> = words.iter().map(|word| std::str::from_utf8(word).unwrap()).collect();
        assert_eq!(words, expected, "{line}");
    }

    #[test]
    fn words_and_quotes() {
        check("put k1 \"a \\\"b\\\" \\n\"", &["put", "k1", "a \"b\" \n"]);
        check("put k1 'a \\n \"b'", &["put", "k1", "a \\n \"b"]);
        check("put a\"b c\"d", &["put", "a\"b", "c\"d"]);
        check("put \"\" ''", &["put", "", ""]);
        check("put \"open 'x", &["put", "open", "x"]);
        check("  get\ta  ", &["get", "a"]);
        check("put a\u{a0}b c\u{3000}d", &["put", "a\u{a0}b", "c\u{3000}d"]);
        assert_eq!(split(&stdx::gostd::arg::escape(b"\xff '\xfe'")).unwrap(), [[0xff], [0xfe]]);
        assert_eq!(split("put \"\\q\""), None);
    }
}
