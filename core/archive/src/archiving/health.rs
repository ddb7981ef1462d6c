//! What is wrong with a backup besides its lag. Each problem counts as lag, so that one alert covers all.

use std::time::Duration;
use stdx::Instant;

/// For how long a loss is reported: it cannot be undone, and an operator must get to see it.
const LOSS_SHOWN_FOR: Duration = Duration::from_hours(1);

/// Why a backup needs attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// Requests to the target fail.
    Target,
    /// A base is due, and its upload fails.
    Base,
    /// Objects disappeared from the archive within the last hour.
    HistoryLost,
    /// The member cannot reach a quorum, which may be committing without it.
    CutOff,
    /// The cluster lacks entries that it had archived, and waits for the operator.
    RolledBack,
    /// The cluster does not own its archive, so a restore does not choose its data.
    NotOwner,
}

impl Problem {
    /// Every kind.
    pub const ALL: &[Self] =
        &[Self::Target, Self::Base, Self::HistoryLost, Self::CutOff, Self::RolledBack, Self::NotOwner];

    /// Its label in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Target => "target_failing",
            Self::Base => "base_failing",
            Self::HistoryLost => "history_lost",
            Self::CutOff => "no_quorum",
            Self::RolledBack => "rolled_back",
            Self::NotOwner => "not_owner",
        }
    }
}

/// For each problem, when it was first and last raised.
#[derive(Default)]
pub(crate) struct Health([Option<(Instant, Instant)>; Problem::ALL.len()]);

impl Health {
    pub fn raise(&mut self, problem: Problem, now: Instant) {
        let since = self.since(problem, now).unwrap_or(now);
        self.0[problem as usize] = Some((since, now));
    }

    /// Returns whether it was raised.
    pub fn clear(&mut self, problem: Problem) -> bool {
        self.0[problem as usize].take().is_some()
    }

    pub fn has(&self, problem: Problem) -> bool {
        self.0[problem as usize].is_some()
    }

    fn since(&self, problem: Problem, now: Instant) -> Option<Instant> {
        let (since, last) = self.0[problem as usize]?;
        (problem != Problem::HistoryLost || now < last + LOSS_SHOWN_FOR).then_some(since)
    }

    /// The oldest problem that stops uploads. The others are named only if there is none, because they would hide it for long.
    pub fn most_urgent(&self, now: Instant) -> Option<Problem> {
        let rank = |problem: &Problem| {
            Some((
                *problem == Problem::HistoryLost,
                *problem == Problem::NotOwner,
                self.since(*problem, now)?,
                *problem,
            ))
        };
        Problem::ALL.iter().filter_map(rank).min().map(|(.., problem)| problem)
    }

    pub fn has_lost_history(&self, now: Instant) -> bool {
        self.since(Problem::HistoryLost, now).is_some()
    }

    pub fn oldest(&self, now: Instant) -> Option<(Instant, Problem)> {
        Problem::ALL.iter().filter_map(|problem| Some((self.since(*problem, now)?, *problem))).min()
    }
}
