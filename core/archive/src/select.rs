//! Which timeline a restore means.

use crate::catalog::Timeline;
use crate::name::Point;

/// The state to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Target {
    /// The newest.
    Latest,
    /// The last that had this revision.
    Revision(i64),
    /// The last that was reached by this time, in Unix microseconds.
    Time(u64),
    /// That after this Raft index.
    Index(u64),
}

impl Target {
    pub(crate) fn is_at_or_after(self, point: Point) -> bool {
        match self {
            Self::Latest => true,
            Self::Revision(revision) => point.revision <= revision,
            Self::Time(time_us) => point.time_us <= time_us,
            Self::Index(index) => point.link.index <= index,
        }
    }
}

/// The oldest state that a timeline has any trace of, so that one without its base is not passed over in silence.
fn start(timeline: &Timeline) -> Point {
    let (base, first) = (timeline.bases.first().map(|base| base.at), timeline.segments.first());
    let first = first.map(|first| Point { revision: first.from_revision, ..first.to });
    let both =
        base.zip(first).map(|(base, first)| Point { revision: base.revision.min(first.revision), ..base });
    both.or(base).or(first).unwrap_or_default()
}

/// The timelines that `target` may mean, oldest first.
pub(crate) fn candidates(timelines: &[Timeline], target: Target) -> Vec<&Timeline> {
    let reaches = |timeline: &Timeline| !matches!(target, Target::Revision(n) if n > timeline.end().revision);
    timelines.iter().filter(|timeline| target.is_at_or_after(start(timeline)) && reaches(timeline)).collect()
}

/// Whether the last of `candidates` is not the obvious choice.
pub(crate) fn is_ambiguous(candidates: &[&Timeline], newest: &Timeline, target: Target) -> bool {
    let Some((chosen, others)) = candidates.split_last() else { return false };
    others.iter().any(|other| {
        let end = other.end();
        let is_concurrent = other.name.cluster != chosen.name.cluster && end.time_us > start(chosen).time_us;
        let has_later_end = end.time_us > chosen.end().time_us && end.link != chosen.end().link;
        // Both were abandoned, and the archive does not record which one the cluster descends from.
        let is_abandoned = matches!(target, Target::Revision(_)) && chosen.name != newest.name;
        is_concurrent || has_later_end || is_abandoned
    })
}
