use super::table::{TABLE, guard_backup, row_for};
use super::{Directory as D, Flag as F, MemberList, Peers as P, Question, Verdict as V, decide, testimony};
use membership::Member;
use std::collections::BTreeSet;
use types::{ClusterId, MemberId};

const DIRECTORIES: [D; 16] = [
    D::Empty,
    D::Cleared,
    D::Data,
    D::Moved,
    D::Dismissed,
    D::Removed,
    D::BackendLost,
    D::WalLost,
    D::WalDirEmpty,
    D::FencedAlone,
    D::Disputed,
    D::Upheld,
    D::Fenced,
    D::Restored,
    D::Rejected,
    D::Unclaimed,
];
const FLAGS: [F; 10] = [
    F::Force,
    F::Existing,
    F::Sole,
    F::Standby,
    F::Backup,
    F::Rejoin,
    F::RejoinRemoved,
    F::Survivor,
    F::Pod,
    F::Embedded,
];
const PEERS: [P; 14] = [
    P::NotAsked,
    P::Absent,
    P::Silent,
    P::AllEmpty,
    P::Unconfirmed,
    P::NeverRan,
    P::HasRun,
    P::Quorum,
    P::Partner,
    P::Listed,
    P::Stalled,
    P::QuorumLost,
    P::Original,
    P::OtherPort,
];

/// Calls `check` with every combination of evidence.
fn for_all(mut check: impl FnMut(D, &[F], P)) {
    for bits in 0..1 << FLAGS.len() {
        let flags: Vec<_> = FLAGS.into_iter().filter(|flag| bits >> *flag as u32 & 1 == 1).collect();
        let needs_rejoin = [F::RejoinRemoved, F::Survivor, F::Pod].iter().any(|flag| flags.contains(flag));
        if !needs_rejoin || flags.contains(&F::Rejoin) {
            DIRECTORIES
                .into_iter()
                .for_each(|directory| PEERS.into_iter().for_each(|peers| check(directory, &flags, peers)));
        }
    }
}

#[test]
fn no_member_founds_an_empty_cluster_beside_a_backup() {
    for_all(|directory, flags, peers| {
        let verdict = decide(directory, flags, peers);
        assert_eq!(guard_backup(verdict, flags, peers, Some(false)), verdict);
        let is_awaited = matches!(peers, P::NeverRan | P::Unconfirmed);
        for has_backup in [None, Some(true)] {
            let founds =
                matches!(guard_backup(verdict, flags, peers, has_backup), V::Bootstrap | V::FoundAlone);
            assert!(
                !founds || is_awaited || flags.contains(&F::Standby),
                "{directory:?} {flags:?} {peers:?}"
            );
        }
    });
    let of_founder = |peers| guard_backup(V::Bootstrap, &[], peers, Some(true));
    assert_eq!(of_founder(P::Unconfirmed), V::Bootstrap, "a late founder joins its cluster");
    assert_eq!(of_founder(P::Silent), V::Wait(super::Awaited::ArchivedCluster));
}

#[test]
fn each_verdict_has_the_evidence_that_makes_it_safe() {
    for_all(|directory, flags, peers| {
        let (has, verdict) = (|flag| flags.contains(&flag), decide(directory, flags, peers));
        let is_blank = matches!(directory, D::Empty | D::Cleared);
        let has_run = matches!(peers, P::HasRun | P::Quorum | P::Partner | P::Listed);
        let is_safe = match (verdict, directory) {
            (V::Ask(_) | V::Wait(_) | V::Refuse(_), _)
            | (V::Repair, D::BackendLost)
            | (V::Review, D::Disputed) => true,
            (_, D::Unclaimed) => false,
            // Boot checks these again, fences included.
            (V::Serve, D::Data | D::Dismissed | D::FencedAlone | D::Upheld) => true,
            (V::Serve, D::Moved) => has(F::Force),
            // A standby is a cluster of its own.
            (V::Bootstrap, _) if has(F::Standby) => is_blank && !has(F::Existing),
            (V::Bootstrap, _) => {
                let needs_all = has(F::Rejoin) && !has(F::Embedded);
                let is_confirmed = matches!(peers, P::AllEmpty | P::NeverRan);
                is_blank
                    && !has_run
                    && !has(F::Existing)
                    && peers != P::NotAsked
                    && (is_confirmed || !needs_all)
            }
            (V::FoundAlone, _) => is_blank && peers == P::AllEmpty,
            (V::Restore, _) => {
                is_blank
                    && has(F::Backup)
                    && (peers == P::AllEmpty || has(F::Sole) && !has(F::Rejoin) && !has_run)
            }
            (V::ContinueAlone, _) => has(F::Survivor) && peers == P::QuorumLost && !is_blank,
            // Data is set aside only if the others can replace it.
            (V::Recover, D::WalLost) => peers == P::Quorum && !has(F::Force),
            (V::Recover, D::Empty) => has_run,
            (V::Recover, D::Cleared) => peers != P::NotAsked,
            (V::Replace, D::Dismissed | D::Removed) => has(F::RejoinRemoved),
            (V::Replace, _) => {
                has(F::Rejoin) && !matches!(directory, D::Data | D::Moved | D::Restored | D::Rejected)
            }
            _ => false,
        };
        assert!(is_safe, "{directory:?}, {flags:?}, {peers:?}: {verdict:?}");
    });
}

