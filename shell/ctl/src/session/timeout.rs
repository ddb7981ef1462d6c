//! Why a request has timed out.

use super::census::{Census, Reply, TIMEOUT};
use crate::member::label;
use client::{Code, Config, Error, ServerError};
use std::collections::BTreeSet;
use std::sync::Mutex;

/// The advice if the members show no fault.
const SLOW: &str = "A member's disk or network may be slow; run `etcdctl doctor`";

/// The endpoints whose connection failure was printed.
static UNREACHABLE: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Prints why `endpoint` cannot be reached. If that is true of all endpoints, a timeout needs no census.
pub(super) fn connect_failure(endpoint: &str, cause: &str) {
    crate::log::connect_failure(endpoint, cause);
    if let Ok(mut unreachable) = UNREACHABLE.lock() {
        unreachable.insert(endpoint.to_owned());
    }
}

/// Has the cause printed if the command fails with a timeout. Each cluster comes with the start of its line.
pub(crate) fn explain_on_failure(clusters: Vec<(&'static str, Config)>) {
    cli::before_error(move |failure| {
        if quotes_symptom(&failure.message) {
            std::thread::scope(|scope| {
                for (title, config) in &clusters {
                    // Without a thread there is no note.
                    let _ = std::thread::Builder::new().spawn_scoped(scope, || explain(title, config));
                }
            });
        }
    });
}

/// For a command that asks each endpoint, and has printed the `errors` of some: explains those that timed out.
pub(crate) fn explain_at_endpoints(errors: &[(String, Error)], config: &Config) {
    let timed_out = errors.iter().filter(|(_, error)| is_symptom(error));
    let endpoints: Vec<_> = timed_out.map(|(endpoint, _)| endpoint.clone()).collect();
    if !endpoints.is_empty() {
        explain("", &Config { endpoints, ..config.clone() });
    }
}

/// Whether `error` is a timeout, or another error that [`explain`] is for.
pub(crate) fn is_symptom(error: &Error) -> bool {
    let is_known = |it: ServerError| {
        it.is_timeout() || matches!(it, ServerError::DeadlineExceeded | ServerError::NoLeader)
    };
    matches!(error, Error::DeadlineExceeded | Error::Status { code: Code::DeadlineExceeded, .. })
        || error.server_error().is_some_and(is_known)
}

/// [`is_symptom`] for the message of a [`cli::Failure`], which keeps only the text of its cause.
fn quotes_symptom(message: &str) -> bool {
    let texts =
        [ServerError::DeadlineExceeded, ServerError::Timeout, ServerError::NoLeader].map(ServerError::text);
    texts.into_iter().chain(["code = DeadlineExceeded"]).any(|text| message.contains(text))
}

/// Prints what a census shows.
fn explain(title: &str, config: &Config) {
    if UNREACHABLE.lock().is_ok_and(|known| config.endpoints.iter().all(|endpoint| known.contains(endpoint)))
    {
        return;
    }
    let is_complete = |census: &Census| {
        let has_status = |member| census.replies_of(member).any(|reply| reply.has_leader.is_some());
        !census.members.is_empty() && census.members.iter().all(has_status)
    };
    if let Some(cause) = cause(&Census::take(config, is_complete), &config.endpoints) {
        // The endpoints may come from a member list.
        cli::note(format!("{title}{}", extapi::usage::text::escape(cause.as_bytes())));
    }
}

fn cause(census: &Census, endpoints: &[String]) -> Option<String> {
    let given: Vec<_> = census.replies.iter().filter(|reply| endpoints.contains(&reply.endpoint)).collect();
    if given.is_empty() {
        return Some(format!("no response from {} within {TIMEOUT:?}", endpoints.join(", ")));
    }
    if given.iter().all(|reply| reply.is_learner) {
        return Some("only learners responded at --endpoints; add a voting member".to_owned());
    }
    let leaderless = given.iter().find(|reply| reply.has_leader == Some(false));
    if census.members.is_empty() {
        return Some(match (leaderless, given.iter().find(|reply| reply.has_leader == Some(true))) {
            (Some(reply), _) => format!("no leader at {}, which did not list the members", reply.endpoint),
            (None, Some(reply)) => format!("{} is reachable and has a leader. {SLOW}", reply.endpoint),
            (None, None) => {
                format!("{} is reachable, but did not tell whether it has a leader", given[0].endpoint)
            }
        });
    }
    let opinion_of = |is_learner: bool| {
        let members = census.members.iter().filter(|member| member.is_learner == is_learner);
        members.flat_map(|member| census.replies_of(member)).filter_map(|reply| reply.has_leader).max()
    };
    // A learner never campaigns, so it keeps naming a leader that is gone.
    let has_leader = opinion_of(false).or(opinion_of(true))?;
    Some(cause_among_members(census, has_leader, leaderless.copied()))
}

/// `leaderless` is a given endpoint that has no leader.
fn cause_among_members(census: &Census, has_leader: bool, leaderless: Option<&Reply>) -> String {
    let (voters, is_reached) = (census.voters(), |id| census.has_reached(id));
    let missing: Vec<_> =
        voters.iter().filter(|id| !is_reached(*id)).filter_map(|id| census.member(id)).map(label).collect();
    let has_quorum = voters.is_quorum(is_reached);
    let mut count = format!("{} of {} voters reachable", voters.count(is_reached), voters.len());
    if !has_quorum {
        count += &format!(", and a quorum needs {}", voters.quorum());
    }
    if !missing.is_empty() {
        count += &format!("; no response from {}", missing.join(", "));
    }
    match (has_leader, leaderless) {
        (false, _) if !has_quorum => format!("no leader: {count}"),
        (false, _) => format!("no leader: {count}; an election is in progress, or the peer links are broken"),
        (true, Some(reply)) => {
            format!("no leader at {}, but other members have one: {count}", reply.endpoint)
        }
        // Members notice a lost quorum only after an election timeout, and client URLs may be unreachable from here.
        (true, None) if !has_quorum => format!("the quorum may be lost: {count}"),
        (true, None) => format!("the cluster has a leader and a quorum: {count}. {SLOW}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(census: &Census, expected: &str) {
        let cause = cause(census, &["e1".to_owned()]).unwrap_or_default();
        assert!(cause.starts_with(expected), "{cause}");
    }

    #[test]
    fn each_state_has_its_cause() {
        let lost = "no leader: 1 of 2 voters reachable, and a quorum needs 2; no response from 2 (unstarted)";
        check(&Census::sketch("unL", false), lost);
        check(&Census::sketch("uuu", false), "no leader: 3 of 3 voters reachable; an election");
        check(&Census::sketch("udd", true), "the quorum may be lost: 1 of 3");
        check(&Census::sketch("uud", true), "the cluster has a leader and a quorum: 2 of 3");
        check(&Census::sketch("Lu", true), "only learners");
        check(&Census::default(), "no response from e1 within 1.2s");
        let mut cut_off = Census::sketch("uuu", true);
        cut_off.replies[0].has_leader = Some(false);
        check(&cut_off, "no leader at e1, but other members have one");
        let mut with_learner = Census::sketch("uddL", true);
        with_learner.replies[0].has_leader = Some(false);
        check(&with_learner, "no leader: 1 of 3");
    }

    #[test]
    fn a_member_of_another_cluster_does_not_count() {
        let mut census = Census::sketch("uu", false);
        census.replies[1].has_leader = Some(true);
        census.replies[1].header.as_mut().unwrap().cluster_id = 7;
        check(&census, "no leader: 1 of 2");
    }

    #[test]
    fn a_symptom_is_also_found_in_a_failure_that_quotes_it() {
        let status = |code, message: &str| Error::Status { code, message: message.to_owned() };
        for (error, expected) in [
            (Error::DeadlineExceeded, true),
            (status(Code::DeadlineExceeded, "stream terminated"), true),
            (status(Code::Unknown, ServerError::DeadlineExceeded.text()), true),
            (status(Code::Unavailable, ServerError::TimeoutLeaderFailed.text()), true),
            (status(Code::Unavailable, ServerError::NoLeader.text()), true),
            (status(Code::Unavailable, ServerError::LeaderChanged.text()), false),
        ] {
            let found = (is_symptom(&error), quotes_symptom(&format!("failed to fetch: {error}")));
            assert_eq!(found, (expected, expected), "{error}");
        }
    }
}
