//! The figures of a load, and the criteria that they must meet.

use super::outcomes::Counts;
use super::top::Listing;
use super::victim::Summary;
use crate::harness::figures::MIB;
use crate::harness::run::Run;

#[derive(Debug, Default)]
pub(super) struct Measured {
    pub(super) budget_bytes: f64,
    pub(super) checks_timing: bool,
    /// Anonymous memory above idle on the leader: what earlier loads left, and the peak.
    pub(super) growth_before_bytes: f64,
    pub(super) growth_bytes: f64,
    /// The peak of the worst member.
    pub(super) growth_bytes_max: f64,
    /// Why members exited.
    pub(super) exits: Vec<String>,
    pub(super) elections: u64,
    pub(super) victim: Summary,
    pub(super) counts: Counts,
    pub(super) listing: Listing,
}

impl Measured {
    /// Adds the figures and misses to `run`, and prints them.
    pub(super) fn record(&self, run: &mut Run<'_>, load: &str) {
        let (victim, counts, misses) = (&self.victim, &self.counts, self.misses());
        let figures = [
            (SERVED, counts.served as f64),
            (REJECTED, counts.rejected as f64),
            ("failed", counts.failed as f64),
            (UNFINISHED, counts.unfinished as f64),
            (RECEIVED, counts.received_bytes as f64 / MIB),
            ("leader's growth before the load, MiB", self.growth_before_bytes / MIB),
            (GROWTH, self.growth_bytes / MIB),
            (GROWTH_MAX, self.growth_bytes_max / MIB),
            (P99, victim.p99_ms),
            (LONGEST, victim.longest_ms),
            ("failed reads", victim.failed_reads as f64),
            ("elections", self.elections as f64),
            ("lost leases", victim.lost_leases as f64),
            ("failed health checks", victim.failed_health_checks as f64),
            ("rank in top", self.listing.rank.unwrap_or(0) as f64),
            (NAMED, f64::from(self.listing.is_named)),
            (MISSES, misses.len() as f64),
        ];
        figures.iter().for_each(|(name, value)| run.add(load, name, *value));
        let shown = figures.iter().filter(|(_, value)| *value != 0.0);
        let shown: Vec<_> = shown.map(|(name, value)| format!("{name} {value:.0}")).collect();
        eprintln!("{NAME}, {load}: {}", shown.join("; "));
        counts.errors.iter().for_each(|(message, count)| eprintln!("    {count} times: {message}"));
        misses.iter().for_each(|miss| eprintln!("    MISSED: {miss}"));
        run.misses.extend(misses.iter().map(|miss| format!("{load}: {miss}")));
    }

    fn misses(&self) -> Vec<String> {
        let (victim, counts) = (&self.victim, &self.counts);
        let (growth_mib, budget_mib) = (self.growth_bytes_max / MIB, self.budget_bytes / MIB);
        let always = [
            (
                growth_mib > budget_mib,
                format!("memory grew by {growth_mib:.0} MiB, above the budget of {budget_mib:.0} MiB"),
            ),
            (!self.exits.is_empty(), format!("a member exited: {}", self.exits.join("; "))),
            (!self.listing.is_named, format!("top does not name the offender: {}", self.listing.shown)),
            (
                counts.failed > 0 && counts.served + counts.rejected == 0,
                "the offender's requests failed, and none was served or rejected".to_owned(),
            ),
        ];
        let timed = [
            (victim.reads == 0, "the victim made no read".to_owned()),
            (
                victim.p99_ms >= P99_MS_LIMIT,
                format!("the victim's p99 is {:.0} ms, not under {P99_MS_LIMIT} ms", victim.p99_ms),
            ),
            (victim.failed_reads > 0, format!("failed reads: {}", victim.failed_reads)),
            (self.elections > 0, format!("elections: {}", self.elections)),
            (victim.lost_leases > 0, format!("lost leases: {}", victim.lost_leases)),
            (
                victim.failed_health_checks > 0,
                format!("failed health checks: {}", victim.failed_health_checks),
            ),
        ];
        let criteria = always.into_iter().chain(timed.into_iter().filter(|_| self.checks_timing));
        criteria.filter_map(|(is_missed, text)| is_missed.then_some(text)).collect()
    }
}

const P99_MS_LIMIT: f64 = 50.0;

pub(crate) const SERVED: &str = "served";
pub(crate) const REJECTED: &str = "rejected";
pub(crate) const UNFINISHED: &str = "unfinished";
pub(crate) const RECEIVED: &str = "received, MiB";
pub(crate) const GROWTH: &str = "leader's peak growth, MiB";
pub(crate) const GROWTH_MAX: &str = "worst member's peak growth, MiB";
pub(crate) const P99: &str = "victim's p99, ms";
pub(crate) const LONGEST: &str = "victim's max, ms";
pub(crate) const NAMED: &str = "named by top";
pub(crate) const MISSES: &str = "missed criteria";
pub(crate) const NAME: &str = "overload";

#[cfg(test)]
mod tests {
    use super::*;

    fn misses(change: impl FnOnce(&mut Measured)) -> usize {
        let mut measured = Measured {
            budget_bytes: 512.0 * MIB,
            checks_timing: true,
            growth_bytes_max: 512.0 * MIB,
            victim: Summary { reads: 1000, p99_ms: 49.9, ..Summary::default() },
            listing: Listing { is_named: true, ..Listing::default() },
            ..Measured::default()
        };
        change(&mut measured);
        measured.misses().len()
    }

    #[test]
    fn each_criterion_can_be_missed_and_a_short_run_checks_no_timing() {
        assert_eq!(misses(|_| ()), 0);
        let check = |is_timing: bool, change: fn(&mut Measured)| {
            assert_eq!(misses(change), 1);
            let untimed = misses(|measured| {
                change(measured);
                measured.checks_timing = false;
            });
            assert_eq!(untimed, usize::from(!is_timing));
        };
        check(false, |measured| measured.growth_bytes_max += 1.0);
        check(false, |measured| measured.exits.push("killed".to_owned()));
        check(false, |measured| measured.listing.is_named = false);
        check(false, |measured| measured.counts.failed = 1);
        check(true, |measured| measured.victim.reads = 0);
        check(true, |measured| measured.victim.p99_ms = 50.0);
        check(true, |measured| measured.victim.failed_reads = 1);
        check(true, |measured| measured.elections = 1);
        check(true, |measured| measured.victim.lost_leases = 1);
        check(true, |measured| measured.victim.failed_health_checks = 1);
    }
}
