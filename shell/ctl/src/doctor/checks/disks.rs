//! Slow disks, under the WAL or the database. One slow fsync is normal, so the rules use medians and shares.

use super::super::cluster::{Cluster, ExaminedMember};
use super::super::metrics::Histogram;
use super::super::report::{Check, Finding, Gap};
use super::{Exam, names};

pub(super) const FSYNC: &str = "etcd_disk_wal_fsync_duration_seconds";

/// One kind of disk operation. Each time is at or just below a bucket bound of its histogram, in seconds.
struct Operation {
    metric: &'static str,
    plural: &'static str,
    /// What at most half of them may exceed.
    median: f64,
    /// What at most a tenth and a hundredth may exceed.
    tails: [(f64, f64); 2],
}

const OPERATIONS: [Operation; 2] = [
    Operation { metric: FSYNC, plural: "WAL fsyncs", median: 0.03, tails: [(0.01, 0.512), (0.1, 0.128)] },
    // A commit has two fsyncs, and writes more.
    Operation {
        metric: "etcd_disk_backend_commit_duration_seconds",
        plural: "database commits",
        median: 0.128,
        tails: [(0.01, 2.048), (0.1, 0.512)],
    },
];

/// From best to worst.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Speed {
    Fine,
    /// Most operations were slow, but they are too few to tell.
    Doubtful {
        is_recent: bool,
    },
    Slow {
        is_recent: bool,
        evidence: String,
    },
}

pub(super) fn check(exam: &mut Exam) {
    let mut doubtful = Vec::new();
    for member in exam.cluster.examined() {
        match speed(member) {
            Speed::Fine => {}
            Speed::Doubtful { .. } => doubtful.push(member),
            Speed::Slow { is_recent, evidence } => {
                exam.findings.push(Finding { may_pass: is_recent, ..slow_disk(exam, member, &evidence) });
            }
        }
    }
    if !doubtful.is_empty() {
        let reason = format!(
            "on {}: the last fsyncs were slow, but too few to judge. Repeat this while clients write",
            names(&doubtful)
        );
        exam.gaps.push(Gap::new(&[Check::Disks], reason));
    }
}

/// Whether more rounds can settle a doubt.
pub(super) fn is_open(cluster: &Cluster) -> bool {
    cluster.examined().any(|member| speed(member) == Speed::Doubtful { is_recent: true })
}

fn speed(member: &ExaminedMember) -> Speed {
    let probed =
        member.report.into_iter().flat_map(|report| &report.fsyncs_ms).filter_map(|it| probed(it)).max();
    let measured = OPERATIONS.iter().filter_map(|operation| operation.speed(member));
    // A probe shows the disk as it is now, and the histograms as it has been since the start.
    let is_current = |speed: &Speed| probed.is_none() || matches!(speed, Speed::Slow { is_recent: true, .. });
    measured.filter(is_current).max().max(probed).unwrap_or(Speed::Fine)
}

/// From the times of a member's test fsyncs. `None` if they are too few to tell, as when the probe has failed.
fn probed(times_ms: &[f64]) -> Option<Speed> {
    let (count, wal) = (times_ms.len(), &OPERATIONS[0]);
    let over = |seconds: f64| times_ms.iter().filter(|ms| **ms > seconds * 1e3).count();
    let is_slow = (count >= 3 && 2 * over(wal.median) > count)
        || over(wal.tails[1].1) >= 2
        || over(wal.tails[0].1) == count;
    if count > 0 && is_slow {
        let mean = times_ms.iter().sum::<f64>() / count as f64;
        let evidence = format!("a test fsync takes {mean:.0} ms or more, as the mean of {count}");
        return Some(Speed::Slow { is_recent: true, evidence });
    }
    (count >= 3).then_some(Speed::Fine)
}

impl Operation {
    fn speed(&self, member: &ExaminedMember) -> Option<Speed> {
        let total = member.metrics?.histogram(self.metric, None);
        let recent = member
            .earlier_metrics
            .map(|it| total.since(&it.histogram(self.metric, None)))
            .unwrap_or_default();
        Some(if let Some(evidence) = self.slowness(&recent, 5.0, 2.0) {
            Speed::Slow { is_recent: true, evidence: format!("{evidence} just now") }
        } else if let Some(evidence) = self.slowness(&total, 20.0, 5.0) {
            Speed::Slow { is_recent: false, evidence: format!("{evidence} since its start") }
        } else if recent.median_exceeds().max(total.median_exceeds()) >= self.median {
            Speed::Doubtful { is_recent: recent.count() > 0.0 }
        } else {
            Speed::Fine
        })
    }

    /// Describes `times` if half of at least `count_min` are slow, or if a tail of at least `tail_min` is.
    fn slowness(&self, times: &Histogram, count_min: f64, tail_min: f64) -> Option<String> {
        let (count, median, plural) = (times.count(), times.median_exceeds(), self.plural);
        if count >= count_min && median >= self.median {
            return Some(format!("the median of {count} {plural} took over {:.0} ms", median * 1e3));
        }
        self.tails.iter().find_map(|(share, seconds)| {
            let slow = times.count_above(*seconds);
            (slow >= tail_min && slow > count * share)
                .then(|| format!("{slow} of {count} {plural} took over {:.0} ms", seconds * 1e3))
        })
    }
}

fn slow_disk(exam: &Exam, member: &ExaminedMember, evidence: &str) -> Finding {
    let finding = Finding::warning(
        Check::Disks,
        "slow-disk",
        format!("the disk of {} is slow: {evidence}", member.name),
    )
    .about(&[member])
    .advise("Stop other I/O on that disk, or move the data directory or --wal-dir to an SSD");
    let is_fast = |other: &&ExaminedMember| {
        other.is_working() && other.metrics.is_some() && speed(other) == Speed::Fine
    };
    if exam.cluster.leader().is_some_and(|leader| leader.id == member.id)
        && let Some(target) = exam.cluster.voters().find(is_fast)
    {
        // Another member may lead by the time that it is run.
        let command = exam.command(&format!("move-leader {:x}", target.id));
        return finding.run(format!("Until then, let {} lead", target.name), [command]);
    }
    finding
}
