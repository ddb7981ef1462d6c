//! Go's `time.Duration`: `1h2m3.5s`, parsed and printed.

use std::fmt;

/// A duration in nanoseconds, negative ones included, read and printed as Go does: `1h30m`, `1.5s`, `100ms`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GoDuration(pub i64);

impl GoDuration {
    /// Reads `300ms`, `1.5h`, `1h30m`, `-2us`, or a bare `0`.
    ///
    /// # Errors
    /// Go's text for anything else, and for more than 292 years.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = || format!("time: invalid duration {}", quote(text));
        let (negative, mut rest) = match text.as_bytes().first() {
            Some(b'-') => (true, &text[1..]),
            Some(b'+') => (false, &text[1..]),
            _ => (false, text),
        };
        if rest == "0" {
            return Ok(Self(0));
        }
        if rest.is_empty() {
            return Err(invalid());
        }
        let mut total: u64 = 0;
        while !rest.is_empty() {
            let (number, after) = split_number(rest).ok_or_else(invalid)?;
            let (unit, after) = split_unit(after);
            let nanoseconds_in_unit = match unit {
                "" => return Err(format!("time: missing unit in duration {}", quote(text))),
                "ns" => 1,
                "us" | "µs" | "μs" => 1_000,
                "ms" => 1_000_000,
                "s" => SECOND,
                "m" => MINUTE,
                "h" => 60 * MINUTE,
                _ => return Err(format!("time: unknown unit {} in duration {}", quote(unit), quote(text))),
            };
            let sum = nanoseconds_of(number, nanoseconds_in_unit).and_then(|term| total.checked_add(term));
            total = sum.filter(|sum| *sum <= 1 << 63).ok_or_else(invalid)?;
            rest = after;
        }
        if negative {
            return 0i64.checked_sub_unsigned(total).map(Self).ok_or_else(invalid);
        }
        i64::try_from(total).map(Self).map_err(|_| invalid())
    }

    /// The span as an unsigned one; negative becomes zero.
    pub fn as_duration(self) -> std::time::Duration {
        std::time::Duration::from_nanos(u64::try_from(self.0).unwrap_or(0))
    }
}

impl From<std::time::Duration> for GoDuration {
    fn from(span: std::time::Duration) -> Self {
        Self(i64::try_from(span.as_nanos()).unwrap_or(i64::MAX))
    }
}

impl fmt::Display for GoDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanoseconds = self.0.unsigned_abs();
        if nanoseconds == 0 {
            return f.write_str("0s");
        }
        if self.0 < 0 {
            f.write_str("-")?;
        }
        match nanoseconds {
            0..1_000 => write!(f, "{nanoseconds}ns"),
            1_000..1_000_000 => write!(f, "{}µs", Decimal { value: nanoseconds, digits: 3 }),
            1_000_000..SECOND => write!(f, "{}ms", Decimal { value: nanoseconds, digits: 6 }),
            _ => {
                let minutes = nanoseconds / MINUTE;
                if minutes >= 60 {
                    write!(f, "{}h", minutes / 60)?;
                }
                if minutes > 0 {
                    write!(f, "{}m", minutes % 60)?;
                }
                write!(f, "{}s", Decimal { value: nanoseconds % MINUTE, digits: 9 })
            }
        }
    }
}

/// `value` divided by 10^`digits`, without trailing zeros.
struct Decimal {
    value: u64,
    digits: u32,
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = 10u64.pow(self.digits);
        write!(f, "{}", self.value / unit)?;
        let fraction = format!("{:0width$}", self.value % unit, width = self.digits as usize);
        match fraction.trim_end_matches('0') {
            "" => Ok(()),
            digits => write!(f, ".{digits}"),
        }
    }
}

const SECOND: u64 = 1_000_000_000;
const MINUTE: u64 = 60 * SECOND;

/// Splits off a decimal number as its whole part and the digits after the point; `None` if there is none or it overflows.
fn split_number(text: &str) -> Option<((u64, &str), &str)> {
    let (whole, rest) = split_digits(text);
    let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), split_digits);
    let whole = if whole.is_empty() && !fraction.is_empty() { 0 } else { whole.parse().ok()? };
    (whole <= 1 << 63).then_some(((whole, fraction), rest))
}

/// Splits off what stands before the next number.
fn split_unit(text: &str) -> (&str, &str) {
    text.split_at(text.find(|ch: char| ch == '.' || ch.is_ascii_digit()).unwrap_or(text.len()))
}

/// A decimal number of units, rounded down to a nanosecond; `None` when it does not fit.
fn nanoseconds_of((whole, fraction): (u64, &str), nanoseconds_in_unit: u64) -> Option<u64> {
    whole.checked_mul(nanoseconds_in_unit)?.checked_add(fraction_of(fraction, nanoseconds_in_unit))
}

