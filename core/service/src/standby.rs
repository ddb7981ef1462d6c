//! What a standby serves, and when it may be promoted (contract C34).

use crate::wait::timeout;
use crate::{Caller, Error, Host, Result, Submission, propose, read};
use api::{Code, error};
use node::Failure;
use node::standby::{Primary, Promotion, Standby, State, Status};
use std::time::Duration;

/// The least that a promotion adds to the revision when writes may be missing: more than a cluster makes in a week.
pub const REVISIONS_ADDED: u64 = 1_000_000_000;
/// More than a cluster sustains. Another standby may have been promoted, and have taken writes, since the last point.
const REVISIONS_PER_SECOND: u64 = 100_000;
/// How long a promotion waits for a look at the archive, or for the next entry from it.
const PATIENCE: Duration = Duration::from_millis(1200);
/// A primary that runs never lets its standby reach the end.
const ROUNDS_MAX: u32 = 4;
/// A switchover follows its shutdown within minutes. A primary that has seemed stopped for longer has more likely been
/// started again without the archive.
const STOP_AGE_NS_MAX: u64 = 300_000_000_000;
const POLL: Duration = Duration::from_millis(5);

/// What a standby serves without a base: none of these shows the state.
const ALWAYS: [&str; 6] = ["Status", "MemberList", "Authenticate", "Check", "List", "Defragment"];
/// What it serves with one. Reads must be serializable too, and alarms can only be listed.
const READS: [&str; 14] = [
    "Range",
    "RangeStream",
    "Txn",
    "Watch",
    "LeaseLeases",
    "Hash",
    "HashKV",
    "Snapshot",
    "Alarm",
    "AuthStatus",
    "UserGet",
    "UserList",
    "RoleGet",
    "RoleList",
];

#[inline]
fn unpromoted(host: &impl Host) -> Option<&Standby> {
    host.standby().filter(|standby| !standby.is_promoted())
}

/// Whether the member is a standby that has not been promoted.
pub fn is_standby(host: &impl Host) -> bool {
    unpromoted(host).is_some()
}

/// FAILED_PRECONDITION, which clients show at once instead of retrying until their deadline.
pub fn rejection() -> Error {
    let text = "etcdserver: this member is a standby, and serves only serializable reads and watches; use the primary, \
                or run etcdctl standby promote";
    Error::new(Code::FailedPrecondition, text)
}

/// Rejects a write or a linearizable read on a standby.
#[inline]
pub(crate) fn reject(host: &impl Host) -> Result<()> {
    if is_standby(host) { Err(rejection()) } else { Ok(()) }
}

#[inline]
pub(crate) fn admit(host: &impl Host, method: &str) -> Result<()> {
    match unpromoted(host).filter(|_| !ALWAYS.contains(&method)) {
        None => Ok(()),
        Some(_) if !READS.contains(&method) => Err(rejection()),
        Some(standby) if standby.has_data() => Ok(()),
        // Clients end a watch for good on any other code.
        Some(_) => Err(Error::new(
            if method == "Watch" { Code::Unavailable } else { Code::FailedPrecondition },
            "etcdserver: this standby has no copy of the primary's data yet; see etcdctl standby status",
        )),
    }
}

fn refusal(text: impl std::fmt::Display) -> Error {
    Error::new(Code::FailedPrecondition, format!("etcdserver: {text}"))
}

fn standby_of(host: &impl Host) -> Result<&Standby> {
    host.standby().ok_or_else(|| refusal("this member runs without --standby-url"))
}

/// The state of a standby, also after its promotion.
///
/// # Errors
/// The caller is no user, or the member no standby.
pub async fn status(caller: &Caller<impl Host>) -> Result<Status> {
    caller.permit_any_user().await?;
    Ok(standby_of(caller.host())?.status(caller.now(), caller.unix_time_us()))
}

/// What the operator asks of a promotion.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Wish {
    /// Whatever the primary does.
    pub is_forced: bool,
    /// The operator has stopped the primary at this revision.
    pub final_revision: Option<i64>,
    /// Instead of the default, and also if nothing is missing.
    pub revisions_added: Option<u64>,
}

