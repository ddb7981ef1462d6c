//! The time in a line.

use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{Duration, OffsetDateTime, UtcOffset};

/// Where the time of a line comes from.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    offset: UtcOffset,
    fixed: Option<OffsetDateTime>,
}

impl Clock {
    /// The clock of the machine, in local time as its zone stands now. UTC when other threads run already, because the
    /// zone can then not be read safely.
    pub fn local() -> Self {
        Self { offset: UtcOffset::current_local_offset().unwrap_or(UtcOffset::UTC), fixed: None }
    }

    /// A clock that stands still. For tests.
    pub fn fixed(now: OffsetDateTime) -> Self {
        Self { offset: now.offset(), fixed: Some(now) }
    }

    /// The same clock, in UTC.
    pub(crate) fn in_utc(self) -> Self {
        Self { offset: UtcOffset::UTC, ..self }
    }

    /// `2026-11-22T10-06-05.840`, so long `ago`: a time in the name of a file.
    pub(crate) fn name_part(self, ago: Duration) -> String {
        format(self.now().saturating_sub(ago), NAME_PART)
    }

    fn now(self) -> OffsetDateTime {
        self.fixed.unwrap_or_else(OffsetDateTime::now_utc).to_offset(self.offset)
    }

    /// Appends `2026-11-22T10:06:05.840105Z`, or with `+0100` for `Z` away from UTC.
    pub(crate) fn push_timestamp(self, out: &mut String) {
        out.push_str(&format(self.now(), if self.offset.is_utc() { TIMESTAMP_UTC } else { TIMESTAMP }));
    }

    /// Appends `2019-12-12 12:56:57.536110`.
    pub(crate) fn push_date_and_time(self, out: &mut String) {
        out.push_str(&format(self.now(), DATE_AND_TIME));
    }

    /// Appends `2019/12/12 12:56:57`.
    pub(crate) fn push_slashed(self, out: &mut String) {
        out.push_str(&format(self.now(), SLASHED));
    }
}

/// The clock of the installed log.
pub(crate) static INSTALLED: std::sync::OnceLock<Clock> = std::sync::OnceLock::new();

/// The time so long `ago`, in the format and the time zone of a line's `ts`.
pub fn timestamp(ago: std::time::Duration) -> String {
    let now = INSTALLED.get().map_or_else(OffsetDateTime::now_utc, |clock| clock.now());
    let mut text = String::new();
    Clock::fixed(now.saturating_sub(ago.try_into().unwrap_or(Duration::MAX))).push_timestamp(&mut text);
    text
}

fn format(time: OffsetDateTime, layout: Layout) -> String {
    time.format(layout).expect("a date and time with an offset has every component")
}

type Layout = &'static [BorrowedFormatItem<'static>];

const NAME_PART: Layout =
    format_description!("[year]-[month]-[day]T[hour]-[minute]-[second].[subsecond digits:3]");
const TIMESTAMP_UTC: Layout =
    format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:6]Z");
const TIMESTAMP: Layout = format_description!(
    "[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:6][offset_hour sign:mandatory][offset_minute]"
);
const DATE_AND_TIME: Layout =
    format_description!("[year]-[month]-[day] [hour]:[minute]:[second].[subsecond digits:6]");
const SLASHED: Layout = format_description!("[year]/[month]/[day] [hour]:[minute]:[second]");