/// `0.<digits>` of `unit`. Computed in floating point, so that it rounds as in Go.
fn fraction_of(digits: &str, unit: u64) -> u64 {
    let prefixes = digits.bytes().scan((0_u64, 1_f64), |(value, scale), digit| {
        *value = value.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
        *scale *= 10.0;
        (*value <= 1 << 63).then_some((*value, *scale))
    });
    prefixes.last().map_or(0, |(value, scale)| (value as f64 * (unit as f64 / scale)) as u64)
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// Package `time` has its own quoting, which escapes every non-ASCII byte.
fn quote(text: &str) -> String {
    let escape = |byte| match byte {
        b'"' | b'\\' => format!("\\{}", char::from(byte)),
        b' '..=0x7f => char::from(byte).to_string(),
        _ => format!("\\x{byte:02x}"),
    };
    format!("\"{}\"", text.bytes().map(escape).collect::<String>())
}

/// Prints `duration` as Go does: `0s`, `150ns`, `3.923474ms`, `1m30.5s`, `2h0m0s`.
pub fn duration_text(duration: std::time::Duration) -> String {
    GoDuration::from(duration).to_string()
}

/// Parses a duration into nanoseconds, which may be negative.
///
/// # Errors
/// As [`GoDuration::parse`].
pub fn parse_duration(text: &str) -> Result<i64, String> {
    GoDuration::parse(text).map(|duration| duration.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_read_and_print_as_in_go() {
        let check = |text: &str, nanoseconds: i64, printed: &str| {
            assert_eq!(GoDuration::parse(text), Ok(GoDuration(nanoseconds)), "{text}");
            assert_eq!(GoDuration(nanoseconds).to_string(), printed, "{text}");
        };
        check("0", 0, "0s");
        check("-0", 0, "0s");
        check("300ms", 300_000_000, "300ms");
        check("1.5h", 5_400_000_000_000, "1h30m0s");
        check("1h30m", 5_400_000_000_000, "1h30m0s");
        check("2us", 2_000, "2µs");
        check("2µs", 2_000, "2µs");
        check("-1m", -60_000_000_000, "-1m0s");
        check("+.5s", 500_000_000, "500ms");
        check("1.s", 1_000_000_000, "1s");
        check("1.029188ms", 1_029_188, "1.029188ms");
        check("7ns", 7, "7ns");
        check("1.0000000019s", 1_000_000_001, "1.000000001s");
        check("-9223372036854775808ns", i64::MIN, "-2562047h47m16.854775808s");
        for (bad, why) in [
            ("", "invalid duration \"\""),
            ("5", "missing unit in duration \"5\""),
            ("1.5", "missing unit in duration \"1.5\""),
            ("ms", "invalid duration \"ms\""),
            (".s", "invalid duration \".s\""),
            ("-", "invalid duration \"-\""),
            ("1x", "unknown unit \"x\" in duration \"1x\""),
            ("1h-1m", "unknown unit \"h-\" in duration \"1h-1m\""),
            ("1 s", "unknown unit \" s\" in duration \"1 s\""),
            ("1h1", "missing unit in duration \"1h1\""),
            ("9223372036854775808ns", "invalid duration \"9223372036854775808ns\""),
            ("99999999h", "invalid duration \"99999999h\""),
        ] {
            assert_eq!(GoDuration::parse(bad), Err(format!("time: {why}")));
        }
    }

    #[test]
    fn durations_are_written_as_go_writes_them() {
        let text = |nanos| duration_text(std::time::Duration::from_nanos(nanos));
        for (nanos, expected) in [
            (0, "0s"),
            (1, "1ns"),
            (1_500, "1.5µs"),
            (3_923_474, "3.923474ms"),
            (5_001_613_830, "5.00161383s"),
            (90_000_000_000, "1m30s"),
            (7_200_000_000_000, "2h0m0s"),
            (3_661_500_000_000, "1h1m1.5s"),
        ] {
            assert_eq!(text(nanos), expected);
            assert_eq!(parse_duration(expected), Ok(nanos as i64));
        }
    }

    #[test]
    fn bad_durations_are_named_in_gos_words() {
        assert_eq!(parse_duration("abc").unwrap_err(), "time: invalid duration \"abc\"");
        assert_eq!(parse_duration("").unwrap_err(), "time: invalid duration \"\"");
        assert_eq!(parse_duration("5").unwrap_err(), "time: missing unit in duration \"5\"");
        assert_eq!(parse_duration("5x").unwrap_err(), "time: unknown unit \"x\" in duration \"5x\"");
        assert_eq!(parse_duration("99999999999h").unwrap_err(), "time: invalid duration \"99999999999h\"");
        assert_eq!(parse_duration("-1.5h"), Ok(-5_400_000_000_000));
        assert_eq!(parse_duration(".5s"), Ok(500_000_000));
        assert_eq!(parse_duration("+0"), Ok(0));
    }
}
