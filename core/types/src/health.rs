//! The texts of `/health`, `/livez` and `/readyz` that `etcdctl doctor` acts on, and their parsers.

use std::fmt;

/// Why a health check fails: the `reason` of `/health`, or that of a [`ProbeLine`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HealthReason<'a> {
    /// The member knows no leader.
    NoLeader,
    /// The alarm with this name is active.
    Alarm(&'a str),
    /// The member is a learner.
    Learner,
    /// Keys and leases fill the member's memory.
    MemoryFull,
    /// A write or fsync has not returned for this many seconds.
    DiskStalled(u64),
}

const NO_LEADER: &str = "RAFT NO LEADER";
const ALARM: &str = "ALARM ";
const LEARNER: &str = "not supported for learner";
const MEMORY_FULL: &str = "MEMORY FULL";
const DISK_STALLED: &str = "disk stalled: a write or fsync has not returned for ";

impl<'a> HealthReason<'a> {
    /// `None` for any other reason, such as the [`crate::ServerError`] of a read.
    pub fn parse(reason: &'a str) -> Option<Self> {
        let seconds = || reason.strip_prefix(DISK_STALLED)?.strip_suffix('s')?.parse().ok();
        match reason {
            NO_LEADER => Some(Self::NoLeader),
            LEARNER => Some(Self::Learner),
            MEMORY_FULL => Some(Self::MemoryFull),
            _ => reason.strip_prefix(ALARM).map(Self::Alarm).or_else(|| seconds().map(Self::DiskStalled)),
        }
    }
}

impl fmt::Display for HealthReason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLeader => f.write_str(NO_LEADER),
            Self::Alarm(name) => write!(f, "{ALARM}{name}"),
            Self::Learner => f.write_str(LEARNER),
            Self::MemoryFull => f.write_str(MEMORY_FULL),
            Self::DiskStalled(seconds) => write!(f, "{DISK_STALLED}{seconds}s"),
        }
    }
}

/// The result of one check of `/livez` or `/readyz`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProbeLine<'a> {
    /// The check with this name has passed.
    Passed(&'a str),
    /// A check has failed.
    Failed {
        /// Its name.
        check: &'a str,
        /// Why.
        reason: &'a str,
    },
}

impl<'a> ProbeLine<'a> {
    /// Parses one line of the body. A remark may follow `ok`.
    pub fn parse(line: &'a str) -> Option<Self> {
        if let Some(passed) = line.strip_prefix("[+]") {
            return Some(Self::Passed(passed.split_once(" ok")?.0));
        }
        let (check, reason) = line.strip_prefix("[-]")?.split_once(" failed: ")?;
        Some(Self::Failed { check, reason })
    }
}

impl fmt::Display for ProbeLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Passed(check) => write!(f, "[+]{check} ok"),
            Self::Failed { check, reason } => write!(f, "[-]{check} failed: {reason}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reason_is_written_and_parsed_as_in_released_servers() {
        for (reason, text) in [
            (HealthReason::NoLeader, "RAFT NO LEADER"),
            (HealthReason::Alarm("NOSPACE"), "ALARM NOSPACE"),
            (HealthReason::Learner, "not supported for learner"),
            (HealthReason::MemoryFull, "MEMORY FULL"),
            (HealthReason::DiskStalled(7), "disk stalled: a write or fsync has not returned for 7s"),
        ] {
            assert_eq!((&*reason.to_string(), HealthReason::parse(text)), (text, Some(reason)));
        }
        assert_eq!(HealthReason::parse(""), None);
    }

    #[test]
    fn every_line_is_written_and_parsed_as_in_go() {
        for (line, text) in [
            (ProbeLine::Passed("non_learner"), "[+]non_learner ok"),
            (ProbeLine::Failed { check: "a", reason: "b failed: c" }, "[-]a failed: b failed: c"),
        ] {
            assert_eq!((&*line.to_string(), ProbeLine::parse(text)), (text, Some(line)));
        }
        assert_eq!(ProbeLine::parse("[+]standby ok: lag 0.1s"), Some(ProbeLine::Passed("standby")));
        assert_eq!(ProbeLine::parse("ok"), None);
    }
}
