//! Times as programs print them.

use super::*;

/// 2026-01-31T14:05:00Z, a Saturday.
const AT: u64 = 1_769_868_300_000_000;
const MINUTE: u64 = 60_000_000;
const HOUR: u64 = 60 * MINUTE;

fn in_utc(text: &str) -> Result<u64, String> {
    parse_in(&TimeZone::UTC, text, AT)
}

#[test]
fn what_programs_print_is_read() {
    for text in [
        "2026-01-31T14:05:00Z",
        "2026-01-31-14:05:00Z",
        "2026-01-31@14:05:00Z",
        " 2026-01-31t14:05:00z\n",
        "2026-01-31 15:05:00+01:00",
        "2026-01-31T15:05+01:00",
        "2026-01-31T08:35:00-0530",
        "Sat Jan 31 14:05:00 UTC 2026",
        "Sat Jan 31 17:05:00 +03 2026",
        "Sat Jan 31 19:50:00 +0545 2026",
        "Sat Jan 31 09:05:00 AM EST 2026",
        "Sat 31 Jan 2026 03:05:00 PM CET",
        "Sat 31 Jan 14:05:00 GMT 2026",
        "Sun Feb  1 01:05:00 AEDT 2026",
        "Sun Feb  1 12:05:00\u{202f}AM AEST 2026",
        "Sat Jan 31 12:05:00 PM -02 2026",
        "Sat, 31 Jan 2026 15:05:00 +0100",
        "Saturday, January 31, 2026 2:05pm UTC",
        "Sat 2026-01-31 15:05:00 CET",
        "2026-01-31 14:05:00 UTC",
        "2026-01-31 08:05:00 -0600 CST",
        "2026-01-31 17:05:00 +0300 +03",
        "1769868300",
        "@1769868300",
        "now",
    ] {
        assert_eq!(in_utc(text), Ok(AT), "{text}");
    }
    for text in [
        "2026-01-31T15:05:00,123456789+01:00",
        "2026-01-31T15:05:00.123456+0100",
        "2026-01-31 15:05:00.123456+01",
        "2026-01-31 15:05:00.123456999 +0100 CET m=+0.000012345",
        "1769868300.123456",
        "@1769868300.1234569",
    ] {
        assert_eq!(in_utc(text), Ok(AT + 123_456), "{text}");
    }
    assert_eq!(in_utc("2026-01-31 14:05:00.5 UTC"), Ok(AT + 500_000));
    assert_eq!(in_utc("2016-12-31T23:59:60Z"), Ok(1_483_228_799_999_999));
    assert_eq!(in_utc("0001-01-01T00:00:00Z"), Ok(0));
}

#[test]
fn spans_count_back_from_now() {
    for (text, span) in [
        ("10m ago", 10 * MINUTE),
        ("10 min ago", 10 * MINUTE),
        ("2 hours ago", 2 * HOUR),
        ("1h30m ago", 90 * MINUTE),
        ("1.5h  Ago", 90 * MINUTE),
        ("1 day 2 hours ago", 26 * HOUR),
        ("1w ago", 168 * HOUR),
        ("90s ago", 90_000_000),
    ] {
        assert_eq!(in_utc(text), Ok(AT - span), "{text}");
    }
}

#[test]
fn what_could_be_misread_is_rejected_with_its_cause() {
    for (text, cause) in [
        ("2026-01-31T14:05:00", "has no zone"),
        ("Sat Jan 31 14:05:00 2026", "has no zone"),
        ("Jan 31 14:05:00", "has no year and no zone"),
        ("Jan 31 14:05:00 UTC", "has no year;"),
        ("2026-01-31", "has no time of day"),
        ("14:05:00Z", "has no complete date"),
        ("Fri Jan 31 14:05:00 UTC 2026", "says Friday, but 2026-01-31 is a Saturday"),
        ("2026-02-30T14:05:00Z", "does not exist"),
        (
            "2026-01-31 14:05:00 IST",
            "ambiguous zone IST; replace it with its numeric offset, such as +01:00 or",
        ),
        ("2026-01-31 14:05:00 CST", "-06:00 or -05:00 or +08:00"),
        ("2026-01-31 14:05:00 BST", "ambiguous"),
        ("2026-01-31 14:05:00 XYZ", "unknown zone XYZ"),
        ("2026-01-31 14:05:00 +0200 UTC", "has the offset +02:00, but UTC is +00:00"),
        ("2026-01-31 14:05:00 +0200 +03", "cannot be read at \"+03\""),
        ("2026-01-31 14:05:00 UTC+1", "cannot be read"),
        ("2026-01-31 14:05:00 PM UTC", "AM or PM"),
        ("2026-01-31 24:05:00Z", "cannot be read"),
        ("2026-01-31 14:05:00+01:75", "cannot be read"),
        ("2026-01-31 2026-01-30 14:05:00Z", "cannot be read"),
        ("01/02/2026 14:05:00 UTC", "cannot be read"),
        ("31 Jan 26 14:05 UTC", "cannot be read at \"26\""),
        ("1769868300123", "too large for Unix seconds"),
        ("99999999999999999999999", "too large for Unix seconds"),
        ("20260131", "too small for Unix seconds"),
        ("10m", "is a duration"),
        ("1M ago", "not a span"),
        ("2 months ago", "not a span"),
        ("-5m ago", "not a span"),
        ("10 ago", "not a span"),
        ("9999 weeks ago", "before 1970"),
        ("yesterday", "with a zone"),
        ("", "with a zone"),
    ] {
        let error = in_utc(text).expect_err(text);
        assert!(error.contains(cause), "{text}: {error}");
    }
    assert!(
        parse("--since", "\x1b[2J", AT).unwrap_err().starts_with(r#"--since "\u{1b}[2J" cannot be read"#)
    );
}

#[test]
fn the_local_zone_settles_its_own_abbreviations() {
    let in_zone = |zone, text| parse_in(&TimeZone::posix(zone).unwrap(), text, AT);
    let chicago = "CST6CDT,M3.2.0,M11.1.0";
    assert_eq!(in_zone("IST-5:30", "Sat Jan 31 19:35:00 IST 2026"), Ok(AT));
    assert_eq!(in_zone("CST-8", "2026-01-31 22:05:00 CST"), Ok(AT));
    assert_eq!(in_zone(chicago, "2026-01-31 08:05:00 CST"), Ok(AT));
    // The hour that is there twice.
    assert_eq!(in_zone(chicago, "2026-11-01 01:30:00 CDT"), in_utc("2026-11-01T06:30:00Z"));
    assert_eq!(in_zone(chicago, "2026-11-01 01:30:00 CST"), in_utc("2026-11-01T07:30:00Z"));
    // Chicago has no CST in July, but China has.
    assert!(in_zone(chicago, "2026-07-01 12:00:00 CST").unwrap_err().contains("ambiguous"));
    assert!(in_zone(chicago, "2026-07-01 12:00:00").unwrap_err().contains("-05:00 for this machine's"));
}
