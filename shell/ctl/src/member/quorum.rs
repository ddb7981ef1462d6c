//! The warning that a membership change ends the quorum. Only interactive users get it: scripts grow clusters that way.

use crate::session::census::Census;
use crate::session::timeout::is_symptom;
use client::{Code, Config, Error, ServerError};
use types::{MemberId, Voters};

/// A change of the voters.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    AddVoter,
    Promote(u64),
    Remove(u64),
}

/// The warning for a change, if it needs one.
pub(super) struct Forecast(Option<String>);

impl Forecast {
    /// Counts the members. That must happen before the change, after which nothing may be able to log in.
    pub(super) fn of(change: Change, config: &Config) -> Self {
        if !cli::is_interactive() {
            return Self(None);
        }
        let is_safe = |census: &Census| voters_after(change, census).is_quorum(|id| census.has_reached(id));
        Self(warning(change, &Census::take(config, is_safe)))
    }

    /// Prints the warning, unless the cluster has rejected the change.
    pub(super) fn report<T>(self, outcome: &client::Result<T>) {
        let may_be_applied = outcome.as_ref().err().is_none_or(|error| {
            let is_broken =
                matches!(error, Error::Status { code: Code::Unavailable, .. }) && !error.is_from_member();
            is_symptom(error) || error.is(ServerError::Stopped) || is_broken
        });
        if let Some(warning) = self.0.filter(|_| may_be_applied) {
            cli::warning(warning);
        }
    }
}

fn warning(change: Change, census: &Census) -> Option<String> {
    let is_view_partial = !census.voters().is_quorum(|id| census.has_reached(id));
    let has_leader = census.replies.iter().any(|reply| reply.has_leader == Some(true));
    // Nothing is known, or there is no quorum left to end.
    if census.members.is_empty() || (is_view_partial && !has_leader) {
        return None;
    }
    // A leader without a reachable quorum means that client URLs are unreachable from here, so silence proves nothing.
    let has_started = |id| census.member(id).is_some_and(|member| !member.name.is_empty());
    let is_up = |id| census.has_reached(id) || (is_view_partial && has_started(id));
    let voters = voters_after(change, census);
    let remedy = match change {
        Change::AddVoter => "until the new member has started; `member add --learner` avoids that",
        Change::Promote(_) | Change::Remove(_) => "until enough of the other voters run",
    };
    (!voters.is_empty() && !voters.is_quorum(is_up)).then(|| {
        format!(
            "this change ends the quorum: {} of {} voters reachable, and a quorum needs {}. The cluster is \
             unavailable {remedy}",
            voters.count(is_up),
            voters.len(),
            voters.quorum()
        )
    })
}

fn voters_after(change: Change, census: &Census) -> Voters {
    let voters = census.voters();
    match change {
        // The cluster has yet to choose its ID, and no member has this one.
        Change::AddVoter => voters.with(MemberId(0)),
        Change::Promote(id) if census.member(MemberId(id)).is_some() => voters.with(MemberId(id)),
        Change::Promote(_) => voters,
        Change::Remove(id) => voters.without(MemberId(id)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_ends_the_quorum_is_warned_of() {
        for (members, change, expected) in [
            ("u", Change::AddVoter, Some("1 of 2")),
            ("uu", Change::AddVoter, None),
            ("uud", Change::AddVoter, Some("2 of 4")),
            ("uud", Change::Remove(1), Some("1 of 2")),
            ("uud", Change::Remove(3), None),
            ("uud", Change::Remove(9), None),
            ("uul", Change::Remove(1), None),
            ("ul", Change::Promote(2), Some("1 of 2")),
            ("uL", Change::Promote(2), None),
            // There is a leader, so at least one of the silent members works.
            ("udd", Change::Remove(1), None),
            ("udn", Change::Remove(1), Some("1 of 2")),
            ("", Change::AddVoter, None),
        ] {
            let warning = warning(change, &Census::sketch(members, true));
            let count = warning.as_ref().map(|text| &text["this change ends the quorum: ".len()..][..6]);
            assert_eq!(count, expected, "{members} {change:?}");
        }
        assert_eq!(warning(Change::AddVoter, &Census::sketch("udd", false)), None);
    }
}
