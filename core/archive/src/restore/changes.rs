//! Lists the changes in an archive. They come from a replay, so they are what was applied, not what was requested.

use super::{ArchiveReader, Cause, Error};
use crate::format::segment::Mark;
use crate::timelines::ancestry::{Descent, Trust};
use crate::timelines::catalog::Timeline;
use crate::timelines::dating::{self, TimePosition};
use crate::timelines::select::Target;
use crate::timelines::timeline_branch::TimelineBranch;
use apply::{Payload, Revocation};
use node::Replay;
use prost::Message;
use proto::mvccpb::KeyValue;
use proto::raftpb::Entry;
use std::ops::ControlFlow;

/// One revision.
pub struct Change<'a> {
    /// Its timeline, as `--timeline` takes it.
    pub timeline: &'a str,
    /// The revision.
    pub revision: i64,
    /// When it was applied, in Unix microseconds.
    pub time_us: u64,
    /// It may be older than that: it was archived after a restart.
    pub is_late: bool,
    /// The kind of request: `put`, `delete`, `txn` or `lease-revoke`.
    pub request: &'static str,
    /// The user who sent it; empty without auth, and when a lease has or may have expired.
    pub user: &'a str,
    /// Whether a lease expired; `None` for a revocation whose entry does not tell.
    pub is_expiry: Option<bool>,
    /// The keys that it wrote.
    pub keys: &'a [Changed],
}

/// One key of a [`Change`].
#[derive(Clone, Debug)]
pub struct Changed {
    /// Of a deletion, only the key.
    pub pair: KeyValue,
    /// Whether the key was deleted.
    pub is_deleted: bool,
}

impl ArchiveReader<'_> {
    /// Passes the changes to keys with `prefix` to `each`, timeline by timeline, from the time `since_us` on. `each` may
    /// end a timeline's changes. Returns what could not be read.
    ///
    /// # Errors
    /// The work could not be completed.
    pub fn changes(
        &mut self,
        timelines: &[Timeline],
        (prefix, since_us): (&[u8], u64),
        each: &mut dyn FnMut(&Change<'_>) -> ControlFlow<()>,
    ) -> Result<Vec<Error>, Error> {
        let all = self.histories(timelines)?;
        let (ancestry, mut problems) = (self.ancestry(&all)?, Vec::new());
        // A drill's changes are not the cluster's.
        let is_listed = |position: &usize| ancestry.trust(*position) != Trust::None;
        for (position, history) in all.iter().enumerate().filter(|(position, _)| is_listed(position)) {
            let after = match self.locate(history, since_us.saturating_sub(1))?.place {
                TimePosition::Before => 0,
                TimePosition::Between(low, _) => low.index,
                TimePosition::After(_) => continue,
            };
            let same = (0..position).filter(is_listed).filter(|old| {
                [ancestry.descent(position, *old), ancestry.descent(*old, position)]
                    .contains(&Descent::Contains)
            });
            let listed =
                same.filter_map(|old| Some(all[old].timeline.ranges().last()?.last)).chain(history.fork);
            let mut after = listed.map(|point| point.link.index).fold(after, u64::max);
            self.seen.clear();
            // After a gap or a bad object it goes on from the next base.
            let bases = &history.timeline.bases;
            let first = bases.iter().rposition(|base| base.at.link.index <= after).unwrap_or(0);
            for (number, base) in bases.iter().enumerate().skip(first) {
                if number > first && base.at.link.index < after {
                    continue;
                }
                let walked = match self.open(&history.timeline, base)? {
                    Ok(mut walk) => {
                        let (mut lister, mut failed) = (Lister::new(history, prefix, &walk.replay), None);
                        let walked = self.replay_log(
                            history,
                            &mut walk,
                            Target::Latest,
                            &mut |replay, entry, mark| {
                                let listed = lister.list(replay, entry, mark, entry.index > after, each);
                                listed.map_err(|error| failed = Some(error)).unwrap_or(ControlFlow::Break(()))
                            },
                        )?;
                        after = after.max(walk.at.link.index + u64::from(walked.is_err()));
                        failed.map_or(Ok(walked), Err)?
                    }
                    Err(problem) => Err(problem),
                };
                match walked {
                    Ok(_) => break,
                    Err(problem) if problem.cause() != Cause::Corrupt => return Err(problem),
                    Err(_) if self.has_expired(&history.timeline, base.at.link.index)? => {}
                    Err(problem) => problems.push(problem),
                }
            }
        }
        Ok(problems)
    }
}

/// Turns applied entries into changes.
struct Lister<'a> {
    label: String,
    prefix: &'a [u8],
    corrected: Box<dyn Fn(u64, u64) -> u64>,
    revision: i64,
}

impl<'a> Lister<'a> {
    fn new(history: &TimelineBranch, prefix: &'a [u8], replay: &Replay) -> Self {
        Self {
            label: history.label(),
            prefix,
            corrected: Box::new(dating::corrected(history)),
            revision: replay.revision(),
        }
    }

    fn list(
        &mut self,
        replay: &mut Replay,
        entry: &Entry,
        mark: Mark,
        is_wanted: bool,
        each: &mut dyn FnMut(&Change<'_>) -> ControlFlow<()>,
    ) -> Result<ControlFlow<()>, Error> {
        let mut keys = Vec::new();
        if std::mem::replace(&mut self.revision, replay.revision()) != self.revision && is_wanted {
            let collect = &mut |record: &[u8], is_deleted| {
                let pair = KeyValue::decode(record).ok().filter(|pair| pair.key.starts_with(self.prefix));
                keys.extend(pair.map(|pair| Changed { pair, is_deleted }));
            };
            replay.last_records(collect).map_err(Error::local)?;
        }
        if keys.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
        let request = match apply::decode_payload(entry) {
            Ok(Payload::Request(request)) => request,
            _ => Box::default(),
        };
        let kinds = [
            (request.put.is_some(), "put"),
            (request.delete_range.is_some(), "delete"),
            (request.lease_revoke.is_some(), "lease-revoke"),
        ];
        let is_expiry = match request.lease_revoke {
            Some(_) => Revocation::of(&request).map(|cause| cause == Revocation::Expired),
            None => Some(false),
        };
        let sender = request.header.as_ref().filter(|_| is_expiry == Some(false));
        Ok(each(&Change {
            timeline: &self.label,
            revision: self.revision,
            time_us: (self.corrected)(mark.index, mark.time_us),
            is_late: mark.is_late,
            request: kinds.iter().find(|(is_it, _)| *is_it).map_or("txn", |(_, name)| name),
            user: sender.map_or("", |header| &header.username),
            is_expiry,
            keys: &keys,
        }))
    }
}
