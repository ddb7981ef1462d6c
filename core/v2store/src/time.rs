//! RFC 3339 timestamps, for the years 1677 to 2262 that Unix nanoseconds can express.

pub(crate) const SECOND: i64 = 1_000_000_000;
const DAY_SECONDS: i64 = 86_400;

/// Days from 1970-01-01 to the first of a month, 1 to 12.
fn days_before(year: i64, month: i64) -> i64 {
    // With years that start in March, the leap day comes last.
    let (year, month) = if month < 3 { (year - 1, month + 9) } else { (year, month - 3) };
    year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 - 719_468
}

/// Formats Unix nanoseconds in UTC, as Go's `time.RFC3339Nano` does.
pub fn format_time(time: i64) -> String {
    let seconds = time.div_euclid(SECOND);
    let (days, clock) = (seconds.div_euclid(DAY_SECONDS), seconds.rem_euclid(DAY_SECONDS));
    let mut year = 1971 + days / 365;
    while days_before(year, 1) > days {
        year -= 1;
    }
    let month = (1..=12).rfind(|month| days_before(year, *month) <= days).unwrap_or(1);
    let day = days - days_before(year, month) + 1;
    let fraction = format!(".{:09}", time.rem_euclid(SECOND));
    let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
    format!(
        "{year}-{month:02}-{day:02}T{:02}:{:02}:{:02}{fraction}Z",
        clock / 3600,
        clock / 60 % 60,
        clock % 60
    )
}

/// Parses a timestamp with any UTC offset: Go writes snapshots in the local time zone. Saturates at the range's ends.
pub(crate) fn parse_time(text: &str) -> Option<i64> {
    fn numbers<const N: usize>(text: &str, separator: char) -> Option<[i64; N]> {
        let parts = text.split(separator).map(|part| part.parse::<u16>().ok().map(i64::from));
        parts.collect::<Option<Vec<_>>>()?.try_into().ok()
    }
    let (date, rest) = text.split_once('T')?;
    let (clock, zone) = rest.split_at(rest.find(['Z', '+', '-'])?);
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, ""));
    let [year, month @ 1..=12, day @ 1..=31] = numbers(date, '-')? else { return None };
    let [hour @ 0..24, minute @ 0..60, second @ 0..60] = numbers(clock, ':')? else { return None };
    let [zone_hours, zone_minutes] = if zone == "Z" { [0, 0] } else { numbers(&zone[1..], ':')? };
    let offset = (zone_hours * 60 + zone_minutes) * if zone.starts_with('-') { -60 } else { 60 };
    let seconds =
        (days_before(year, month) + day - 1) * DAY_SECONDS + hour * 3600 + minute * 60 + second - offset;
    let time = i128::from(seconds) * i128::from(SECOND) + format!("{fraction:0<9.9}").parse::<i128>().ok()?;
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
}
