//! Which objects are no longer needed.

use crate::catalog::Timeline;

/// The objects that no restore to `cutoff_us` or later needs, in a safe order of deletion. `timelines` are those of one
/// cluster, oldest first, and end with the one being written.
pub(crate) fn expired(timelines: &[Timeline], cutoff_us: u64, now_us: u64) -> [Vec<String>; 2] {
    let (mut bases, mut segments, mut is_superseded) = (Vec::new(), Vec::new(), false);
    for timeline in timelines.iter().rev() {
        // A base from a clock that ran ahead must not keep all later ones.
        let dated = timeline.bases.iter().filter(|base| base.at.time_us <= now_us);
        let kept = dated.take_while(|base| base.at.time_us <= cutoff_us).last();
        let kept_from = if is_superseded && timeline.end().time_us <= cutoff_us {
            u64::MAX
        } else {
            kept.map_or(0, |base| base.at.link.index)
        };
        let old_bases = timeline.bases.iter().filter(|base| base.at.link.index < kept_from);
        bases.extend(old_bases.map(|base| base.path(timeline.name)));
        // One that ends at the base may be the end of the log, by which members recognize the timeline.
        let old_segments = timeline.segments.iter().filter(|segment| segment.to.link.index < kept_from);
        segments.extend(old_segments.map(|segment| segment.path(timeline.name)));
        is_superseded |= kept.is_some();
    }
    [bases, segments]
}
