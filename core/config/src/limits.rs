//! The values that oxetcd's own durations and sizes may have, from flag, environment and file alike.
//!
//! Go's flags have no entry here: they take what Go etcd takes. A value that the user docs of 0.5.0 allow stays accepted, with a
//! warning if it is unusual, unless it would destroy data.

use crate::flag::{Flag, Kind};
use crate::notice::Notice;
use crate::settings::{Setting, Settings, Value};
use stdx::gostd::GoDuration;

/// The usual range of one flag, in nanoseconds or in the flag's own unit. Zero is always within it.
pub(crate) struct Limit {
    flag: &'static str,
    min: i64,
    max: i64,
    /// The lower end of the range for a duration that a file gives without a unit, which means nanoseconds. Smaller numbers were
    /// more likely meant as seconds or milliseconds.
    bare_min: i64,
    rejects: Rejects,
    /// Completes "write ...".
    remedy: &'static str,
}

/// Which values outside the usual range stop the start. The others take effect, with a warning.
#[derive(Clone, Copy)]
enum Rejects {
    None,
    /// No release has accepted any.
    All,
    /// With `--backup-url`, those below [`BACKUP_INTERVAL_MIN`], and zero.
    ShortInterval,
    /// With `--backup-url`, the positive ones, which would delete the archive. A negative retention keeps everything.
    ShortRetention,
}

const LIMITS: &[Limit] = &[
    Limit {
        flag: "scrub-interval",
        rejects: Rejects::None,
        min: MILLISECOND,
        bare_min: 2 * SECOND,
        remedy: "a duration of at least 1ms, such as 24h, or 0 to disable the scrub",
        ..ANY
    },
    Limit {
        flag: "scrub-bytes-per-second",
        rejects: Rejects::None,
        min: 1024,
        remedy: "a whole number of bytes from 1024 up, such as 4194304 for 4 MiB, or 0 for no limit",
        ..ANY
    },
    Limit {
        flag: "catch-up-max-bytes",
        min: 1 << 20,
        remedy: "a whole number of bytes from 1048576 up, such as 1073741824 for 1 GiB, or 0 to keep only what etcd keeps",
        ..ANY
    },
    Limit {
        flag: "snapshot-bytes-per-second",
        min: 64 << 10,
        remedy: "a whole number of bytes from 65536 up, such as 134217728 for 128 MiB, or 0 for no limit",
        ..ANY
    },
    Limit {
        flag: "backup-max-lag",
        rejects: Rejects::ShortInterval,
        min: 10 * MILLISECOND,
        max: 720 * HOUR,
        bare_min: 10 * MILLISECOND,
        remedy: "a duration from 10ms to 720h, such as 5s",
    },
    Limit {
        flag: "backup-base-interval",
        rejects: Rejects::ShortInterval,
        min: 100 * MILLISECOND,
        bare_min: SECOND,
        remedy: "a duration of at least 100ms, such as 12h",
        ..ANY
    },
    Limit {
        flag: "backup-retention",
        rejects: Rejects::ShortRetention,
        min: SECOND,
        // A year in milliseconds is still less.
        bare_min: 60 * SECOND,
        remedy: "a duration of at least 1s, such as 168h for a week, or 0 to keep everything",
        ..ANY
    },
    Limit {
        flag: "standby-max-lag",
        min: 100 * MILLISECOND,
        bare_min: 100 * MILLISECOND,
        remedy: "a duration of at least 100ms, such as 30s, or 0 for no limit",
        ..ANY
    },
    // A smaller size was probably meant as megabytes, and would delete lines as they come.
    Limit {
        flag: "audit-log-max-bytes",
        min: 64 << 10,
        remedy: "a whole number of bytes from 65536 up, such as 104857600 for 100 MiB, or 0 for no rotation",
        ..ANY
    },
    Limit {
        flag: "audit-log-max-files",
        min: 1,
        remedy: "a whole number, such as 10, or 0 to keep all",
        ..ANY
    },
    Limit {
        flag: "leader-priority",
        remedy: "a whole number, such as 1 to prefer this member or -1 to avoid it",
        ..ANY
    },
    // Its minimum depends on `--max-request-bytes`, and is checked with the budget.
    Limit {
        flag: "memory-budget-bytes",
        remedy: "a whole number of bytes, such as 1073741824 for 1 GiB, 0 for the default, or -1 for no limit",
        ..ANY
    },
    Limit {
        flag: "max-leases",
        remedy: "a whole number, such as 1000000, 0 for the default, or -1 for no limit",
        ..ANY
    },
    Limit { flag: "network-threads", min: 1, max: 256, remedy: "1 to 256, or 0 for the default", ..ANY },
    Limit {
        flag: "batch-interval",
        rejects: Rejects::None,
        min: 10_000,
        max: 10 * SECOND,
        bare_min: 100_000,
        remedy: "a duration from 10us to 10s, such as 3ms, or 0 for the lowest latency",
    },
];

