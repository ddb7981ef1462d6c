//! The promotion of a standby without its primary: what it applies first, and when it is allowed (contract C34).

use super::{commit, refusal, standby_of};
use crate::{Caller, Host, Result, read};
use node::standby::{Position, Primary, Promotion, Seal, Standby, State, Status};
use std::time::Duration;
use types::{REVISIONS_ADDED, revisions_in};

/// How often the archived log may grow before a promotion stops catching up. With a running primary it would never
/// finish.
const GROWTHS_MAX: u32 = 3;
const POLL: Duration = Duration::from_millis(5);

/// The options of `etcdctl standby promote`.
#[derive(Clone, Debug, Default)]
pub struct Wish {
    /// `--force`: promote even if the primary may still be running.
    pub is_forced: bool,
    /// The operator has stopped the primary at this revision.
    pub final_revision: Option<i64>,
    /// `--bump-revision`: replaces the default revision bump, and applies even if no write is missing.
    pub revisions_added: Option<u64>,
    /// `--skip-unapplied`, with `is_forced`: promote at once, without applying the rest of the archive.
    pub skips_unapplied: bool,
    /// `--timeline`: the operator's choice between two clusters that have owned the archive.
    pub timeline: Option<String>,
}

/// Promotes a standby once it has applied all that the archive lists, however long that takes. A second call changes nothing.
///
/// # Errors
/// The caller is not root, [`decide`] rejects the promotion, or an earlier promotion used a different revision bump.
pub async fn promote(caller: &Caller<impl Host>, wish: Wish) -> Result<Status> {
    caller.permit_administration().await?;
    let (host, standby) = (caller.host(), standby_of(caller.host())?);
    let is_fresh = !wish.skips_unapplied && drain(host, standby).await;
    let status = standby.status(host.now(), host.unix_time_us());
    if status.state != State::Promoted {
        if standby.is_over() {
            return Err(crate::api::error::STOPPED.into());
        }
        let promotion = decide(&status, is_fresh, &wish).map_err(refusal)?;
        // The primary's auth rules may have changed meanwhile.
        caller.permit_administration().await?;
        commit(host, standby, promotion).await?;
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

/// Applies what the archive lists. The follower looks beyond its timeline only when it finds nothing more to apply, so it
/// lists again after each round that has brought entries. Returns whether the last listing succeeded.
async fn drain(host: &impl Host, standby: &Standby) -> bool {
    let (mut growths, mut last_end) = (0, Position::default());
    loop {
        let before = standby.record().position;
        let Some(end) = list(host, standby).await else { return false };
        let has_applied = apply_up_to(host, standby, end.index).await;
        growths += u32::from(end.timeline == last_end.timeline && end.index > last_end.index);
        if !has_applied || standby.record().position == before || growths == GROWTHS_MAX {
            return true;
        }
        last_end = end;
    }
}

/// Waits for a listing that begins after the call, and returns the end of the log. `None` if the archive fails.
async fn list(host: &impl Host, standby: &Standby) -> Option<Position> {
    let began = host.now();
    standby.ask();
    loop {
        let Status { source, record, .. } = standby.status(host.now(), host.unix_time_us());
        if source.checked_at >= Some(began) {
            return Some(source.end);
        }
        if source.outage_at >= Some(began) || record.position.is_none() || standby.is_over() {
            return None;
        }
        host.sleep(POLL).await;
    }
}

/// Waits until the entry at `index` is applied. Returns false if the follower reports that it cannot get there.
async fn apply_up_to(host: &impl Host, standby: &Standby, index: u64) -> bool {
    loop {
        let Status { source, record, .. } = standby.status(host.now(), host.unix_time_us());
        if record.position.is_some_and(|at| at.index >= index) {
            return true;
        }
        if source.problem.is_some() || source.lacks_marker || standby.is_over() {
            return false;
        }
        host.sleep(POLL).await;
    }
}

/// Decides whether `status` allows a promotion, and with which revision bump. `is_fresh` is whether the archive was
/// listed after the operator's request.
///
/// # Errors
/// The reason for the rejection and its remedy, as a message for the operator.
pub fn decide(status: &Status, is_fresh: bool, wish: &Wish) -> std::result::Result<Promotion, String> {
    let revision = sound_revision(status)?;
    check_choice(status, wish)?;
    check_final_revision_reached(wish, revision)?;
    let primary = if is_fresh { status.primary } else { Primary::Unknown };
    let mut promotion = Promotion::default();
    if wish.is_forced {
        let source = &status.source;
        promotion.skipped_to = unapplied_revision(status, is_fresh, wish);
        promotion.is_archive_unread =
            !is_fresh || source.is_failing || source.lacks_end && source.problem.is_some();
        check_nothing_is_skipped(status, promotion, wish, revision)?;
    } else {
        check_primary_has_stopped(status, primary, wish, revision)?;
    }
    // A primary that has passed its final revision was not stopped there, and may have gone further still.
    if let Some(wanted) = wish.final_revision.filter(|wanted| *wanted != revision) {
        return Err(format!(
            "the primary went on from revision {wanted} to {revision}; give the revision at which it stopped, or give \
             --force instead of --final-revision"
        ));
    }
    // Clients may have seen the revisions of another history, or those that are skipped.
    let has_other_revisions =
        status.state == State::Forked || promotion.skipped_to.is_some_and(|skipped| skipped > revision);
    let keeps_revisions = wish.final_revision.is_some() && !has_other_revisions;
    // Changes of users and leases make no revision, so only the archiver's own shutdown shows that it has them all.
    promotion.is_complete = keeps_revisions && status.source.stop.is_some();
    promotion.revision = if keeps_revisions { revision } else { 0 };
    let default = if keeps_revisions { 0 } else { revisions_to_skip(status, revision) };
    promotion.revisions_added = wish.revisions_added.unwrap_or(default);
    let raised = revision.checked_add_unsigned(promotion.revisions_added);
    if raised.is_none_or(|it| it > types::Revision::MAIN_MAX / 2) {
        return Err(format!(
            "cannot add {} to revision {revision}; lower --bump-revision",
            promotion.revisions_added
        ));
    }
    Ok(promotion)
}

/// The standby's revision, if it has a state that the primary had.
fn sound_revision(status: &Status) -> std::result::Result<i64, String> {
    match &status.record.position {
        None => Err("the standby's first base snapshot is not complete; see etcdctl standby status".into()),
        Some(_) if status.record.is_wrong => {
            Err("the standby's state differs from the primary's; wait for the next \
                                                  base snapshot, or use etcdutl backup restore"
                .into())
        }
        Some(at) => Ok(at.revision),
    }
}

/// Only the operator knows which of two clusters that have owned the archive is production.
fn check_choice(status: &Status, wish: &Wish) -> std::result::Result<(), String> {
    let own = status.record.position.as_ref().map_or("", |at| &at.timeline);
    let number = own.split('-').next().and_then(|it| it.parse::<u32>().ok());
    match &wish.timeline {
        Some(given) if given == own || given.parse().ok().is_some_and(|it| Some(it) == number) => Ok(()),
        Some(_) => Err(format!(
            "this standby has the data of timeline {own}; to use another one, give that as --timeline to etcdutl backup restore --take-over"
        )),
        None if status.source.is_disputed => Err(format!(
            "the standby is forked: {}. If the primary is lost, choose: to keep this standby's data, add --timeline={own}; to use the other \
             cluster's, give its --timeline to etcdutl backup restore --take-over",
            status.source.problem.as_deref().unwrap_or_default()
        )),
        None => Ok(()),
    }
}

fn check_final_revision_reached(wish: &Wish, revision: i64) -> std::result::Result<(), String> {
    match wish.final_revision {
        Some(wanted) if wanted > revision => Err(format!(
            "the standby is at revision {revision}, not at {wanted}; let the primary archive the rest, or give --force \
             instead of --final-revision and lose it"
        )),
        _ => Ok(()),
    }
}

/// The revision of the newest listed state, if the standby will not apply it. One that follows a running primary has
/// applied what was listed when the operator asked.
fn unapplied_revision(status: &Status, is_fresh: bool, wish: &Wish) -> Option<i64> {
    let source = &status.source;
    let is_stuck = source.problem.is_some() || source.lacks_marker || !is_fresh || wish.skips_unapplied;
    let (index, revision) = source.listed.max((source.end.index, source.end.revision));
    let at = status.record.position.as_ref()?;
    (is_stuck && index > at.index).then_some(revision.max(at.revision))
}

/// `--force` accepts only the loss of writes that were never archived. Skipping archived writes, or what may be some, also needs
/// `--skip-unapplied`.
fn check_nothing_is_skipped(
    status: &Status,
    promotion: Promotion,
    wish: &Wish,
    revision: i64,
) -> std::result::Result<(), String> {
    let unnamed = if status.source.lacks_marker {
        "the archive lacks a later entry that it needs"
    } else {
        "the archive fails"
    };
    let obstacle = status.source.problem.as_deref().unwrap_or(unnamed);
    let finding = match promotion.skipped_to {
        _ if wish.skips_unapplied => return Ok(()),
        Some(listed) => {
            format!("the archive reaches revision {listed}, and the standby cannot apply the rest")
        }
        None if promotion.is_archive_unread => "the standby cannot read the archive to its end".into(),
        None => return Ok(()),
    };
    Err(format!(
        "{finding}: {obstacle}; fix that and run the command again; --force --skip-unapplied promotes at revision \
         {revision} and loses the rest"
    ))
}

/// Without `--force`, only the operator's `--final-revision` says that the primary has stopped. The archive can refute that, but
/// never shows it: a primary may run on without reaching the archive.
fn check_primary_has_stopped(
    status: &Status,
    primary: Primary,
    wish: &Wish,
    revision: i64,
) -> std::result::Result<(), String> {
    let source = &status.source;
    let objection = match (&source.problem, primary) {
        (Some(problem), _) if status.state == State::Forked => format!("the standby is forked: {problem}"),
        (Some(problem), _) => format!("the standby is stalled: {problem}; fix that and run the command again"),
        (_, Primary::Unknown) => {
            "the archive does not respond, so the primary may still be running; run the command again once it does".into()
        }
        _ if source.has_unarchived_stop => "a member of the primary has shut down with entries that are not archived; let \
                                            its upload finish, or start it again until the backup has caught up"
            .into(),
        // The archive cannot show that no standby has taken over: not even this one, whose directory may be an old copy.
        _ if status.seal != Seal::None => "the primary is sealed; run etcdctl standby switchover again, or if the primary \
                                           is lost, check that no other standby has taken over"
            .into(),
        (_, Primary::Archiving) => format!(
            "the primary is still archiving: it wrote {}s ago; use etcdctl standby switchover, or stop all its members and \
             give --final-revision",
            status.quiet_for.as_secs()
        ),
        _ if !status.is_caught_up() => format!(
            "the archive reaches revision {}, and the standby has not caught up; run the command again",
            source.end.revision
        ),
        _ if wish.final_revision.is_none() => "the primary may be running without its archive; use etcdctl standby switchover, \
                                               or stop all its members and give the revision that they had as --final-revision"
            .into(),
        _ => return Ok(()),
    };
    Err(format!(
        "{objection}; once the primary is fenced, --force promotes at revision {revision} and loses any later write"
    ))
}

/// A bump past every revision that clients may have seen after `revision`, on the primary or on another cluster.
fn revisions_to_skip(status: &Status, revision: i64) -> u64 {
    let source = &status.source;
    let archived =
        source.end.revision.max(source.listed.1).max(source.other_revision).max(revision).abs_diff(revision);
    archived.saturating_add(REVISIONS_ADDED + revisions_in(status.position_age))
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::Instant;

    const SECOND: Duration = Duration::from_secs(1);

    /// A standby at revision 7, which is the end of the archive.
    fn caught_up(primary: Primary) -> Status {
        let (mut status, mut at) = (Standby::default().status(Instant::ZERO, 0), Position::default());
        (at.revision, status.source.checked_at) = (7, Some(Instant::ZERO));
        (status.state, status.primary, status.record.position) = (State::Following, primary, Some(at));
        status.source.stop =
            Some(primary).filter(|it| matches!(it, Primary::Stopped | Primary::PartlyStopped));
        status
    }

    fn forced() -> Wish {
        Wish { is_forced: true, ..Wish::default() }
    }

    #[test]
    fn nothing_that_the_archive_shows_allows_a_promotion() {
        use Primary::{Archiving, PartlyStopped, Silent, Stopped, Unknown};
        for primary in [Archiving, PartlyStopped, Silent, Stopped, Unknown] {
            let refusal = decide(&caught_up(primary), true, &Wish::default()).unwrap_err();
            assert!(refusal.contains("--force promotes at revision 7"), "{refusal}");
        }
    }

    #[test]
    fn a_standby_that_may_have_a_clones_entries_needs_the_operators_choice() {
        let mut status = caught_up(Primary::Silent);
        status.source.is_disputed = true;
        status.record.position.as_mut().unwrap().timeline = "000002-00000000000000ab-000000cd".into();
        let choose =
            |timeline: &str| decide(&status, true, &Wish { timeline: Some(timeline.into()), ..forced() });
        assert!(decide(&status, true, &forced()).unwrap_err().contains("add --timeline=000002-"));
        assert!(choose("2").is_ok() && choose("000002-00000000000000ab-000000cd").is_ok());
        assert!(choose("3").unwrap_err().contains("etcdutl backup restore"));
    }

    #[test]
    fn a_later_promotion_of_the_same_state_skips_the_revisions_of_an_earlier_one() {
        let mut status = caught_up(Primary::Silent);
        let bump = |status: &Status| decide(status, true, &forced()).unwrap().revisions_added;
        let first = bump(&status);
        status.position_age += 60 * SECOND;
        assert!(first >= REVISIONS_ADDED && bump(&status) > first + 60 * 50_000);
        // Whatever the clocks say.
        (status.position_age, status.source.other_revision) = (Duration::ZERO, 5_000_000_000);
        assert!(7 + bump(&status) >= 5_000_000_000 + REVISIONS_ADDED);
    }

    #[test]
    fn a_final_revision_proves_completeness_only_after_the_archivers_shutdown() {
        let wish = |revision| Wish { final_revision: Some(revision), ..Wish::default() };
        for (primary, is_complete) in [(Primary::PartlyStopped, true), (Primary::Silent, false)] {
            let promotion = decide(&caught_up(primary), true, &wish(7)).unwrap();
            assert_eq!((promotion.is_complete, promotion.revisions_added), (is_complete, 0));
            for wrong in [6, 8] {
                let refusal = decide(&caught_up(primary), true, &wish(wrong)).unwrap_err();
                assert!(refusal.contains("--force instead of --final-revision"), "{refusal}");
            }
        }
    }

    #[test]
    fn only_the_flag_for_it_leaves_out_listed_entries() {
        let skipping = Wish { skips_unapplied: true, final_revision: Some(7), ..forced() };
        let behind: [fn(&mut Status); 4] = [
            |status| (status.source.end.index, status.source.end.revision) = (1, 9),
            |status| status.source.listed = (1, 9),
            |status| status.source.checked_at = None,
            |_| {},
        ];
        for (change, skipped_to) in behind.into_iter().zip([Some(9), Some(9), None, None]) {
            let mut status = caught_up(Primary::Unknown);
            status.source.problem = Some("the bucket fails".into());
            change(&mut status);
            let refusal = decide(&status, false, &forced()).unwrap_err();
            assert!(refusal.find("fix that").unwrap() < refusal.find("--force --skip-unapplied").unwrap());
            let promotion = decide(&status, false, &skipping).unwrap();
            assert!(promotion.is_archive_unread);
            assert_eq!(
                (promotion.skipped_to, promotion.revisions_added > 0),
                (skipped_to, skipped_to.is_some())
            );
        }
    }

    #[test]
    fn only_a_switchover_or_force_promotes_the_standby_of_a_sealed_primary() {
        for seal in [Seal::Sealed, Seal::HandedToThis] {
            for primary in [Primary::Archiving, Primary::Silent, Primary::Stopped] {
                let mut status = caught_up(primary);
                status.seal = seal;
                assert!(decide(&status, true, &Wish::default()).unwrap_err().contains("switchover again"));
                let forced = decide(&status, true, &forced()).unwrap();
                assert!(!forced.is_complete && forced.revisions_added > 0);
            }
        }
    }
}
