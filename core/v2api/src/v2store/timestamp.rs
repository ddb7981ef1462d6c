//! RFC 3339 timestamps, for the years 1677 to 2262 that Unix nanoseconds can express.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(crate) const SECOND: i64 = 1_000_000_000;

/// Formats Unix nanoseconds in UTC, as Go's `time.RFC3339Nano` does.
pub fn format_time(time: i64) -> String {
    let time = OffsetDateTime::UNIX_EPOCH + time::Duration::nanoseconds(time);
    time.format(&Rfc3339).expect("RFC 3339 covers the years 1677 to 2262")
}

/// Parses a timestamp of the years 0 to 9999 with any UTC offset: Go writes snapshots in the local time zone. Saturates at
/// the ends of the range of Unix nanoseconds.
pub(crate) fn parse_time(text: &str) -> Option<i64> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?.unix_timestamp_nanos();
    time.clamp(i64::MIN.into(), i64::MAX.into()).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_convert_both_ways() {
        for (time, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400 * SECOND + 1500, "2000-02-29T00:00:00.0000015Z"),
            (i64::MAX, "2262-04-11T23:47:16.854775807Z"),
            (i64::MIN, "1677-09-21T00:12:43.145224192Z"),
        ] {
            assert_eq!((format_time(time).as_str(), parse_time(text)), (text, Some(time)));
        }
        assert_eq!(parse_time("1970-01-01T05:30:00+05:30"), Some(0));
        assert_eq!(parse_time("1969-12-31T16:00:00-08:00"), Some(0));
        assert_eq!(parse_time("1970-13-01T00:00:00Z"), None);
    }

    #[test]
    fn every_year_that_go_writes_is_read() {
        for text in ["2262-04-12T00:00:00Z", "9999-12-31T23:59:59.999999999-23:59"] {
            assert_eq!(parse_time(text), Some(i64::MAX), "{text}");
        }
        for text in ["0000-01-01T00:00:00+23:59", "0001-01-01T00:53:28+00:53"] {
            assert_eq!(parse_time(text), Some(i64::MIN), "{text}");
        }
    }
}