impl Limit {
    pub fn of(flag: &Flag) -> Option<&'static Self> {
        LIMITS.iter().find(|limit| limit.flag == flag.name)
    }

    /// The cause and remedy for a `text` that does not parse.
    pub fn syntax_error(&self, text: &str) -> String {
        self.with_remedy(self.unreadable(text))
    }

    /// Returns the warning for an unusual value. The error gives cause and remedy.
    fn check(&self, setting: &Setting, has_backup: bool) -> Result<Option<Notice>, String> {
        let (flag, text) = (format!("--{}", self.flag), &setting.text);
        let amount = match setting.value {
            Value::Duration(GoDuration(amount)) | Value::Int(amount) => amount,
            Value::Uint(amount) => i64::try_from(amount).unwrap_or(i64::MAX),
            _ => unreachable!("only durations and numbers have limits"),
        };
        let lacks_unit = setting.flag.kind == Kind::Duration && text.parse::<i64>().is_ok();
        let cause = match amount {
            0 if has_backup && matches!(self.rejects, Rejects::ShortInterval) => {
                return Err(self.with_remedy(&format!("{flag} cannot be 0 with --backup-url")));
            }
            0 => return Ok(None),
            ..0 if amount < self.min => "it is negative",
            _ if lacks_unit && amount < self.bare_min => "it has no unit",
            _ if amount < self.min => "it is too small",
            _ if amount > self.max => "it is too large",
            _ => return Ok(None),
        };
        let is_rejected = match self.rejects {
            Rejects::None => false,
            Rejects::All => true,
            Rejects::ShortInterval => has_backup && amount < BACKUP_INTERVAL_MIN,
            Rejects::ShortRetention => has_backup && amount > 0,
        };
        let hint = self.with_remedy(cause);
        if is_rejected {
            return Err(format!("invalid value {text:?} for {flag}: {hint}"));
        }
        let warning = Notice::warn("using a value that is outside its usual range");
        Ok(Some(warning.text("flag", flag).text("value", text).text("hint", hint)))
    }

    /// Why `text` is not a value at all.
    fn unreadable(&self, text: &str) -> &'static str {
        let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
        let is_duration = self.bare_min > 0;
        // With its numbers made small, a duration that only overflows is readable.
        let small = || text.replace(|digit: char| digit.is_ascii_digit(), "0");
        match is_duration {
            _ if is_number && text.starts_with('-') && self.min >= 0 => "it is negative",
            true if is_number => "it has no unit",
            true if GoDuration::parse(&small()).is_ok() => "it is too large",
            true => "it is not a duration in the units h, m, s, ms and us",
            false if text.parse::<i128>().is_ok() => "it is out of range",
            false => "it is not a whole number without a unit",
        }
    }

    fn with_remedy(&self, cause: &str) -> String {
        format!("{cause}; write {}", self.remedy)
    }
}

/// Checks the final value of each flag, and adds the warnings to `notices`.
pub(crate) fn check(settings: &Settings, notices: &mut Vec<Notice>) -> Result<(), String> {
    let has_backup = !settings.text("backup-url").is_empty();
    for limit in LIMITS {
        notices.extend(limit.check(settings.get(limit.flag), has_backup)?);
    }
    Ok(())
}

const ANY: Limit =
    Limit { flag: "", min: i64::MIN, max: i64::MAX, bare_min: 0, rejects: Rejects::All, remedy: "" };
const BACKUP_INTERVAL_MIN: i64 = 10 * MILLISECOND;
const MILLISECOND: i64 = 1_000_000;
const SECOND: i64 = 1000 * MILLISECOND;
const HOUR: i64 = 3600 * SECOND;
