//! The values that oxetcd's own durations and sizes may have, from flag, environment and file alike.
//!
//! Go's flags have no entry here: they take what Go etcd takes.

use crate::flag::Flag;
use crate::go::GoDuration;
use crate::settings::{Settings, Value};

/// The range of one flag, in nanoseconds or in the flag's own unit. Zero is always within it.
pub(crate) struct Limit {
    flag: &'static str,
    min: i64,
    max: i64,
    /// The least number without a unit that a file may give for a duration. Smaller ones were more likely meant as seconds
    /// or milliseconds.
    bare_min: i64,
    /// Completes "write ...".
    remedy: &'static str,
}

const LIMITS: &[Limit] = &[
    Limit {
        flag: "scrub-interval",
        min: MILLISECOND,
        bare_min: 100 * MILLISECOND,
        remedy: "a duration of at least 1ms, such as 1m, or 0 to disable the scrub",
        ..ANY
    },
    Limit {
        flag: "scrub-bytes-per-second",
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
        min: 10 * MILLISECOND,
        max: 720 * HOUR,
        bare_min: 10 * MILLISECOND,
        remedy: "a duration from 10ms to 720h, such as 5s",
    },
    Limit {
        flag: "backup-base-interval",
        min: 100 * MILLISECOND,
        bare_min: SECOND,
        remedy: "a duration of at least 100ms, such as 12h",
        ..ANY
    },
    Limit {
        flag: "backup-retention",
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

    /// Checks what became of `text`. The error gives cause and remedy.
    pub fn check(&self, text: &str, parsed: Result<Value, String>) -> Result<Value, String> {
        let amount = match parsed {
            Ok(Value::Duration(GoDuration(amount)) | Value::Int(amount)) => amount,
            Ok(Value::Uint(amount)) => i64::try_from(amount).unwrap_or(i64::MAX),
            Ok(_) => 0,
            Err(_) => return Err(self.rejection(self.unreadable(text))),
        };
        match amount {
            0 => parsed,
            ..0 if amount < self.min => Err(self.rejection("it is negative")),
            _ if amount < self.min => Err(self.rejection("it is too small")),
            _ if amount > self.max => Err(self.rejection("it is too large")),
            _ => parsed,
        }
    }

    /// The duration that a number in a file stands for: nanoseconds, as in Go's keys, if no other unit is plausible.
    pub fn bare_duration(&self, number: &str) -> Result<GoDuration, String> {
        match number.parse() {
            Ok(nanoseconds) if nanoseconds == 0 || nanoseconds >= self.bare_min => {
                Ok(GoDuration(nanoseconds))
            }
            _ => Err(self.rejection(self.unreadable(number))),
        }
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

    fn rejection(&self, cause: &str) -> String {
        format!("{cause}; write {}", self.remedy)
    }
}

/// Zero is no pace for a backup. It does no harm without one, as in a generated file that has every key.
pub(crate) fn check_backup(settings: &Settings) -> Result<(), String> {
    let paces = LIMITS.iter().filter(|limit| matches!(limit.flag, "backup-max-lag" | "backup-base-interval"));
    for limit in paces.filter(|_| !settings.text("backup-url").is_empty()) {
        if settings.duration(limit.flag) == GoDuration(0) {
            return Err(limit.rejection(&format!("--{} cannot be 0 with --backup-url", limit.flag)));
        }
    }
    Ok(())
}

const ANY: Limit = Limit { flag: "", min: i64::MIN, max: i64::MAX, bare_min: 0, remedy: "" };
const MILLISECOND: i64 = 1_000_000;
const SECOND: i64 = 1000 * MILLISECOND;
const HOUR: i64 = 3600 * SECOND;
