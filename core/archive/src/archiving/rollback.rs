//! Whether the whole cluster was put back on an old copy of its data directories.
//!
//! Such members agree with each other. But the timeline that they followed holds committed entries that they lack. So they raise an
//! alarm, and archive nothing until the operator disarms it. A clone looks the same, so they are guests until the operator's takeover.

use super::{Archiver, Event, Host};
use crate::archiving::attach::{Head, Relation, relate};
use crate::archiving::continuity::compare_records;
use crate::archiving::health::Problem;
use crate::archiving::progress::Progress;
use crate::format::name::TimelineName;
use crate::format::note::{Note, Notes};
use crate::format::standing::Standing;
use crate::store::StoreResult;
use crate::timelines::catalog;

/// What the archive shows about the member's data directory.
enum Finding {
    /// Nothing is missing, as far as it can tell.
    Current,
    /// The member must catch up first.
    Later,
    /// The cluster lacks the end of this timeline.
    Lacks(Head),
    /// The same, and peers that had no record of that timeline have begun another.
    Overlooked(Head),
}

impl Archiver {
    /// Compares the member with its archive, and raises the alarm if it was rolled back. Returns whether it may look for its
    /// timeline. [`Archiver::step`] does this too; a driver calls it to have the alarm before it serves clients.
    ///
    /// # Errors
    /// Those of the store, which are no evidence.
    pub fn check_rollback(&mut self, host: &dyn Host) -> StoreResult<bool> {
        let Some(view) = host.view() else { return Ok(false) };
        let has_alarm = view.state.alarms.contains(&apply::Alarm::ROLLBACK);
        drop(view);
        if has_alarm {
            self.await_operator(None, host);
            return Ok(false);
        }
        self.feed.health(|health| health.clear(Problem::RolledBack));
        // A restore from the archive is deliberate, and leaves a revision here.
        if let Some(followed) = self.origin.filter(|it| self.may_be_rolled_back && it.revision == 0) {
            match self.compare_from(followed.timeline, host)? {
                Finding::Later => return Ok(false),
                // A peer that archives has run all along, so those entries are another cluster's.
                Finding::Lacks(_) if host.peer_progress().iter().any(Progress::is_archiving) => {}
                Finding::Lacks(head) | Finding::Overlooked(head) => {
                    if host.raise_rollback_alarm() {
                        self.note_success(host);
                        self.await_operator(Some(head), host);
                    }
                    return Ok(false);
                }
                Finding::Current => {}
            }
        }
        self.may_be_rolled_back = false;
        Ok(true)
    }

    /// Once this process has seen the alarm, its absence is the operator's consent.
    fn await_operator(&mut self, lacked: Option<Head>, host: &dyn Host) {
        if std::mem::take(&mut self.may_be_rolled_back) {
            self.set_standing(Standing::Guest(self.claim.standing.epoch()), host);
            host.record(Event::RolledBack(lacked.map(|head| (head.name, head.end))));
        }
        self.pinned = None;
        self.feed.health(|health| health.raise(Problem::RolledBack, host.now()));
    }

    /// A cluster that continues a later timeline may have left `followed` to a clone, or after a rollback that the operator has accepted.
    fn compare_from(&mut self, followed: TimelineName, host: &dyn Host) -> StoreResult<Finding> {
        let mut finding = Finding::Current;
        for name in catalog::names(&*self.store)? {
            if name < followed || name.cluster != self.settings.cluster {
                continue;
            }
            let Some(head) = Head::list(&*self.store, name)? else { continue };
            let relation = match relate(head.end.link, &mut self.log, &self.feed, host)? {
                Relation::Unknown | Relation::Other if name > followed && self.is_guests(name)? => continue,
                // The target may have been down until the WAL was purged.
                Relation::Unknown => compare_records(&*self.store, name, host)?,
                relation => relation,
            };
            match relation {
                Relation::Other => finding = Finding::Lacks(head),
                Relation::Later => return Ok(Finding::Later),
                Relation::Same | Relation::Unknown => {
                    let Finding::Lacks(lacked) = finding else { return Ok(Finding::Current) };
                    let notes = Notes::list(&*self.store, name)?;
                    let has_left = notes.0.iter().any(|note| matches!(note, Note::Left(_)));
                    let is_known = has_left || notes.parents().any(|parent| parent >= followed);
                    return Ok(if is_known { Finding::Current } else { Finding::Overlooked(lacked) });
                }
            }
        }
        Ok(finding)
    }
}
