//! Whole numbers as JSON may write them.

/// The value of a JSON number that is whole, however it is written: `12`, `12.0`, `1.2e1`. `None` for any other text and
/// for what is far out of range.
pub(crate) fn whole(text: &str) -> Option<i128> {
    let (is_negative, unsigned) = match text.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let (decimal, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((decimal, exponent)) => (decimal, self::exponent(exponent)?),
        None => (unsigned, 0),
    };
    let (integer, fraction) = match decimal.split_once('.') {
        Some((_, "")) => return None,
        Some(parts) => parts,
        None => (decimal, ""),
    };
    let is_canonical = integer == "0" || !integer.starts_with('0');
    if integer.is_empty() || !is_canonical || !(is_digits(integer) && is_digits(fraction)) {
        return None;
    }
    let digits = [integer, fraction].concat();
    let digits = digits.trim_start_matches('0');
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return Some(0);
    }
    let trailing = i64::try_from(digits.len() - significant.len()).ok()?;
    let zeros = exponent - i64::try_from(fraction.len()).ok()? + trailing;
    let factor = 10_i128.checked_pow(u32::try_from(zeros).ok()?)?;
    let value = significant.parse::<i128>().ok()?.checked_mul(factor)?;
    Some(if is_negative { -value } else { value })
}

/// The value of a string that only etcd 3.5 takes for a number: an integer between spaces, or `null` for zero. `quoted`
/// includes the quotes.
pub(crate) fn loosely_quoted(quoted: &str) -> Option<i128> {
    match quoted.strip_prefix('"')?.strip_suffix('"')?.trim_matches(' ') {
        "null" => Some(0),
        text if is_digits(text.strip_prefix('-').unwrap_or(text)) => whole(text),
        _ => None,
    }
}

fn exponent(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    (!digits.is_empty() && is_digits(digits)).then(|| text.parse::<i32>().ok().map(i64::from))?
}

fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_numbers_are_read_in_every_form() {
        for (text, value) in [
            ("0", 0),
            ("-0", 0),
            ("0.000e-7", 0),
            ("42", 42),
            ("-42", -42),
            ("1.0", 1),
            ("1e0", 1),
            ("1.50E+1", 15),
            ("1200e-2", 12),
            ("9007199254740993.0", 9_007_199_254_740_993),
            ("18446744073709551615", i128::from(u64::MAX)),
            ("0.0000000000000000000000000000000000000000001e43", 1),
        ] {
            assert_eq!(whole(text), Some(value), "{text}");
        }
    }

    #[test]
    fn all_else_is_refused() {
        for text in [
            "",
            "-",
            "+1",
            " 1",
            "1 ",
            "01",
            "-01",
            ".5",
            "1.",
            "1.5",
            "1e",
            "1e+",
            "1e-1",
            "1e999999999",
            "0x1",
            "1_000",
            "1e99999999999",
            "1e40",
            "true",
            "١",
        ] {
            assert_eq!(whole(text), None, "{text}");
        }
    }
}
