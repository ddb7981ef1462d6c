//! Whether the cluster that a standby follows still owns its archive (decision 34). If not, the standby applies nothing more.

use super::course::describe;
use super::window::Window;
use super::{Follower, Halt};
use crate::format::name::TimelineName;
use crate::format::note::Note;
use crate::format::standing::Standing;
use crate::store::StoreResult;
use crate::timelines::catalog;
use crate::timelines::timeline_branch::TimelineBranch;
use node::standby::Position;
use std::collections::BTreeSet;
use std::time::Duration;
use stdx::Instant;

/// How often a standby looks again at the guests that its running primary has noted.
const GUESTS_INTERVAL: Duration = Duration::from_secs(60);

/// The other timelines of the archive.
pub(super) struct Neighbours {
    pub names: Vec<TimelineName>,
    /// Those that may come after the standby's.
    pub newer: Vec<TimelineBranch>,
    /// The standby's timeline is not at this URL.
    pub has_moved: bool,
}

/// The guests that were last listed, and when that is to be repeated.
#[derive(Default)]
pub(super) struct Guests(BTreeSet<TimelineName>, Instant);

impl Guests {
    pub fn forget(&mut self) {
        self.1 = Instant::ZERO;
    }
}

impl Follower {
    pub(super) fn list_neighbours(&mut self, window: &Window, now: Instant) -> StoreResult<Neighbours> {
        let (name, names) = (window.timeline.name, catalog::names(&*self.store)?);
        let newest = names.last().filter(|it| **it > name).map(ToString::to_string);
        self.standby.report(|source| source.newer_timeline = newest);
        if now >= self.guests.1 {
            self.guests = Guests(BTreeSet::new(), now + GUESTS_INTERVAL);
        }
        // At a new URL, release 0.3.0 numbers timelines from 1 again.
        let has_moved = !names.contains(&name);
        let is_newer = |it: &&TimelineName| **it > name || has_moved && it.cluster == name.cluster;
        let is_known =
            |it: &TimelineName| self.guests.0.contains(it) && window.notes.has(Note::Saw(it.number));
        let unknown = names.iter().filter(is_newer).filter(|it| !is_known(it));
        let newer =
            unknown.map(|it| TimelineBranch::outline(&*self.store, *it)).collect::<StoreResult<Vec<_>>>()?;
        let is_guest =
            |it: &&TimelineBranch| it.notes.standing().is_some_and(Standing::is_guest) && !it.is_empty();
        self.guests.0.extend(newer.iter().filter(is_guest).map(TimelineBranch::name));
        Ok(Neighbours { names, newer, has_moved })
    }

    /// Stops a standby whose primary has lost the archive to another cluster, or cannot be told from its copy.
    pub(super) fn check_owner(
        &self,
        window: &Window,
        neighbours: &Neighbours,
        at: &Position,
    ) -> Result<(), Halt> {
        let (name, epoch) = (window.timeline.name, window.notes.standing().map_or(0, Standing::epoch));
        let is_heir = |it: &&TimelineBranch| {
            !it.is_empty() && matches!(it.notes.standing(), Some(Standing::Owner(later)) if later > epoch)
        };
        let heir = neighbours.newer.iter().rfind(is_heir);
        let rival = window.notes.rivals().find(|rival| neighbours.names.contains(rival));
        match (heir, rival) {
            (Some(heir), _) if is_other_cluster(heir, window) => {
                self.note_other(heir);
                Err(Halt::Disputed(describe(heir, at)))
            }
            (None, Some(rival)) if !self.is_chosen(name) => {
                self.note_other(&TimelineBranch::outline(&*self.store, rival)?);
                Err(Halt::Disputed(dispute(name, rival)))
            }
            _ => Ok(()),
        }
    }

    /// Whether `--standby-timeline` names the timeline `name`.
    pub(super) fn is_chosen(&self, name: TimelineName) -> bool {
        self.settings
            .timeline
            .as_ref()
            .is_some_and(|it| *it == name.to_string() || it.parse() == Ok(name.number))
    }

    /// Clients may have seen the revisions of `other`, so a promotion must skip them.
    pub(super) fn note_other(&self, other: &TimelineBranch) {
        let revision = other.end().revision;
        self.standby.report(|source| source.other_revision = source.other_revision.max(revision));
    }
}

/// Whether `other` is known not to be of the cluster that writes the timeline of `window`.
fn is_other_cluster(other: &TimelineBranch, window: &Window) -> bool {
    let name = window.timeline.name;
    other.name().cluster != name.cluster
        || window.notes.has(Note::Saw(other.name().number))
        || other.notes.departures(name).next().is_some()
        || window.notes.rivals().next().is_some() && other.notes.parents().all(|parent| parent != name)
}

pub(super) fn dispute(own: TimelineName, rival: TimelineName) -> String {
    format!(
        "two clusters have written this archive as its owner, so one of them runs on a copy of the other's volumes, and this \
         standby's last entries may be a clone's. It has the data of timeline {own}; the other cluster writes timeline {rival}. \
         Save the standby's data (etcdctl snapshot save), compare the timelines (etcdutl backup list), and stop the clone. Then \
         run etcdutl backup take-over with the primary's timeline. If that is the other one, start a standby on a new data \
         directory, and keep the old one"
    )
}
