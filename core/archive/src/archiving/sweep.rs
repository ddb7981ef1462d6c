//! The sweep of an archive by a member that writes it: what is lost, and what has expired.

use crate::archiving::retention::{self, Births, Now};
use crate::format::base::Uploaded;
use crate::format::name::{BaseName, Point, TimelineName};
use crate::format::note::Note;
use crate::store::{Store, StoreResult};
use crate::timelines::ancestry::{self, Ancestry, Descent};
use crate::timelines::catalog::{self, Timeline};
use crate::timelines::dating;
use crate::timelines::ownership::{self, Ownership, Role};
use crate::timelines::timeline_branch::TimelineBranch;
use std::collections::BTreeSet;

/// A cluster that still writes a timeline has said so within this time of the start of a rival.
const NOTICE_US: u64 = 3600 * 1_000_000;

pub(super) struct Sweep {
    pub now: Now,
    pub retention_us: u64,
    pub births: Births,
    /// The indexes at which the last sweep found the log missing or a base changed.
    pub gaps: Option<BTreeSet<u64>>,
}

pub(super) struct Findings {
    pub births: Births,
    pub gaps: BTreeSet<u64>,
    /// What has disappeared since the last sweep.
    pub lost: Option<String>,
    /// The newest base, if the log after it has a gap.
    pub broken_base: Option<Point>,
    pub deleted: StoreResult<usize>,
}

impl Sweep {
    pub fn run(mut self, store: &dyn Store, name: TimelineName) -> StoreResult<Findings> {
        let mut own = TimelineBranch::of(store, Timeline::list(store, name)?)?;
        if own.timeline.ranges().len() > 1 {
            // Another member may have pruned between the listings of bases and segments.
            own = TimelineBranch::of(store, Timeline::list(store, name)?)?;
        }
        let ends = own.timeline.ranges().into_iter().map(|range| range.last.link.index);
        let mut gaps: BTreeSet<u64> = ends.clone().filter(|end| *end < own.end().link.index).collect();
        let mut is_broken = ends.max().is_none_or(|end| end < own.end().link.index);
        // The first sweep of a process does not repeat an old loss that a later base has made up for.
        let is_new = |gap: &&u64| self.gaps.as_ref().map_or(is_broken, |known| !known.contains(gap));
        let mut lost =
            gaps.iter().find(is_new).map(|gap| format!("log segments after entry {gap} have disappeared"));
        if self.births.lacks_needed(&own.timeline, self.retention_us, self.now) {
            lost = Some("base snapshots have disappeared before their expiry".into());
        }
        self.births.update(&own, self.now);
        let mut kept = self.births.kept(&own, self.retention_us, self.now);
        for (position, base) in own.timeline.bases.iter().enumerate() {
            // Before older bases go, the one that replaces them is read once more.
            if has_changed(store, &own, base, position > 0 && kept == Some(*base))? {
                if gaps.insert(base.at.link.index)
                    && self.gaps.as_ref().is_none_or(|known| !known.contains(&base.at.link.index))
                {
                    lost = Some(format!("{} has changed since its upload", base.path(name)));
                }
                is_broken |= position + 1 == own.timeline.bases.len();
                kept = kept.filter(|kept| kept != base);
            }
        }
        let broken_base = own.timeline.bases.last().map(|base| base.at).filter(|_| is_broken);

        let others = catalog::names(store)?.into_iter().filter(|it| *it != name);
        let mut all = others.map(|it| TimelineBranch::outline(store, it)).collect::<StoreResult<Vec<_>>>()?;
        let position = all.partition_point(|it| it.name() < name);
        all.insert(position, own);
        let deleted = if is_broken { Ok(0) } else { self.prune(store, &all, position, kept) };
        Ok(Findings { births: self.births, gaps, lost, broken_base, deleted })
    }

