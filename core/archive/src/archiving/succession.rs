//! Which timelines a new one takes the place of, as the notes that it begins with.

use crate::archiving::Host;
use crate::archiving::attach::{Head, Relation};
use crate::archiving::continuity::compare_records;
use crate::format::name::TimelineName;
use crate::format::note::{Note, Notes};
use crate::format::origin::Origin;
use crate::store::{Store, StoreResult};
use crate::timelines::catalog;
use crate::timelines::history::History;
use node::standby::Record;
use std::collections::BTreeMap;

/// How far the Raft index of a standby is ahead of its primary's, at least.
const STANDBY_INDEX_GAP: u64 = 1 << 20;

/// The record of the promotion that founded this member's cluster, if one did.
pub(crate) fn promotion(host: &dyn Host) -> Option<Record> {
    let view = host.view()?;
    Record::of_founder(view.state.store.data().file(), &view.state.cluster)
}

/// The `parent` note for a timeline that comes from `origin`; `None` if the archive has nothing of that.
pub(crate) fn parent_note(store: &dyn Store, origin: Origin) -> StoreResult<Option<Note>> {
    let Origin { timeline, revision, .. } = origin;
    let old = Some(History::outline(store, timeline)?).filter(|old| !old.is_empty());
    Ok(old.map(|old| Note::Parent { timeline, end: old.end().link.index, revision }))
}

/// The `parent` and `follows` notes of the timeline that begins with `head`.
pub(crate) fn first_notes(
    store: &dyn Store,
    head: Head,
    origin: Option<Origin>,
    host: &dyn Host,
) -> StoreResult<Vec<Note>> {
    let promotion = promotion(host);
    // A member that joined a promoted cluster has no origin of its own.
    let promoted_from = promotion.as_ref().and_then(|record| Origin::of_promotion(record.position.as_ref()?));
    let Some(origin) = origin.or(promoted_from) else { return Ok(Vec::new()) };
    let parent = parent_note(store, origin)?;
    let mut notes = Vec::from_iter(parent);
    if parent.is_some() {
        // What the parent took the place of must outlive the parent, whose notes expire with it.
        let inherited = Notes::list(store, origin.timeline)?.0.into_iter();
        notes.extend(inherited.filter(|note| matches!(note, Note::Follows { .. })));
    } else if origin.revision == 0 {
        // The cluster has changed its --backup-url. Its standby, and a copy of the old archive, may come after it.
        notes.push(Note::Parent { timeline: origin.timeline, end: head.end.link.index, revision: 0 });
    }
    let is_first_here = parent.is_none() || origin.revision > 0;
    let replaced = match promotion {
        Some(record) if is_first_here => ancestors(store, head.name, &record, host)?,
        // By restoring from this archive, the operator has chosen between all of its timelines.
        None if is_first_here && parent.is_some() => older(store, head.name)?,
        _ => Vec::new(),
    };
    for old in replaced.into_iter().filter(|old| old.name != origin.timeline) {
        notes.retain(|note| !matches!(note, Note::Follows { timeline, .. } if *timeline == old.name));
        notes.push(Note::Follows { timeline: old.name, end: old.end.link.index });
    }
    Ok(notes)
}

/// The timelines before `name` that have a log, oldest first.
fn older(store: &dyn Store, name: TimelineName) -> StoreResult<Vec<Head>> {
    let names = catalog::names(store)?.into_iter().filter(|old| *old < name);
    names.filter_map(|old| Head::list(store, old).transpose()).collect()
}

/// The timelines before `name` of the clusters that a promoted standby has its data from.
fn ancestors(
    store: &dyn Store,
    name: TimelineName,
    record: &Record,
    host: &dyn Host,
) -> StoreResult<Vec<Head>> {
    let (mut found, mut notes_of) = (Vec::new(), BTreeMap::<TimelineName, Notes>::new());
    for old in older(store, name)?.into_iter().filter(|old| old.name.cluster != name.cluster) {
        let notes = Notes::list(store, old.name)?;
        // An ancestor may have begun another timeline, which its standby did not reach any more.
        let continues_ancestor = notes.0.iter().any(|note| match note {
            Note::Parent { timeline, revision: 0, .. } | Note::Contains { timeline, .. } => {
                notes_of.get(timeline).is_some_and(|ancestor| !ancestor.has(Note::Saw(old.name.number)))
            }
            _ => false,
        });
        if continues_ancestor || is_ancestor(store, old, record, host)? {
            notes_of.insert(old.name, notes);
            found.push(old);
        }
    }
    Ok(found)
}

fn is_ancestor(store: &dyn Store, old: Head, record: &Record, host: &dyn Host) -> StoreResult<bool> {
    let name = old.name.to_string();
    if record.timelines().any(|known| known == name) {
        return Ok(true);
    }
    Ok(match compare_records(store, old.name, host)? {
        Relation::Same => true,
        Relation::Other => false,
        // A standby of release 0.3.0 did not record where its primary came from. As in that release, the timeline counts,
        // but only if the primary can have been its standby.
        Relation::Unknown | Relation::Later => {
            let lowest_index = old.end.link.index.saturating_add(STANDBY_INDEX_GAP);
            !record.knows_ancestors() && record.position.as_ref().is_some_and(|at| at.index >= lowest_index)
        }
    })
}
