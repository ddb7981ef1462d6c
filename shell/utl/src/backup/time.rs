//! The times that `--to-time` and `--since` take: as programs print them, as Unix seconds, or as a span before now.

// The paths let the fuzz target include this file from elsewhere.
#[path = "time/fields.rs"]
mod fields;
#[path = "time/zone.rs"]
mod zone;

use fields::Fields;
use jiff::tz::TimeZone;
use jiff::{Span, SpanRelativeTo};
use std::ops::Range;

/// `text` in Unix microseconds; a time before 1970 is 0. `flag` is for the error, with or without its dashes.
pub(super) fn parse(flag: &str, text: &str, now_us: u64) -> Result<u64, String> {
    parse_in(&TimeZone::try_system().unwrap_or(TimeZone::UTC), text, now_us)
        .map_err(|problem| format!("--{} {text:?} {problem}", flag.trim_start_matches('-')))
}

/// The same on a machine in the zone `local`. The error completes a sentence about the text.
pub(super) fn parse_in(local: &TimeZone, text: &str, now_us: u64) -> Result<u64, String> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if text.eq_ignore_ascii_case("now") {
        return Ok(now_us);
    }
    if let Some((span, _)) = text.rsplit_once(' ').filter(|(_, last)| last.eq_ignore_ascii_case("ago")) {
        return before(span, now_us);
    }
    let number = text.strip_prefix('@').unwrap_or(&text);
    let (seconds, fraction) = number.split_once(['.', ',']).unwrap_or((number, "0"));
    if is_digits(seconds) && is_digits(fraction) {
        return unix(seconds, fraction);
    }
    if text.parse::<Span>().is_ok() {
        return Err("is a duration; for a time before now, write it like \"10m ago\"".to_owned());
    }
    let fields = Fields::read(&text)?;
    let civil = fields.civil()?;
    let offset = zone::offset(fields.offset, fields.abbreviation, civil, local)?;
    let time = offset.to_timestamp(civil).map_err(|_| "is too far in the future; check the year")?;
    Ok(time.as_microsecond().try_into().unwrap_or(0))
}

fn before(span: &str, now_us: u64) -> Result<u64, String> {
    let span = format!("{span} ago").parse::<Span>().ok();
    let duration = span.and_then(|span| span.abs().to_duration(SpanRelativeTo::days_are_24_hours()).ok());
    let duration =
        duration.ok_or("is not a span of weeks, days, hours, minutes or seconds, such as \"1h30m ago\"")?;
    let time_us = u64::try_from(duration.as_micros()).ok().and_then(|span_us| now_us.checked_sub(span_us));
    time_us.ok_or_else(|| "is before 1970; give a shorter span".to_owned())
}

fn unix(seconds: &str, fraction: &str) -> Result<u64, String> {
    match seconds.parse().unwrap_or(u64::MAX) {
        seconds if UNIX_SECONDS.contains(&seconds) => {
            Ok(seconds * 1_000_000 + u64::from(microseconds(fraction)))
        }
        seconds if seconds < UNIX_SECONDS.start => Err(format!("is too small for Unix seconds; {FORMS}")),
        _ => Err("is too large for Unix seconds; write milliseconds as a fraction, as in 1769868300.123"
            .to_owned()),
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The digits after a decimal point, rounded down.
fn microseconds(digits: &str) -> u32 {
    digits.bytes().chain([b'0'; 6]).take(6).fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'))
}

/// From 2001 to 2100. Other numbers are revisions, dates without dashes, or in another unit.
const UNIX_SECONDS: Range<u64> = 1_000_000_000..4_102_444_800;
const FORMS: &str = "write a time with a zone, such as 2026-01-31T14:05:00Z or the output of date, Unix seconds, or \"10m ago\"";

#[cfg(test)]
#[path = "time/tests.rs"]
mod tests;
