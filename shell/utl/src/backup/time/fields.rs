//! The words of a printed date and time. Each has a shape of its own, so their order does not matter.

use super::{FORMS, is_digits, microseconds};
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;

#[derive(Default)]
pub(super) struct Fields<'a> {
    /// From Monday, 0.
    weekday: Option<usize>,
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    time: Option<Time>,
    is_pm: Option<bool>,
    pub offset: Option<Offset>,
    pub abbreviation: Option<&'a str>,
}

impl<'a> Fields<'a> {
    /// The words of `text` are separated by single spaces.
    pub fn read(text: &'a str) -> Result<Self, String> {
        let mut fields = Self::default();
        for word in text.split(' ') {
            let word = word.strip_suffix(',').unwrap_or(word);
            fields.take(word).ok_or_else(|| format!("cannot be read at {word:?}; {FORMS}"))?;
        }
        Ok(fields)
    }

    /// The date and time on the wall, if they exist and agree with the weekday.
    pub fn civil(&self) -> Result<DateTime, String> {
        let has_zone = self.offset.is_some() || self.abbreviation.is_some();
        let (year, month, day, time) = match (self.year, self.month, self.day, self.time) {
            (Some(year), Some(month), Some(day), Some(time)) => (year, month, day, time),
            (None, Some(_), Some(_), Some(_)) => {
                let missing = if has_zone { "year" } else { "year and no zone" };
                return Err(format!(
                    "has no {missing}; write it like \"Jan 31 14:05:00 UTC 2026\", or run journalctl with -o short-full"
                ));
            }
            (.., None) => return Err(format!("has no time of day; {FORMS}")),
            _ => return Err(format!("has no complete date; {FORMS}")),
        };
        let date =
            Date::new(year, month, day).map_err(|_| "has a date that does not exist; check month and day")?;
        let weekday = usize::from(date.weekday().to_monday_zero_offset().unsigned_abs());
        if let Some(given) = self.weekday.filter(|given| *given != weekday) {
            let (given, actual) = (WEEKDAYS[given], WEEKDAYS[weekday]);
            return Err(format!("says {given}, but {date} is a {actual}; correct one of them"));
        }
        let hour = match (self.is_pm, time.hour()) {
            (None, hour) => hour,
            (Some(is_pm), hour @ 1..=12) => hour % 12 + if is_pm { 12 } else { 0 },
            _ => return Err("has AM or PM with an hour outside 1 to 12; leave it out".to_owned()),
        };
        Ok(date.at(hour, time.minute(), time.second(), time.subsec_nanosecond()))
    }

    /// `None` if `word` has no known shape, or gives a field for the second time.
    fn take(&mut self, word: &'a str) -> Option<()> {
        match word.as_bytes() {
            // The monotonic clock in Go's `Time.String`.
            [b'm', b'=', b'+' | b'-', ..] => Some(()),
            // Go repeats the offset for a zone without an abbreviation.
            [b'+' | b'-', ..] => {
                let offset = offset(word)?;
                (*self.offset.get_or_insert(offset) == offset).then_some(())
            }
            [b'0'..=b'9', _, _, _, b'-', ..] => self.take_date(word),
            [b'0'..=b'9', ..] if word.contains(':') => self.take_time(word),
            [b'0'..=b'9', _, _, _] => once(&mut self.year, number(word, 4)?),
            [b'0'..=b'9'] | [b'0'..=b'9', _] => once(&mut self.day, number(word, word.len())?),
            _ => self.take_name(word),
        }
    }

    /// `2026-01-31`, perhaps with a separator such as `T` and a time.
    fn take_date(&mut self, word: &'a str) -> Option<()> {
        let (date, time) = word.split_at_checked("2026-01-31".len())?;
        let time = match time.as_bytes() {
            [] => None,
            [b'0'..=b'9', ..] => return None,
            // In `2026-01-31+01:00`, a zone follows the date.
            [b'+' | b'-', ..] if time.len() <= "+01:00".len() => return None,
            _ => Some(time.get(1..)?),
        };
        let (year, rest) = date.split_once('-')?;
        let (month, day) = rest.split_once('-')?;
        once(&mut self.year, number(year, 4)?)?;
        once(&mut self.month, number(month, 2)?)?;
        once(&mut self.day, number(day, 2)?)?;
        time.map_or(Some(()), |time| self.take_time(time))
    }

    /// `14:05`, `14:05:00` or `14:05:00.123`, perhaps with a zone, AM or PM attached.
    fn take_time(&mut self, word: &'a str) -> Option<()> {
        let end = word.find(|next: char| !matches!(next, '0'..='9' | ':' | '.' | ',')).unwrap_or(word.len());
        let (clock, suffix) = word.split_at(end);
        let (hour, rest) = clock.split_once(':')?;
        let (minute, second) = rest.split_once(':').unwrap_or((rest, "00"));
        let (second, fraction) = second.split_once(['.', ',']).unwrap_or((second, "0"));
        let (second, microsecond) = match number(second, 2).filter(|_| is_digits(fraction))? {
            // Unix time has no leap seconds.
            60 if minute == "59" => (59, 999_999),
            second => (second, microseconds(fraction).cast_signed()),
        };
        let time =
            Time::new(number(hour, hour.len().min(2))?, number(minute, 2)?, second, microsecond * 1000);
        once(&mut self.time, time.ok()?)?;
        match suffix.as_bytes() {
            [] => Some(()),
            [b'+' | b'-', ..] => once(&mut self.offset, offset(suffix)?),
            _ => self.take_name(suffix),
        }
    }

    fn take_name(&mut self, word: &'a str) -> Option<()> {
        let is_word = |name: &str| word.eq_ignore_ascii_case(name);
        let position = |names: &[&str]| names.iter().position(|name| is_word(name) || is_word(&name[..3]));
        if let Some(weekday) = position(&WEEKDAYS) {
            once(&mut self.weekday, weekday)
        } else if let Some(month) = position(&MONTHS) {
            once(&mut self.month, i8::try_from(month + 1).ok()?)
        } else if is_word("AM") || is_word("PM") {
            once(&mut self.is_pm, is_word("PM"))
        } else {
            // Not `UTC+1`, whose sign POSIX reads the other way round.
            let is_name =
                (1..=6).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_alphabetic());
            once(&mut self.abbreviation, is_name.then_some(word)?)
        }
    }
}

/// `+01`, `+0100` or `+01:00`.
fn offset(word: &str) -> Option<Offset> {
    let (sign, digits) = word.split_at_checked(1)?;
    let (hours, rest) = digits.split_at_checked(2)?;
    let minutes: i32 = if rest.is_empty() { 0 } else { number(rest.strip_prefix(':').unwrap_or(rest), 2)? };
    let hours = number::<i32>(hours, 2).filter(|hours| *hours < 24 && minutes < 60)?;
    Offset::from_seconds((hours * 60 + minutes) * if sign == "-" { -60 } else { 60 }).ok()
}

fn number<T: std::str::FromStr>(digits: &str, len: usize) -> Option<T> {
    digits.parse().ok().filter(|_| digits.len() == len && is_digits(digits))
}

fn once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

const WEEKDAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
