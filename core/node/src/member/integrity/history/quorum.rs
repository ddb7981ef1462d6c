//! What the comparisons with single peers say about this member.
//!
//! Say members 1 and 2 differ. If member 3 has the digest of 1, then 1 is clear and 2 is outvoted. If 3 is down, both are in dispute.
//! If 3 is Go etcd, only its keys and Raft messages are known: they can clear a member, but never outvote one.
//! `docs/internals/formats/history.md` 7 follows one case through these rules.

use super::Difference;
use super::digest::Lineage;
use super::peer::Peer;
use std::collections::BTreeMap;
use types::{MemberId, Voters};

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
    /// One that recovers a lost Raft log abstains: its history is outdated, or a copy of its leader's.
    pub voters: Voters,
    /// The leader has this member's Raft log, and a quorum has committed an entry of its term.
    pub is_led: bool,
    /// This member's revision.
    pub revision: i64,
    /// The lineage of this member's digest.
    pub lineage: Lineage,
    pub peers: &'a BTreeMap<MemberId, Peer>,
}

impl Electorate<'_> {
    pub fn voting_peers(&self) -> impl Iterator<Item = (MemberId, &Peer)> {
        self.voters.iter().filter_map(|id| Some((id, self.peers.get(&id)?)))
    }

    /// Whether this member and the peers that satisfy `test` are a quorum.
    pub fn has_quorum_with(&self, test: impl Fn(&Peer) -> bool) -> bool {
        self.voters.is_quorum(|id| id == self.own || self.peers.get(&id).is_some_and(&test))
    }

    /// The highest index at which a voter was found to differ. Only agreement from there on tells who is right.
    pub fn disputed_index(&self) -> Option<u64> {
        self.voting_peers().filter_map(|(_, peer)| Some(peer.difference()?.index().0)).max()
    }

    /// Judges this member, and only this one.
    pub fn verdict(&self) -> Verdict {
        // Without a voter that differs there is nothing to decide.
        let Some(index) = self.disputed_index() else { return Verdict::Clear };

        // Members that were wiped and started as a new cluster can be a quorum, but they have nothing to lose. They must
        // neither serve their empty store nor fence the member with the data.
        let faces_empty_store = self.differing().any(|(_, peer, _)| peer.faces_empty_store(self.revision));
        let is_empty = self.revision == 1;

        // Two quorums intersect, so a quorum that agrees with this member rules out one against it.
        let is_about_keys = self.differing().all(|(.., difference)| difference.is_of_keys());
        // Which Raft log has a quorum is known before the keys are compared, for which the members may need a leader.
        let is_about_entries = self.differing().all(|(.., difference)| difference.is_of_log());
        // Two lineages with other keys began with other states. A peer of this lineage began with this member's, so it counts
        // however far it lags: it could catch up only under a leader, and a suspended member does not lead.
        let lineage = |peer: &Peer| peer.report.as_ref().map(|report| report.lineage);
        let is_of_other_lineage = |peer: &Peer| lineage(peer).is_some_and(|it| it != self.lineage);
        let is_about_start = is_about_keys && self.differing().all(|(_, peer, _)| is_of_other_lineage(peer));
        let agrees = |peer: &Peer| {
            peer.agrees_at(index) && (is_about_keys || peer.report.is_some())
                || is_about_entries && peer.shares_log_at >= Some(index)
                || is_about_start && lineage(peer) == Some(self.lineage) && peer.agrees_at(0)
        };
        if self.has_quorum_with(agrees) && !(faces_empty_store && is_empty) {
            return Verdict::Clear;
        }
        if faces_empty_store && !is_empty {
            return Verdict::Disputed;
        }

        // Voters that merely all differ from this member may each be wrong. They outvote it only with one history.
        for (id, peer, difference) in self.differing().filter(|(_, peer, _)| peer.report.is_some()) {
            let group = self.group_around(id, peer, difference);
            if self.voters.is_quorum(|id| group.contains(&id)) {
                return Verdict::Outvoted(group, difference);
            }
        }

        // A quorum follows this member's Raft log, also if it sends no reports.
        let is_about_logs =
            self.differing().all(|(.., difference)| matches!(difference, Difference::Log { .. }));
        if self.is_led && is_about_logs && !faces_empty_store { Verdict::Clear } else { Verdict::Disputed }
    }

    fn differing(&self) -> impl Iterator<Item = (MemberId, &Peer, Difference)> {
        self.voting_peers().filter_map(|(id, peer)| Some((id, peer, peer.difference()?)))
    }

    /// The `opponent`, followed by the voters that are known to share its history.
    fn group_around(&self, id: MemberId, opponent: &Peer, difference: Difference) -> Vec<MemberId> {
        let mut group = vec![id];
        for (other_id, other) in self.voting_peers().filter(|(other_id, _)| *other_id != id) {
            if sides_with((id, opponent), difference, (other_id, other)) {
                group.push(other_id);
            }
        }
        group
    }
}

