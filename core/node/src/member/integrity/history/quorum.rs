//! What the comparisons with single peers say about this member.

use super::Difference;
use super::peer::Peer;
use std::collections::BTreeMap;
use types::MemberId;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Verdict {
    /// No voter differs, or a quorum has agreed since.
    Clear,
    /// A voter differs, and neither side is known to be a quorum.
    Disputed,
    /// These voters are a quorum, agree with each other and differ from this member; the first of them in this way.
    Outvoted(Vec<MemberId>, Difference),
}

/// The voters, with what is known of each.
pub(super) struct Electorate<'a> {
    pub own: MemberId,
    pub voters: Vec<MemberId>,
    /// This member has a leader, and an entry of that leader's term is committed here: a quorum has this member's terms.
    pub is_led: bool,
    /// This member's revision.
    pub revision: i64,
    pub peers: &'a BTreeMap<MemberId, Peer>,
}

impl Electorate<'_> {
    fn voting_peers(&self) -> impl Iterator<Item = (MemberId, &Peer)> {
        self.voters.iter().filter_map(|id| Some((*id, self.peers.get(id)?)))
    }

    /// Whether this member and the peers that satisfy `test` are a quorum.
    pub fn has_quorum_with(&self, test: impl Fn(&Peer) -> bool) -> bool {
        let peers = self.voting_peers().filter(|(_, peer)| test(peer)).count();
        peers + usize::from(self.voters.contains(&self.own)) > self.voters.len() / 2
    }

    /// The highest index at which a voter was found to differ. Only agreement from there on tells who is right.
    pub fn disputed_index(&self) -> Option<u64> {
        self.voting_peers().filter_map(|(_, peer)| Some(peer.difference()?.index().0)).max()
    }

    pub fn verdict(&self) -> Verdict {
        let Some(index) = self.disputed_index() else { return Verdict::Clear };
        // Members that were wiped and started as a new cluster are no quorum against the data.
        let faces_empty =
            |(_, peer): (_, &Peer)| peer.difference().is_some() && peer.faces_empty_store(self.revision);
        let (is_uneven, is_empty) = (self.voting_peers().any(faces_empty), self.revision == 1);
        if self.has_quorum_with(|peer| peer.agrees_at(index)) && !(is_uneven && is_empty) {
            return Verdict::Clear;
        }
        if is_uneven && !is_empty {
            return Verdict::Disputed;
        }
        let differing = || self.voting_peers().filter_map(|(id, peer)| Some((id, peer, peer.difference()?)));
        for (id, peer, difference) in differing() {
            let allies = self.voting_peers().filter(|&(other, other_peer)| {
                // The difference may be that their logs end before this member's.
                let heads =
                    peer.head().zip(other_peer.head()).map_or(u64::MAX, |(a, b)| a.index.max(b.index));
                let own = other_peer.difference().map_or(0, |it| it.index().0);
                let index = difference.index().0.max(own).min(heads);
                let has_agreed = peer.agreements().iter().any(|it| it.member == other.0 && it.index >= index);
                // A hash covers only the keys up to one revision. Peers that send reports must agree by digest.
                let is_same_hash = other_peer.report.is_none()
                    && other_peer.difference().is_some()
                    && other_peer.hashes.last.is_some_and(|it| Some(it) == peer.hashes.last);
                // One that this member cannot compare itself with counts by the peer's word, and its own if it can give that.
                let confirms = other_peer.report.is_none()
                    || other_peer.agreements().iter().any(|it| it.member == id.0 && it.index >= index);
                let may_count = other_peer.difference().is_some() || confirms && !other_peer.agrees_at(index);
                other != id && may_count && (has_agreed || is_same_hash)
            });
            let group: Vec<_> = [id].into_iter().chain(allies.map(|(other, _)| other)).collect();
            if group.len() > self.voters.len() / 2 {
                return Verdict::Outvoted(group, difference);
            }
        }
        let is_about_terms = differing().all(|(.., difference)| matches!(difference, Difference::Log { .. }));
        if self.is_led && is_about_terms && !is_uneven { Verdict::Clear } else { Verdict::Disputed }
    }
}

#[cfg(test)]
mod tests {
    use super::super::report::{Agreement, Report};
    use super::*;
    use types::LogIndex;

    #[test]
    fn equal_hashes_make_a_quorum_only_with_peers_that_send_no_reports() {
        let verdict = |reports: [Option<Report>; 2]| {
            let peer = |report| {
                let mut peer = Peer::default();
                peer.differ(Difference::Digest { index: LogIndex(3) });
                peer.report = report;
                peer.hashes.last = Some(mvcc::HashAnswer { hash: 7, hash_revision: 2, compact_revision: -1 });
                peer
            };
            let peers = [2, 3].map(MemberId).into_iter().zip(reports.map(peer)).collect();
            let voters = [1, 2, 3].map(MemberId).into();
            Electorate { own: MemberId(1), voters, is_led: false, revision: 2, peers: &peers }.verdict()
        };
        let alone = || Some(Report::default());
        let agreeing = Report { agreements: vec![Agreement { member: 3, index: 3 }], ..Report::default() };
        assert_eq!(verdict([alone(), alone()]), Verdict::Disputed);
        for reports in [[Some(agreeing), alone()], [None, alone()], [alone(), None], [None, None]] {
            assert!(matches!(verdict(reports), Verdict::Outvoted(..)));
        }
    }
}