#[test]
fn no_question_is_asked_twice_without_a_wait() {
    for_all(|directory, flags, peers| match decide(directory, flags, peers) {
        V::Ask(Question::Place) => assert_ne!(peers, P::Listed),
        V::Ask(Question::Lists) if peers == P::Partner => {}
        V::Ask(question) => assert_eq!(peers, P::NotAsked, "{directory:?}, {flags:?}: {question:?}"),
        _ => {}
    });
}

#[test]
fn only_a_directory_that_boot_has_rejected_is_refused_with_its_error() {
    for_all(|directory, flags, peers| {
        let is_unchecked = matches!(
            directory,
            D::Empty | D::Cleared | D::Data | D::Moved | D::Dismissed | D::FencedAlone | D::Unclaimed
        );
        let has_error = matches!(
            decide(directory, flags, peers),
            V::Refuse(super::Reason::Unbootable | super::Reason::Removed)
        );
        assert!(!(is_unchecked && has_error), "{directory:?}, {flags:?}, {peers:?}");
    });
}

#[test]
fn a_directory_that_has_been_in_a_cluster_holds_no_first_election_whatever_its_peers_know() {
    for peers in [P::Silent, P::Unconfirmed, P::HasRun] {
        assert_eq!(decide(D::Cleared, &[], peers), V::Recover, "{peers:?}");
    }
}

#[test]
fn every_row_decides_something() {
    let mut unused: BTreeSet<_> = (0..TABLE.len()).map(Some).collect();
    for_all(|directory, flags, peers| {
        unused.remove(&row_for(directory, flags, peers));
    });
    assert_eq!(unused, BTreeSet::new());
}

#[test]
fn the_decision_record_shows_exactly_this_table() {
    let rows = TABLE.iter().map(|(directories, flags, peers, verdict)| {
        format!("| {directories:?} | {flags:?} | {peers:?} | {verdict:?} |")
            .replace("[]", "any")
            .replace(['[', ']'], "")
    });
    let record = include_str!("../../../../../docs/internals/decisions/0031-one-table-decides-the-start.md");
    let shown = record.lines().skip_while(|line| *line != "| Directory | Flags | Peers | Verdict |").skip(2);
    assert_eq!(Vec::from_iter(shown.take_while(|line| !line.is_empty())), Vec::from_iter(rows));
}

#[test]
fn a_recovery_begins_only_with_a_quorum_of_the_others_or_the_other_of_two() {
    // Member 1 asks. The member after the voters is a learner.
    for (voters, responding, expected) in [
        (3, &[2, 3][..], P::Quorum),
        (3, &[2, 2, 4], P::HasRun),
        (3, &[1, 2], P::HasRun),
        (3, &[], P::Silent),
        (2, &[2], P::Quorum),
        (2, &[3], P::HasRun),
        (1, &[2], P::HasRun),
    ] {
        let member = |id: u64| Member {
            id: MemberId(id),
            peer_urls: vec![id.to_string()],
            client_urls: vec![id.to_string()],
            is_learner: id > voters,
            ..Member::default()
        };
        let list =
            |id: &u64| MemberList::new(&id.to_string(), ClusterId(1), (1..=voters + 1).map(member).collect());
        let lists: Vec<_> = responding.iter().map(list).collect();
        assert_eq!(testimony::of_lists(MemberId(1), &lists).0, expected, "{responding:?} of {voters}");
    }
}

#[test]
fn a_list_without_the_member_counts_only_with_a_quorum_of_its_voters() {
    let member =
        |id: &u64| Member { id: MemberId(*id), peer_urls: vec![id.to_string()], ..Member::default() };
    let list = |(from, ids): &(u64, &[u64])| {
        MemberList::new(&from.to_string(), ClusterId(1), ids.iter().map(member).collect())
    };
    for (responses, expected) in [
        // A new learner has applied only the first entry.
        (&[(5, &[2][..])][..], P::Silent),
        (&[(2, &[2, 3, 4])], P::Silent),
        (&[(2, &[2, 3, 4]), (3, &[])], P::Silent),
        (&[(2, &[2, 3, 4]), (3, &[2, 3, 4])], P::Absent),
        (&[(2, &[2])], P::Absent),
    ] {
        let lists: Vec<_> = responses.iter().map(list).collect();
        assert_eq!(testimony::of_lists(MemberId(1), &lists).0, expected, "{responses:?}");
    }
}
