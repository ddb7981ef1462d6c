//! What a member knows about the history of one peer.

use super::digest::{Digest, Lineage, Point};
use super::report::Report;
use super::{Difference, hashes};
use raft::AppliedEntries as _;
use stdx::Instant;
use types::{LogIndex, MemberId, Term};

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Relation {
    #[default]
    Unknown,
    /// Up to this index.
    Agrees(u64),
    /// It holds until the peer's state may have been replaced.
    Differs(Difference),
}

/// How the digests of two lineages relate, if the states at `revision` prove equal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Link {
    pub index: u64,
    pub revision: i64,
    /// The peer's.
    pub lineage: Lineage,
    pub offset: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Peer {
    pub(super) relation: Relation,
    /// The peer may have been replaced: the relation lapses then, unless it is found again.
    pub lapses_at: Option<Instant>,
    /// As leader it has sent a snapshot, which this member has rejected because their states differ.
    pub(super) has_sent_other_state: bool,
    /// The newest entry that it has applied, also before a restart, if its history contains this member's.
    applied: (Term, LogIndex),
    /// This member's applied index when the peer last reported that.
    applied_beyond: u64,
    /// The last index at which its digest equalled this member's.
    pub(super) equal_at: Option<u64>,
    /// This member's applied index when the digests last showed that the peer has its Raft log, or a part of it.
    pub(super) shares_log_at: Option<u64>,
    /// The difference is in the server log.
    pub is_logged: bool,
    pub connected_since: Option<Instant>,
    /// Its last report; Go etcd and oxetcd 0.2.0 send none.
    pub report: Option<Report>,
    /// Until when its first report is expected. Set once it can be reached.
    pub first_report_by: Option<Instant>,
    /// Where that report has this member's log in conflict with the peer's. This member may not have applied that entry.
    pub(super) conflict: Option<u64>,
    /// When the next report goes to it.
    pub report_at: Instant,
    /// A point of it that this member has yet to reach.
    pending: Option<Point>,
    pub(super) link: Option<Link>,
    /// The last compaction whose hashes differed.
    disputed_compaction: i64,
    pub(super) hashes: hashes::Schedule,
    /// The ReadIndex request that asks it, as a leader of another history, whether it has a quorum.
    pub(super) challenge: Option<Challenge>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Challenge {
    pub context: u64,
    pub term: u64,
    pub sent_at: Instant,
}

impl Peer {
    pub fn difference(&self) -> Option<Difference> {
        match self.relation {
            Relation::Differs(difference) => Some(difference),
            _ => None,
        }
    }

    pub fn agrees_at(&self, index: u64) -> bool {
        matches!(self.relation, Relation::Agrees(agreed) if agreed >= index) && self.hashes.ahead.is_none()
    }

    /// Whether exactly one of this peer and a member at `revision` has never stored a key.
    pub fn faces_empty_store(&self, revision: i64) -> bool {
        self.head().is_some_and(|head| head.revision != 0 && (head.revision == 1) != (revision == 1))
    }

    /// Whether its last hash was equal, but is too old to show agreement at `index`.
    pub fn has_outdated_hash(&self, index: u64) -> bool {
        matches!(self.relation, Relation::Agrees(agreed) if agreed < index) && self.hashes.was_equal()
    }

    /// Whether it reports that it had the same history as `member` at `index` or later.
    pub fn vouches_for(&self, member: MemberId, index: u64) -> bool {
        let mut agreements = self.report.iter().flat_map(|report| &report.agreements);
        agreements.any(|agreement| agreement.member == member.0 && agreement.index >= index)
    }

    /// Whether it has not had the time to report yet. Its first report would void a comparison by HashKV, which can take minutes.
    pub fn may_still_report(&self, now: Instant) -> bool {
        self.report.is_none() && self.first_report_by.is_some_and(|by| now < by)
    }

    pub fn boot(&self) -> Option<u64> {
        self.report.as_ref().map(|report| report.boot)
    }

    pub fn head(&self) -> Option<Point> {
        self.report.as_ref()?.head
    }

    /// Whether the digests of the two members are comparable.
    pub fn shares_lineage(&self, digest: &Digest) -> bool {
        self.report.as_ref().is_some_and(|report| report.head.is_some() && report.lineage == digest.lineage())
    }

    pub fn agree(&mut self, index: u64) {
        match self.relation {
            Relation::Unknown => self.relation = Relation::Agrees(index),
            Relation::Agrees(known) => self.relation = Relation::Agrees(known.max(index)),
            Relation::Differs(_) => {}
        }
    }

    /// A difference of the Raft logs outranks one of the states.
    pub fn differ(&mut self, difference: Difference) {
        (self.lapses_at, self.equal_at, self.shares_log_at) = (None, None, None);
        self.applied = Default::default();
        if self.difference().is_none_or(|known| !known.is_of_log() && difference.is_of_log()) {
            self.relation = Relation::Differs(difference);
        }
    }

    /// Forgets what concerned a process that may be gone.
    pub fn forget(&mut self) {
        let Self { applied, applied_beyond, connected_since, .. } = *self;
        *self = Self { applied, applied_beyond, connected_since, ..Self::default() };
    }

    /// Its newest applied entry, if that continues this member's history, which ends at `own`. Entries that were applied here
    /// since its report may contradict it. Only a peer that is still there would show that.
    pub fn continuation(&self, own: LogIndex) -> Option<(Term, LogIndex)> {
        (self.connected_since.is_some() || own.0 == self.applied_beyond).then_some(self.applied)
    }

    /// `conflict` is how the peer has found this member's log to conflict with its own.
    pub fn take_report(&mut self, digest: &Digest, report: Report, conflict: Option<Difference>) {
        match &self.report {
            Some(last) if last.boot != report.boot => self.forget(),
            Some(last) if last.lineage != report.lineage => {
                (self.pending, self.link) = (None, None);
                // Until this member has followed, it can compare only the keys.
                self.hashes.hurry();
            }
            // A hash names no boot, so it may have been that of an earlier one.
            None if self.difference().is_some_and(|it| !it.is_of_log()) => self.forget(),
            _ => {}
        }
        let (head, points) = (report.head, Vec::from_iter(report.points.iter().copied().chain(report.head)));
        // The same process is still there.
        self.lapses_at = self.lapses_at.filter(|_| self.report.is_none());
        (self.report, self.conflict) = (Some(report), conflict.map(|it| it.index().0));
        // First, so that equal digests overrule it.
        if let Some(conflict) = conflict {
            let index = conflict.index().min(LogIndex(digest.head().index));
            self.differ(match conflict {
                Difference::Digest { .. } => Difference::Digest { index },
                _ => Difference::Log { index },
            });
        }
        points.iter().for_each(|point| self.compare(digest, *point));
        if let Some(index) = digest.differs_between(&points) {
            self.differ(Difference::Log { index: LogIndex(index) });
        }
        let own = digest.head();
        let has_own_history =
            self.equal_at.is_some_and(|index| digest.identifies(index, (own.index, own.term)));
        if let Some(head) = head.filter(|_| has_own_history && self.difference().is_none()) {
            (self.shares_log_at, self.applied_beyond) = (Some(own.index), own.index);
            self.applied = self.applied.max((Term(head.term), LogIndex(head.index)));
        }
        self.pending = self.pending.or(head.filter(|head| head.index > digest.head().index));
    }

    /// Asks for a comparison by HashKV if the peer's last compaction had another hash than this member's.
    pub fn compare_compaction(&mut self, own: &[backend::CompactionHash]) {
        let Some(theirs) = self.report.as_ref().and_then(|report| report.compaction) else { return };
        if theirs.revision != self.disputed_compaction && own.iter().any(|own| theirs.contradicts(own.into()))
        {
            (self.disputed_compaction, self.hashes.is_wanted) = (theirs.revision, true);
            self.hashes.hurry();
        }
    }

    /// Compares the pending point once this member has applied its entry.
    pub fn compare_pending(&mut self, digest: &Digest) {
        if let Some(point) = self.pending.take_if(|point| point.index <= digest.head().index) {
            self.compare(digest, point);
        }
    }

    fn compare(&mut self, digest: &Digest, point: Point) {
        let Some(lineage) = self.report.as_ref().map(|report| report.lineage) else { return };
        let index = LogIndex(point.index.min(digest.head().index));
        if !digest.admits(point.index, point.term) {
            return self.differ(Difference::Log { index });
        }
        let Some(own) = digest.at(point.index) else { return };
        let has_revisions = own.revision != 0 && point.revision != 0;
        // A member that joins has no state until the leader sends it one.
        let has_state = point.index > 0;
        // A digest that was lost starts from 0, which shows nothing.
        if own.digest == point.digest && own.digest != 0 {
            self.equal_at = self.equal_at.max(Some(point.index));
        }
        if lineage == digest.lineage() && own.digest != point.digest {
            self.differ(Difference::Digest { index });
        } else if has_revisions && own.revision != point.revision {
            self.differ(Difference::Revision { index, own: own.revision, peer: point.revision });
        } else if own.access != 0 && point.access != 0 && own.access != point.access {
            self.differ(Difference::Access { index });
        } else if lineage == digest.lineage() {
            // Equal digests after the disputed entry prove that the logs were equal after all.
            if self.difference().is_some_and(|known| known.is_of_log() && known.index().0 < point.index) {
                self.relation = Relation::Unknown;
            }
            self.agree(point.index);
        } else if has_revisions && has_state && self.link.is_none_or(|link| link.index < point.index) {
            let offset = point.digest.wrapping_sub(own.digest);
            self.link = Some(Link { index: point.index, revision: own.revision, lineage, offset });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_of_hashes_does_not_outlast_the_first_report() {
        let (mut peer, digest) = (Peer::default(), Digest::new(Lineage::default(), Point::default()));
        for is_first in [true, false] {
            peer.differ(Difference::Revision { index: LogIndex(30), own: 12, peer: 1 });
            peer.take_report(&digest, Report::default(), None);
            assert_eq!(peer.difference().is_none(), is_first);
        }
    }

    #[test]
    fn other_users_or_leases_keep_two_lineages_from_being_linked() {
        let head = Point { index: 9, term: 2, digest: 7, revision: 3, access: 1 };
        let digest = Digest::new(Lineage { index: 5, salt: 1 }, head);
        for (access, differs) in [(1, false), (0, false), (3, true)] {
            let (mut peer, head) = (Peer::default(), Some(Point { access, digest: 8, ..head }));
            peer.take_report(&digest, Report { head, ..Report::default() }, None);
            assert_eq!(peer.difference() == Some(Difference::Access { index: LogIndex(9) }), differs);
            assert_eq!(peer.link.is_none(), differs);
        }
    }

    #[test]
    fn a_conflict_that_only_the_peer_has_seen_counts_unless_the_digests_are_equal() {
        let head = Point { index: 337, term: 3, digest: 7, revision: 300, access: 1 };
        let digest = Digest::new(Lineage::default(), head);
        let difference = |head, conflict| {
            let mut peer = Peer::default();
            peer.take_report(&digest, Report { head: Some(head), ..Report::default() }, conflict);
            peer.difference()
        };
        let before_the_digest = Point { index: 284, ..head };
        assert_eq!(difference(before_the_digest, None), None);
        let index = LogIndex(259);
        for conflict in [Some(Difference::Log { index }), Some(Difference::Digest { index })] {
            assert_eq!(difference(before_the_digest, conflict), conflict);
            assert_eq!(difference(head, conflict), None);
        }
    }
}
