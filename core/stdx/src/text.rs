//! Untrusted strings and sizes as text for an operator.

use std::fmt::Write as _;

/// Whether a terminal would act on `character` instead of showing it: control characters, line separators, and the marks
/// that hide text or change its direction.
#[inline]
pub fn is_invisible(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// Appends each of `bytes` to `out` as `\xNN`.
pub fn push_hex_escapes(out: &mut String, bytes: &[u8]) {
    for byte in bytes {
        write!(out, "\\x{byte:02x}").expect("a string accepts any text");
    }
}

/// `bytes` in decimal units, as Go etcd's tools and server log show sizes: `999 B`, `2.1 GB`, `41 kB`.
pub fn size_text(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let power = bytes.max(1).ilog(1000);
    // Go etcd rounds twice: half up to tenths, then half to even to whole units.
    let value = (bytes as f64 / 1000_u64.pow(power) as f64 * 10.0).round() / 10.0;
    let decimals = usize::from(power > 0 && value < 10.0);
    format!("{value:.decimals$} {}", UNITS[power as usize])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_as_go_etcd_writes_them() {
        for (bytes, expected) in [
            (0, "0 B"),
            (9, "9 B"),
            (10, "10 B"),
            (999, "999 B"),
            (1000, "1.0 kB"),
            (9_949, "9.9 kB"),
            (9_950, "10 kB"),
            (20_480, "20 kB"),
            (20_721_664, "21 MB"),
            (999_950, "1000 kB"),
            (2_147_483_648, "2.1 GB"),
            (82_854_982, "83 MB"),
            (10_500, "10 kB"),
            (11_500, "12 kB"),
            (24_576, "25 kB"),
            (u64::MAX, "18 EB"),
        ] {
            assert_eq!(size_text(bytes), expected, "{bytes}");
        }
    }
}