/// Whether `other` has the history of `opponent`, which differs from this member's by `difference`.
fn sides_with(
    (opponent_id, opponent): (MemberId, &Peer),
    difference: Difference,
    (other_id, other): (MemberId, &Peer),
) -> bool {
    // Agreement before the histories parted says nothing.
    let index = difference.index().0.max(other.difference().map_or(0, |it| it.index().0));
    let index = index.max(opponent.conflict.max(other.conflict).unwrap_or(0));
    // If this member could not compare itself with `other`, the opponent's word needs its confirmation.
    let is_confirmed =
        other.difference().is_some() || !other.agrees_at(index) && other.vouches_for(opponent_id, index);
    other.report.is_some() && opponent.vouches_for(other_id, index) && is_confirmed
}

#[cfg(test)]
mod tests {
    use super::super::digest::{Digest, Lineage, Point};
    use super::super::peer::Relation;
    use super::super::report::{Agreement, Report};
    use super::*;
    use types::LogIndex;

    /// A peer at entry 9 and `revision`, which vouches for the members in `agreements` at their indexes.
    fn peer(relation: Relation, revision: i64, agreements: &[(u64, u64)]) -> Peer {
        let agreements = agreements.iter().map(|&(member, index)| Agreement { member, index }).collect();
        let head = Some(Point { index: 9, revision, ..Point::default() });
        let mut peer = Peer::default();
        (peer.relation, peer.report) = (relation, Some(Report { head, agreements, ..Report::default() }));
        peer
    }

    #[test]
    fn each_step_of_the_verdict_decides_its_case() {
        let (digest, terms) =
            (Difference::Digest { index: LogIndex(5) }, Difference::Log { index: LogIndex(5) });
        let (differs, unknown) = (Relation::Differs(digest), Relation::Unknown);
        let outvoted = || Verdict::Outvoted(vec![MemberId(2), MemberId(3)], digest);
        for (case, own_revision, is_led, peers, expected) in [
            ("no difference", 2, false, [peer(unknown, 2, &[]), peer(unknown, 2, &[])], Verdict::Clear),
            (
                "a quorum agrees",
                2,
                false,
                [peer(differs, 2, &[]), peer(Relation::Agrees(5), 2, &[])],
                Verdict::Clear,
            ),
            (
                "it agreed too early",
                2,
                false,
                [peer(differs, 2, &[]), peer(Relation::Agrees(4), 2, &[])],
                Verdict::Disputed,
            ),
            (
                "an empty quorum",
                1,
                false,
                [peer(differs, 2, &[]), peer(Relation::Agrees(5), 1, &[])],
                Verdict::Disputed,
            ),
            (
                "against an empty quorum",
                2,
                false,
                [peer(differs, 1, &[(3, 5)]), peer(differs, 1, &[])],
                Verdict::Disputed,
            ),
            (
                "empty against a quorum",
                1,
                false,
                [peer(differs, 2, &[(3, 5)]), peer(differs, 2, &[])],
                outvoted(),
            ),
            ("three histories", 2, false, [peer(differs, 2, &[]), peer(differs, 2, &[])], Verdict::Disputed),
            (
                "an old agreement",
                2,
                false,
                [peer(differs, 2, &[(3, 4)]), peer(differs, 2, &[])],
                Verdict::Disputed,
            ),
            ("hearsay", 2, false, [peer(differs, 2, &[(3, 5)]), peer(unknown, 2, &[])], Verdict::Disputed),
            ("confirmed", 2, false, [peer(differs, 2, &[(3, 5)]), peer(unknown, 2, &[(2, 5)])], outvoted()),
            (
                "hearsay about Go",
                2,
                true,
                [peer(Relation::Differs(terms), 2, &[(3, 5)]), Peer::default()],
                Verdict::Clear,
            ),
            ("led", 2, true, [peer(Relation::Differs(terms), 2, &[]), peer(unknown, 2, &[])], Verdict::Clear),
            ("led, other digest", 2, true, [peer(differs, 2, &[]), peer(unknown, 2, &[])], Verdict::Disputed),
        ] {
            let (voters, peers) =
                ((1..=3).map(MemberId).collect(), [2, 3].map(MemberId).into_iter().zip(peers).collect());
            let electorate = Electorate {
                own: MemberId(1),
                voters,
                is_led,
                revision: own_revision,
                lineage: Lineage::default(),
                peers: &peers,
            };
            assert_eq!(electorate.verdict(), expected, "{case}");
        }
    }

    #[test]
    fn reports_from_before_the_difference_make_no_quorum() {
        let difference = Difference::Log { index: LogIndex(12) };
        let [one, other] = [3, 2].map(|other| peer(Relation::Differs(difference), 2, &[(other, 9)]));
        assert!(!sides_with((MemberId(2), &one), difference, (MemberId(3), &other)));
    }

