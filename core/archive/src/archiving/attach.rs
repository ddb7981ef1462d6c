//! Which timeline holds this member's history.

use crate::archiving::Host;
use crate::archiving::feed::Feed;
use crate::archiving::log_reader::{LogReader, Seek};
use crate::format::name::{Link, Point, TimelineName};
use crate::store::{Store, StoreResult};
use crate::timelines::catalog;

/// What an archiver knows of a timeline.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    pub name: TimelineName,
    /// The end of its log.
    pub end: Point,
    /// Its newest base.
    pub base: Option<Point>,
    /// The size of the segments after that.
    pub log_bytes: u64,
}

impl Head {
    /// `None` if the timeline has no log to continue.
    pub fn list(store: &dyn Store, name: TimelineName) -> StoreResult<Option<Self>> {
        let base = catalog::bases(store, name)?.last().map(|base| base.at);
        let segments = catalog::segments(store, name, base.map_or(0, |base| base.link.index))?;
        Ok(segments.last().map(|last| Self {
            name,
            end: last.to,
            base,
            log_bytes: catalog::size_of(&segments),
        }))
    }
}

/// How an archived position relates to this member's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Relation {
    Same,
    /// It is of another history.
    Other,
    /// The WAL does not reach back far enough to tell.
    Unknown,
    /// The member must catch up first.
    Later,
}

/// `link` must have been listed before the call.
pub(crate) fn relate(link: Link, log: &mut LogReader, feed: &Feed, host: &dyn Host) -> StoreResult<Relation> {
    let is_ahead = || link.index > feed.applied().0.0;
    if is_ahead() && !host.catch_up() {
        return Ok(Relation::Later);
    }
    // After a linearizable read the member has all that its cluster had archived before.
    if is_ahead() {
        return Ok(Relation::Other);
    }
    Ok(match log.seek(link.index)? {
        Seek::Later => Relation::Later,
        Seek::Found(own) if own.conflicts_with(link) => Relation::Other,
        Seek::Found(own) if own == link && own.hash != 0 => Relation::Same,
        Seek::Found(_) | Seek::Gone => Relation::Unknown,
    })
}
