//! Every state with every kind of evidence.

use super::*;
use crate::error::Fatal;
use std::collections::BTreeSet;

fn all_evidence() -> Vec<Evidence> {
    let next = |evidence: &Evidence| {
        // Without a wildcard, so that a new kind does not compile until it is listed.
        Some(match evidence {
            Evidence::Recovered => Evidence::Verified,
            Evidence::Verified => Evidence::Incomparable,
            Evidence::Incomparable => Evidence::Disputed,
            Evidence::Disputed => Evidence::KeysDiffer,
            Evidence::KeysDiffer => Evidence::Undisputed,
            Evidence::Undisputed => Evidence::StopRequested,
            Evidence::StopRequested => Evidence::HandedOver,
            Evidence::HandedOver => Evidence::Drained,
            Evidence::Drained => Evidence::WalClosed,
            Evidence::WalClosed => Evidence::BackendUnusable(Defect::UnknownOutcome(LogIndex(1))),
            Evidence::BackendUnusable(_) => Evidence::SnapshotSaved,
            Evidence::SnapshotSaved => Evidence::BaseReady,
            Evidence::BaseReady => Evidence::Removed,
            Evidence::Removed => Evidence::Barred(Bar::LostEntries(None), String::new()),
            Evidence::Barred(..) => Evidence::Failed(Fatal::ArchivedOtherHistory),
            Evidence::Failed(_) => return None,
        })
    };
    std::iter::successors(Some(Evidence::Recovered), next).collect()
}

/// The states that `from` can lead to without the evidence that `is_left_out`.
fn reachable(from: State, is_left_out: impl Fn(&Evidence) -> bool) -> BTreeSet<State> {
    let (mut found, mut open) = (BTreeSet::from([from]), vec![from]);
    while let Some(state) = open.pop() {
        let next = all_evidence().into_iter().filter(|it| !is_left_out(it)).map(|it| state.after(&it));
        open.extend(next.filter(|next| found.insert(*next)));
    }
    found
}

fn all_states() -> BTreeSet<State> {
    reachable(State::Recovering, |_| false)
}

#[test]
fn every_state_is_reachable_and_repeated_evidence_changes_nothing() {
    assert_eq!(all_states().len(), 9 + 2 * 2 + 7);
    for (state, evidence) in
        all_states().into_iter().flat_map(|it| all_evidence().into_iter().map(move |e| (it, e)))
    {
        let next = state.after(&evidence);
        assert_eq!(next.after(&evidence), next, "{state:?} {evidence:?}");
        assert!(state.ending().is_none() || next == state, "the first ending counts");
    }
}

#[test]
fn no_right_is_gained_without_its_evidence() {
    for state in reachable(State::Recovering, |it| matches!(it, Evidence::Recovered)) {
        assert!(state.is_recovering() || !state.hears_peers(), "{state:?} votes");
    }
    for suspended in [State::Suspended, State::AwaitingAlarm] {
        for state in reachable(suspended, |it| matches!(it, Evidence::Undisputed)) {
            assert!(!(state.may_lead() && state.hears_peers() || state.serves()), "{state:?}");
        }
    }
    assert!(!reachable(State::Starting, |it| matches!(it, Evidence::Verified)).contains(&State::Serving));
    let uncompared =
        reachable(State::Starting, |it| matches!(it, Evidence::Verified | Evidence::Incomparable));
    assert!(!uncompared.into_iter().any(State::serves));
}

#[test]
fn a_member_that_stops_or_has_an_unusable_backend_never_serves_again() {
    let unusable = Evidence::BackendUnusable(Defect::UnknownOutcome(LogIndex(1)));
    for state in all_states().into_iter().filter(|state| state.ending().is_none()) {
        for later in reachable(state.after(&Evidence::StopRequested), |_| false) {
            assert!(
                !later.takes_proposals() && later.ending().is_none_or(|it| it >= Ending::Stopped),
                "{later:?}"
            );
        }
        for later in reachable(state.after(&unusable), |_| false) {
            assert!(
                later.is_quarantined() || later.ending().is_some_and(|it| it >= Ending::Repair),
                "{later:?}"
            );
        }
        let stop = [Evidence::StopRequested, Evidence::HandedOver, Evidence::Drained, Evidence::WalClosed];
        assert_eq!(stop.iter().fold(state, State::after), State::Ended(Ending::Stopped), "{state:?}");
    }
}

#[test]
fn the_diagram_of_the_architecture_has_exactly_the_transitions_between_running_states() {
    let name = |debug: String| debug.split('(').next().unwrap().to_owned();
    let mut table = BTreeSet::new();
    for (state, evidence) in
        all_states().into_iter().flat_map(|it| all_evidence().into_iter().map(move |e| (it, e)))
    {
        let next = state.after(&evidence);
        let [from, to, why] = [format!("{state:?}"), format!("{next:?}"), format!("{evidence:?}")].map(name);
        if from != to && next.ending().is_none() {
            table.insert(format!("{from} --> {to}: {why}"));
        }
    }
    let lines = include_str!("../../../../../docs/internals/member.md").lines().map(str::trim);
    let drawn = lines.filter(|line| line.contains(" --> ") && !line.contains("[*]")).map(str::to_owned);
    assert_eq!(drawn.collect::<BTreeSet<_>>(), table);
}