/// Promotes a standby once it has applied all that the archive has. A second call changes nothing.
///
/// # Errors
/// The caller is not root, [`decide`] refuses, or an earlier promotion has made another revision bump.
pub async fn promote(caller: &Caller<impl Host>, wish: Wish) -> Result<Status> {
    caller.permit_administration().await?;
    let (host, standby) = (caller.host(), standby_of(caller.host())?);
    if !standby.is_promoted() {
        let (status, is_fresh) = drain(host, standby).await;
        if status.state != State::Promoted {
            let mut promotion = decide(&status, is_fresh, wish).map_err(refusal)?;
            // The primary's auth rules may have changed meanwhile.
            caller.permit_administration().await?;
            promotion.source = standby.source;
            let id = host.next_id();
            let reply = host.submit(id, Submission::Propose(apply::standby::promotion_entry(id, promotion)));
            let result = timeout(host, host.settings().request_timeout, reply).await.ok_or(error::TIMEOUT)?;
            result.map_err(|failure| match failure {
                Failure::Refused(_) => {
                    refusal("the standby's state has changed meanwhile; run the command again")
                }
                failure => propose::write_error(failure),
            })?;
        }
    }
    // Go etcd skips the standby's entries, so it can take over only once the database has them all.
    read::flush(host).await?;
    let status = standby.status(host.now(), host.unix_time_us());
    let added = status.record.promotion.map_or(0, |promotion| promotion.revisions_added);
    let lacks_bump = wish.is_forced && wish.final_revision.is_none() && added == 0;
    if wish.revisions_added.map_or(lacks_bump, |wanted| wanted != added) {
        return Err(refusal(format!(
            "this member was already promoted, with a revision bump of {added}; to raise the revision now, use etcdutl \
             snapshot restore --bump-revision --mark-compacted"
        )));
    }
    Ok(status)
}

/// Applies what the archive has. The follower tells how the archive ends only when it finds nothing more to apply, so it
/// is asked again after each round that has brought entries. Returns whether the last round got its look at the archive.
async fn drain(host: &impl Host, standby: &Standby) -> (Status, bool) {
    let mut rounds = 0;
    loop {
        let before = standby.record().position;
        let (status, is_fresh) = drain_once(host, standby).await;
        rounds += 1;
        if rounds == ROUNDS_MAX || !is_fresh || status.record.position == before {
            return (status, is_fresh);
        }
    }
}

/// Waits for a new look at the archive, and then for its entries while they keep coming.
async fn drain_once(host: &impl Host, standby: &Standby) -> (Status, bool) {
    let began = host.now();
    let (mut goal, mut reached, mut moved_at) = (None, None, began);
    standby.ask();
    loop {
        let status = standby.status(host.now(), host.unix_time_us());
        if goal.is_none() && status.source.checked_at >= Some(began) {
            goal = Some(status.source.end.index);
        }
        let index = status.record.position.as_ref().map(|at| at.index);
        if std::mem::replace(&mut reached, index) != index {
            moved_at = host.now();
        }
        let is_stuck = host.since(moved_at) >= PATIENCE || goal.is_some() && status.state != State::Following;
        if index.is_none() || goal.is_some() && index >= goal || is_stuck {
            return (status, goal.is_some());
        }
        host.sleep(POLL).await;
    }
}

/// A bump past every revision that clients may have seen after `revision`, on the primary or on another cluster.
fn revisions_to_skip(status: &Status, revision: i64) -> u64 {
    let archived =
        status.source.end.revision.max(status.source.other_revision).max(revision).abs_diff(revision);
    archived.saturating_add(REVISIONS_ADDED + status.position_age_ns / 1_000_000_000 * REVISIONS_PER_SECOND)
}

