//! Integers and booleans as Go's `strconv` reads them, with its error texts.

use super::quote;

/// Why a number was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NumberError {
    /// It is not a number.
    Syntax,
    /// It does not fit in 64 bits.
    Range,
}

impl NumberError {
    /// The error text of `strconv.<function>` for the input `text`.
    pub fn describe(self, function: &str, text: &str) -> String {
        let what = if self == Self::Syntax { "invalid syntax" } else { "value out of range" };
        format!("strconv.{function}: parsing {}: {what}", quote(text.as_bytes()))
    }
}

/// Reads a signed integer in `base`; base 0 takes it from a prefix (`0x`, `0o`, `0b`, `0`) and allows underscores.
///
/// # Errors
/// `strconv.ParseInt: parsing "x": invalid syntax` or `… value out of range`.
pub fn parse_int(text: &str, base: u32) -> Result<i64, String> {
    signed(text, base).map_err(|error| error.describe("ParseInt", text))
}

/// Reads an unsigned integer in `base`.
///
/// # Errors
/// As [`parse_int`], with `strconv.ParseUint`.
pub fn parse_uint(text: &str, base: u32) -> Result<u64, String> {
    unsigned(text, base).map_err(|error| error.describe("ParseUint", text))
}

/// Reads `1 t T TRUE true True` and their opposites.
///
/// # Errors
/// `strconv.ParseBool: parsing "x": invalid syntax`.
pub fn parse_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(NumberError::Syntax.describe("ParseBool", text)),
    }
}

/// [`parse_int`] with a typed error.
///
/// # Errors
/// [`NumberError`].
pub fn signed(text: &str, base: u32) -> Result<i64, NumberError> {
    let magnitude = i128::from(unsigned(text.strip_prefix(['+', '-']).unwrap_or(text), base)?);
    i64::try_from(if text.starts_with('-') { -magnitude } else { magnitude }).map_err(|_| NumberError::Range)
}

/// [`parse_uint`] with a typed error.
///
/// # Errors
/// [`NumberError`]. As in Go, an overflow is reported even if a later character is invalid.
pub fn unsigned(text: &str, base: u32) -> Result<u64, NumberError> {
    let (digits, radix) = match (base, text.as_bytes()) {
        (0, [b'0', b'x' | b'X', ..]) => (&text[2..], 16),
        (0, [b'0', b'o' | b'O', ..]) => (&text[2..], 8),
        (0, [b'0', b'b' | b'B', ..]) => (&text[2..], 2),
        (0, [b'0', ..]) => (text, 8),
        (0, _) => (text, 10),
        _ => (text, base),
    };
    let value = digits.chars().filter(|ch| *ch != '_' || base != 0).try_fold(0_u64, |value, ch| {
        let digit = ch.to_digit(radix).ok_or(NumberError::Syntax)?;
        value.checked_mul(radix.into()).and_then(|it| it.checked_add(digit.into())).ok_or(NumberError::Range)
    })?;
    let has_stray_underscore = text.split('_').any(str::is_empty);
    if digits.is_empty() || has_stray_underscore { Err(NumberError::Syntax) } else { Ok(value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_are_read_as_go_reads_them() {
        for (text, base, value) in [
            ("10", 10, 10),
            ("-7", 10, -7),
            ("+7", 10, 7),
            ("0x1F", 0, 31),
            ("010", 0, 8),
            ("0b11", 0, 3),
            ("1_000", 0, 1000),
            ("0", 0, 0),
            ("694da202bdd73954", 16, 0x694d_a202_bdd7_3954),
            ("-9223372036854775808", 10, i64::MIN),
        ] {
            assert_eq!(parse_int(text, base), Ok(value), "{text}");
        }
        for (text, base) in
            [("", 10), ("abc", 10), ("1_0", 10), ("--1", 10), ("1__0", 0), ("_1", 0), ("0x", 0), ("08", 0)]
        {
            let expected = format!("strconv.ParseInt: parsing {text:?}: invalid syntax");
            assert_eq!(parse_int(text, base), Err(expected), "{text}");
        }
        assert_eq!(
            parse_int("9223372036854775808", 10),
            Err("strconv.ParseInt: parsing \"9223372036854775808\": value out of range".to_owned())
        );
        assert_eq!(parse_uint("-1", 16), Err("strconv.ParseUint: parsing \"-1\": invalid syntax".to_owned()));
    }

    #[test]
    fn numbers_take_prefixes_and_underscores() {
        for (text, value) in [
            ("0", 0),
            ("0x10", 16),
            ("0b1", 1),
            ("0o7", 7),
            ("017", 15),
            ("1_000", 1000),
            ("0x_f", 15),
            ("0_7", 7),
        ] {
            assert_eq!(unsigned(text, 0), Ok(value), "{text}");
            assert_eq!(signed(&format!("-{text}"), 0), Ok(-i64::try_from(value).unwrap()), "{text}");
        }
        for bad in ["", "_1", "1_", "1__0", "0x", "08", "1k", "+1", "-1", "0b2", " 1"] {
            assert_eq!(unsigned(bad, 0), Err(NumberError::Syntax), "{bad}");
        }
        assert_eq!(unsigned("18446744073709551615", 0), Ok(u64::MAX));
        assert_eq!(unsigned("18446744073709551616", 0), Err(NumberError::Range));
        assert_eq!(signed("9223372036854775808", 0), Err(NumberError::Range));
        assert_eq!(signed("-9223372036854775808", 0), Ok(i64::MIN));
        assert_eq!(signed("+5", 0), Ok(5));
        assert_eq!(signed("--5", 0), Err(NumberError::Syntax));
    }
}