    /// Prunes the timeline at position `newest`. Only the owner also deletes others: the older relatives that it has superseded.
    fn prune(
        &self,
        store: &dyn Store,
        all: &[TimelineBranch],
        newest: usize,
        kept: Option<BaseName>,
    ) -> StoreResult<usize> {
        let own = &all[newest];
        let expired = retention::expired(own, kept.map_or(0, |base| base.at.link.index));
        assert_keeps_newest_state(&own.timeline, &expired);
        let mut deleted = delete(store, &expired)?;
        // An empty one has no say in who owns the archive.
        let (empty, all): (Vec<_>, Vec<_>) = all.iter().cloned().partition(TimelineBranch::is_empty);
        let newest = all.partition_point(|it| it.name() < own.name());
        let (owners, ancestry) = (Ownership::of(&all), Ancestry::new(&all, &[]));
        if kept.is_none() || owners.role(newest) != Role::Owner || owners.epoch() == 0 {
            return Ok(deleted);
        }
        for old in empty.iter().filter(|it| it.name() < own.name() && it.name().cluster == own.name().cluster)
        {
            deleted += delete(store, &retention::expired(old, u64::MAX))?;
        }
        let has_waited = self.births.newest_of_age(NOTICE_US, self.now).is_some();
        let family = ancestry::family(&all, newest);
        // Oldest first: each one's notes lead to the one before.
        for (position, old) in all[..newest].iter().enumerate() {
            let interval_us = old.notes.heartbeats().map(|beat| beat.interval_us).max().unwrap_or(0);
            let is_silent =
                dating::last_seen(old).saturating_add(interval_us.saturating_mul(2)) < self.now.wall_us;
            let is_over = has_waited && !ownership::has_seen(old, own)
                || is_silent
                || ancestry.descent(newest, position) == Descent::Contains;
            if ancestry.supersedes(newest, position) && family.contains(&position) && is_over {
                let whole = TimelineBranch { timeline: Timeline::list(store, old.name())?, ..old.clone() };
                deleted += delete(store, &retention::expired(&whole, u64::MAX))?;
            }
        }
        Ok(deleted)
    }
}

/// Whether `base` is not as it was stored: by its size, and if `reads` also by its content.
fn has_changed(
    store: &dyn Store,
    history: &TimelineBranch,
    base: &BaseName,
    reads: bool,
) -> StoreResult<bool> {
    // A note does not name the history, so a clone's base may have another one with the same index and time.
    let mut has_note = false;
    for note in &history.notes.0 {
        if let Note::Stored { index, time_us, size, digest } = *note
            && (index, time_us) == (base.at.link.index, base.at.time_us)
        {
            let stored = Uploaded { path: base.path(history.name()), size, digest };
            if size == base.size && (!reads || stored.is_intact(store)?) {
                return Ok(false);
            }
            has_note = true;
        }
    }
    Ok(has_note)
}

/// Returns the number of bases and segments.
fn delete(store: &dyn Store, expired: &[Vec<String>; 3]) -> StoreResult<usize> {
    let [bases, segments, notes] = expired;
    [bases, segments]
        .into_iter()
        .filter(|names| !names.is_empty())
        .try_for_each(|names| store.delete(names))?;
    let count = bases.len() + segments.len();
    // A member that keeps everything needs no permission to delete.
    let tidied = if notes.is_empty() { Ok(()) } else { store.delete(notes) };
    if count == 0 { Ok(0) } else { tidied.map(|()| count) }
}

/// Pruning never takes the newest base of the timeline being written, or the log after it.
fn assert_keeps_newest_state(own: &Timeline, [bases, segments, _]: &[Vec<String>; 3]) {
    let newest = own.bases.last().expect("a timeline with a restorable range has a base");
    assert!(!bases.contains(&newest.path(own.name)), "the newest base does not expire");
    let needed: BTreeSet<_> =
        own.after(newest.at.link.index).iter().map(|segment| segment.path(own.name)).collect();
    assert!(
        !segments.iter().any(|path| needed.contains(path)),
        "the log after the newest base does not expire"
    );
}