/// The promotion that `status` allows, which `is_fresh` if the archive was read after the operator asked.
///
/// # Errors
/// Why there is none, and what to do.
pub fn decide(status: &Status, is_fresh: bool, wish: Wish) -> std::result::Result<Promotion, String> {
    let Some(at) = &status.record.position else {
        return Err("the standby's first base snapshot is not complete; see etcdctl standby status".into());
    };
    if status.record.is_wrong {
        return Err("the standby's state differs from the primary's; wait for the next base snapshot, or use etcdutl \
                    backup restore"
            .into());
    }
    let (revision, source) = (at.revision, &status.source);
    let primary = if is_fresh { status.primary } else { Primary::Unknown };
    if let Some(wanted) = wish.final_revision.filter(|wanted| *wanted > revision) {
        return Err(format!(
            "the standby is at revision {revision}, not at {wanted}; let the primary archive the rest, or give --force \
             instead of --final-revision and lose it"
        ));
    }
    let seconds = |ns: u64| ns.div_ceil(1_000_000_000);
    let lag_ns = status.lag_ns.unwrap_or(0);
    // An outage of the archive would have hidden a restart.
    let is_stop_doubtful = lag_ns > STOP_AGE_NS_MAX || status.outage_age_ns.is_some_and(|age| age < lag_ns);
    let objection = match (&source.problem, primary) {
        (Some(problem), _) => Some(format!("the standby is {}: {problem}", status.state.name())),
        (_, Primary::Unknown) => Some("the archive does not respond, so the primary may still be running".into()),
        (_, Primary::Archiving) => Some(format!(
            "the primary is still archiving: it wrote {}s ago, and counts as lost after {}s; stop it first",
            status.quiet_ns / 1_000_000_000,
            seconds(source.quiet_ns_max)
        )),
        _ if !status.is_caught_up() => {
            Some(format!("the archive reaches revision {}, and the standby has not caught up", source.end.revision))
        }
        (_, Primary::PartlyStopped) if wish.final_revision.is_none() => Some(
            "not every member of the primary is known to have stopped; stop the others, and give --final-revision if \
             some do not archive"
                .into(),
        ),
        (_, Primary::Stopped) if wish.final_revision.is_none() && is_stop_doubtful => Some(format!(
            "the primary stopped {}s ago, and may have run since without archiving; if it has not, give \
             --final-revision={revision}",
            seconds(lag_ns)
        )),
        _ => None,
    };
    if let Some(objection) = objection.as_ref().filter(|_| !wish.is_forced) {
        return Err(format!(
            "{objection}; --force promotes at revision {revision} and loses any later write"
        ));
    }
    let mut promotion = Promotion::default();
    // With --force, assume that the primary may have restarted.
    let has_all = !wish.is_forced && primary == Primary::Stopped;
    // A primary that has passed its final revision was not stopped there, and may have gone further still.
    let is_final = wish.final_revision.map_or(has_all, |wanted| wanted == revision);
    // Clients may have seen the revisions of the other history.
    let keeps_revisions = is_final && status.state != State::Forked;
    // Changes of users and leases make no revision, so only the archiver's own shutdown shows that it has them all.
    promotion.is_complete = keeps_revisions && source.stop.is_some();
    if let Some(wanted) = wish.final_revision.filter(|_| !is_final) {
        return Err(format!(
            "the primary went on from revision {wanted} to {revision}; give the revision at which it stopped, or give \
             --force instead of --final-revision"
        ));
    }
    promotion.revision = if keeps_revisions { revision } else { 0 };
    let default = if keeps_revisions { 0 } else { revisions_to_skip(status, revision) };
    promotion.revisions_added = wish.revisions_added.unwrap_or(default);
    if revision
        .checked_add_unsigned(promotion.revisions_added)
        .is_none_or(|it| it > types::Revision::MAIN_MAX / 2)
    {
        return Err(format!(
            "cannot add {} to revision {revision}; lower --bump-revision",
            promotion.revisions_added
        ));
    }
    Ok(promotion)
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::standby::Position;

    const SECOND_NS: u64 = 1_000_000_000;

    /// A standby at revision 7, which is the end of the archive.
    fn caught_up(primary: Primary) -> Status {
        let (mut status, mut at) = (Standby::default().status(0, 0), Position::default());
        at.revision = 7;
        (status.state, status.primary, status.record.position) = (State::Following, primary, Some(at));
        status.source.stop =
            Some(primary).filter(|it| matches!(it, Primary::Stopped | Primary::PartlyStopped));
        status
    }

    #[test]
    fn a_later_promotion_of_the_same_state_skips_the_revisions_of_an_earlier_one() {
        let mut status = caught_up(Primary::Silent);
        let bump = |status: &Status| decide(status, true, Wish::default()).unwrap().revisions_added;
        let first = bump(&status);
        status.position_age_ns += 60 * SECOND_NS;
        assert!(first >= REVISIONS_ADDED && bump(&status) > first + 60 * 50_000);
        // Whatever the clocks say.
        (status.position_age_ns, status.source.other_revision) = (0, 5_000_000_000);
        assert!(7 + bump(&status) >= 5_000_000_000 + REVISIONS_ADDED);
    }

    #[test]
    fn a_final_revision_proves_completeness_only_after_the_archivers_shutdown() {
        let wish = |revision| Wish { final_revision: Some(revision), ..Wish::default() };
        for (primary, is_complete) in [(Primary::PartlyStopped, true), (Primary::Silent, false)] {
            let promotion = decide(&caught_up(primary), true, wish(7)).unwrap();
            assert_eq!((promotion.is_complete, promotion.revisions_added), (is_complete, 0));
            for wrong in [6, 8] {
                let refusal = decide(&caught_up(primary), true, wish(wrong)).unwrap_err();
                assert!(refusal.contains("--force instead of --final-revision"), "{refusal}");
            }
        }
    }
}
