//! The numbers of a rules file. Each error is a remedy.

use admission::prefix::UNLIMITED;

/// A whole number. Helm writes a million as `1e+06`.
pub(super) fn count(text: &str) -> Result<i64, &'static str> {
    let whole = number(text).filter(|it| it.fract() == 0.0).map(|it| it as i64);
    unlimited(text).or(whole).ok_or("write a whole number, such as 10000, or `unlimited`")
}

/// Bytes, with a decimal or binary unit. `unlimited` is the highest number.
///
/// # Errors
/// The remedy for any other text.
pub fn size(text: &str) -> Result<i64, &'static str> {
    let digits = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit = text[digits.len()..].to_ascii_lowercase();
    let unit = unit.strip_suffix('b').unwrap_or(&unit);
    let (letter, base) =
        unit.strip_suffix('i').filter(|it| !it.is_empty()).map_or((unit, 1000), |it| (it, 1024));
    let factor =
        ["", "k", "m", "g", "t"].iter().position(|it| *it == letter).map(|it| u64::pow(base, it as u32));
    let bytes = number(digits).zip(factor).filter(|(number, factor)| *factor > 1 || number.fract() == 0.0);
    unlimited(text)
        .or(bytes.map(|(number, factor)| (number * factor as f64).round() as i64))
        .ok_or("write a size, such as 500MB or 1.5GiB, or `unlimited`")
}

/// A size, or a percentage of the database's quota.
pub(super) fn space(text: &str, quota_bytes: Option<u64>) -> Result<i64, &'static str> {
    let Some(percent) = text.strip_suffix('%') else {
        return size(text)
            .map_err(|_| "write a size, such as 500MB or 1.5GiB, a share such as 10%, or `unlimited`");
    };
    let percent = number(percent).filter(|it| *it <= 100.0).ok_or("write a share from 0% to 100%")?;
    let quota = quota_bytes
        .ok_or("--quota-backend-bytes is negative, so there is no quota to share; write a size")?;
    Ok((quota as f64 * percent / 100.0) as i64)
}

fn unlimited(text: &str) -> Option<i64> {
    text.eq_ignore_ascii_case("unlimited").then_some(UNLIMITED)
}

/// Not negative. `1.000` is a thousand in many countries, so it is no number here.
fn number(text: &str) -> Option<f64> {
    let text = text.trim().replace('_', "");
    text.parse().ok().filter(|it: &f64| it.is_finite() && it.is_sign_positive() && !text.ends_with(".000"))
}