    #[test]
    fn agreement_before_a_conflict_that_is_not_applied_here_makes_no_quorum() {
        let digest = Digest::new(Lineage::default(), Point { index: 9, ..Point::default() });
        for (conflict, is_quorum) in [(9, true), (10, false)] {
            let [mut one, other] = [3, 2].map(|other| peer(Relation::Unknown, 2, &[(other, 9)]));
            let report = one.report.clone().unwrap();
            one.take_report(&digest, report, Some(Difference::Log { index: LogIndex(conflict) }));
            let difference = one.difference().unwrap();
            assert_eq!(sides_with((MemberId(2), &one), difference, (MemberId(3), &other)), is_quorum);
        }
    }

    #[test]
    fn an_equal_hash_of_a_go_member_decides_only_a_dispute_about_keys() {
        let index = LogIndex(5);
        for (difference, expected) in [
            (Difference::Revision { index, own: 2, peer: 3 }, Verdict::Clear),
            (Difference::Access { index }, Verdict::Disputed),
            (Difference::Digest { index }, Verdict::Disputed),
            (Difference::Log { index }, Verdict::Disputed),
        ] {
            let mut go = Peer::default();
            go.agree(5);
            assert_eq!(verdict_among([peer(Relation::Differs(difference), 2, &[]), go]), expected);
        }
    }

    fn verdict_among(peers: [Peer; 2]) -> Verdict {
        let (voters, peers) = ((1..=3).map(MemberId).collect(), (2..).map(MemberId).zip(peers).collect());
        Electorate {
            own: MemberId(1),
            voters,
            is_led: false,
            revision: 2,
            lineage: Lineage::default(),
            peers: &peers,
        }
        .verdict()
    }

    #[test]
    fn equal_digests_of_two_lineages_decide_only_a_dispute_about_entries() {
        let index = LogIndex(9);
        for (difference, expected) in
            [(Difference::Log { index }, Verdict::Clear), (Difference::Access { index }, Verdict::Disputed)]
        {
            let head = Point { index: 9, term: 2, digest: 77, ..Point::default() };
            let (lineage, mut equal) = (Lineage { index: 5, salt: 1 }, Peer::default());
            let report = Report { lineage, head: Some(head), ..Report::default() };
            equal.take_report(&Digest::new(Lineage::default(), head), report, None);
            assert_eq!(verdict_among([peer(Relation::Differs(difference), 2, &[]), equal]), expected);
        }
    }

    #[test]
    fn a_lagging_peer_of_this_lineage_decides_only_about_the_keys_of_another() {
        let (index, other) = (LogIndex(9), Lineage { index: 5, salt: 1 });
        let (keys, own) = (Difference::Revision { index, own: 2, peer: 3 }, Lineage::default());
        for (difference, lineages, expected) in [
            (keys, [other, own], Verdict::Clear),
            (keys, [own, own], Verdict::Disputed),
            (keys, [other, other], Verdict::Disputed),
            (Difference::Log { index }, [other, own], Verdict::Disputed),
        ] {
            let mut peers = [peer(Relation::Differs(difference), 3, &[]), peer(Relation::Agrees(4), 2, &[])];
            for (peer, lineage) in peers.iter_mut().zip(lineages) {
                peer.report.as_mut().unwrap().lineage = lineage;
            }
            assert_eq!(verdict_among(peers), expected, "{difference:?} {lineages:?}");
        }
    }

    #[test]
    fn a_recovering_voter_decides_no_dispute() {
        let differs = Relation::Differs(Difference::Digest { index: LogIndex(5) });
        for peers in [
            [peer(differs, 2, &[(3, 5)]), peer(differs, 2, &[(2, 5)])],
            [peer(differs, 2, &[]), peer(Relation::Agrees(5), 2, &[])],
        ] {
            let peers = (2..).map(MemberId).zip(peers).collect();
            let verdict = |voters| {
                Electorate {
                    own: MemberId(1),
                    voters,
                    is_led: false,
                    revision: 2,
                    lineage: Lineage::default(),
                    peers: &peers,
                }
                .verdict()
            };
            let voters: Voters = (1..=3).map(MemberId).collect();
            assert_ne!(verdict(voters.clone()), Verdict::Disputed);
            assert_eq!(verdict(voters.abstaining(|id| id.0 == 3)), Verdict::Disputed);
        }
    }

    #[test]
    fn go_members_outvote_no_member() {
        let difference = Difference::Revision { index: LogIndex(3), own: 2, peer: 3 };
        let go = || {
            let mut go = Peer::default();
            go.differ(difference);
            go
        };
        assert_eq!(verdict_among([go(), go()]), Verdict::Disputed);
        assert_eq!(
            verdict_among([peer(Relation::Differs(difference), 3, &[(3, 9)]), go()]),
            Verdict::Disputed
        );
    }
}
