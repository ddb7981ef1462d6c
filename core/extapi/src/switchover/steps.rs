//! The steps of a switchover and of its abort. Nothing here reads a clock.

use crate::switchover::{Report, Request};
use std::fmt;

/// Of so many polls of the standby, one also asks the primary whether it is still sealed.
const POLLS_PER_INSPECTION: u32 = 25;

/// Where a request goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Site {
    /// Any member of the primary.
    Primary,
    /// The standby.
    Standby,
}

/// What a switchover is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It waits until an entry has passed through the archive. The primary still serves.
    CatchingUp,
    /// It seals the primary.
    Sealing,
    /// It waits until the standby has applied the seal.
    AwaitingSeal,
    /// It makes the seal final.
    HandingOver,
    /// It promotes the standby.
    Promoting,
    /// It lifts the seal.
    Unsealing,
    /// It has the standby write to its own backup target. The primary still serves.
    CheckingBackup,
}

/// How a switchover reaches the sites and the operator.
pub trait Sites {
    /// Sends one request. An error is in words, and leaves open whether the request has taken effect.
    fn request(&self, site: Site, request: Request) -> impl Future<Output = Result<Report, String>>;

    /// Waits some 20 ms while the standby lacks `entries` of the primary. An error says why the operator wants to stop.
    fn pause(&self, entries: u64) -> impl Future<Output = Result<(), String>>;

    /// Tells the operator that `step` begins.
    fn begin(&self, step: Step);

    /// Tells the operator of something that does not stop the switchover. A text may be repeated.
    fn warn(&self, text: &str);
}

/// A complete switchover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The promoted standby.
    pub standby: Report,
    /// Whether an earlier run had promoted it.
    pub was_complete: bool,
}

/// What is known of the primary after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Primary {
    /// This run has changed nothing, and has seen no seal.
    Unchanged,
    /// This run has lifted the seal, so it serves again.
    Unsealed,
    /// It is sealed, or may be. A new run or an abort goes on from there.
    Sealed,
    /// It was handed over, and never serves again.
    HandedOver,
}

/// Why a switchover or an abort has stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// In words.
    pub cause: String,
    /// The state that it leaves.
    pub primary: Primary,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.primary {
            Primary::Unchanged => "Nothing was changed.",
            Primary::Unsealed => "The switchover was aborted: the primary accepts writes again.",
            Primary::Sealed => {
                "The primary may be sealed, and then rejects writes. Run the command again to go on, or with --abort to lift \
                 the seal."
            }
            Primary::HandedOver => {
                "The primary was handed over and stays sealed. Unless the switchover is complete, run the command without \
                 --abort and with the same standby. If that standby is lost, restore the primary's backup as a new cluster."
            }
        };
        write!(f, "{}\n{state}", self.cause)
    }
}

impl std::error::Error for Error {}

fn leaving(primary: Primary) -> impl Fn(String) -> Error {
    move |cause| Error { cause, primary }
}

/// What `primary` shows, for a failure that has changed nothing.
fn state_of(primary: &Report) -> Primary {
    match primary {
        Report { handed_to: Some(_), .. } => Primary::HandedOver,
        Report { seals, .. } if seals.is_empty() => Primary::Unchanged,
        _ => Primary::Sealed,
    }
}

async fn ask(sites: &impl Sites, site: Site, request: Request) -> Result<Report, String> {
    let name = if site == Site::Primary { "primary" } else { "standby" };
    sites.request(site, request).await.map_err(|cause| format!("the {name}: {cause}"))
}

/// Moves the service from the primary to its standby, or continues an earlier attempt.
///
/// # Errors
/// It cannot go on. If that happens between the seal and the handover, it first tries to lift the seal.
pub async fn run(sites: &impl Sites) -> Result<Outcome, Error> {
    let standby = ask(sites, Site::Standby, Request::Inspect).await;
    let primary = ask(sites, Site::Primary, Request::Inspect).await;
    let (mut primary, standby) = match (primary, standby) {
        (Ok(primary), Ok(standby)) => (primary, standby),
        // Only the primary can show that the earlier switchover was this one.
        (Err(cause), Ok(Report { has_taken_over: true, follows: Some(old), .. })) => {
            let cause = format!(
                "{cause}; an earlier switchover has promoted the member in --standby from cluster {old}"
            );
            return Err(Error { cause, primary: Primary::Unchanged });
        }
        (Ok(primary), Err(cause)) => return Err(Error { cause, primary: state_of(&primary) }),
        (Err(cause), _) => return Err(Error { cause, primary: Primary::Unchanged }),
    };
    check_pair(&primary, &standby).map_err(leaving(state_of(&primary)))?;
    check_heir(&primary, &standby)?;
    if primary.is_complete && standby.is_standby {
        check_no_copy(sites).await?;
    }
    if primary.handed_to.is_none() {
        if !standby.is_standby {
            return Err(Error { cause: PROMOTED_APART.into(), primary: Primary::Unchanged });
        }
        check_standby(&standby).map_err(leaving(state_of(&primary)))?;
        // The standby responded first, so it can be ahead only on another history with the same cluster ID.
        if standby.index > primary.index {
            let cause = format!(
                "the primary is at revision {} and the standby at {}: {OTHER_HISTORY}",
                primary.revision, standby.revision
            );
            return Err(Error { cause, primary: state_of(&primary) });
        }
        standby.warnings.iter().for_each(|text| sites.warn(text));
        if primary.seals.is_empty() {
            check_backup(sites, &standby).await.map_err(leaving(Primary::Unchanged))?;
            catch_up(sites).await.map_err(leaving(Primary::Unchanged))?;
        }
        primary = seal_and_hand_over(sites, standby.tag).await?;
        // A concurrent run may have named another standby.
        check_heir(&primary, &standby)?;
    }
    promote(sites, &primary, &standby).await
}

/// Checks that the endpoints name a primary and its standby.
fn check_pair(primary: &Report, standby: &Report) -> Result<(), String> {
    if primary.is_standby {
        return Err(
            "--endpoints names a standby; give the primary there, and the standby in --standby".into()
        );
    }
    match &standby.follows {
        None if standby.is_standby => check_standby(standby),
        None => Err("the member in --standby runs without --standby-url".into()),
        Some(followed) if *followed != primary.cluster_id => Err(format!(
            "the member in --standby has the data of cluster {followed}, and --endpoints names cluster {}",
            primary.cluster_id
        )),
        Some(_) => Ok(()),
    }
}

/// Checks that the primary was not handed over to another standby.
fn check_heir(primary: &Report, standby: &Report) -> Result<(), Error> {
    let remedy = match primary.handed_to {
        Some(tag) if tag != standby.tag && primary.is_complete => "which was promoted; use that one",
        Some(tag) if tag != standby.tag => "which may already serve; run the command with that one",
        _ => return Ok(()),
    };
    Err(Error {
        cause: format!("the primary was handed over to another standby, {remedy}"),
        primary: Primary::Unchanged,
    })
}

/// A standby never loses its promotion, so one that lacks a recorded promotion runs on a copy of the data directory.
async fn check_no_copy(sites: &impl Sites) -> Result<(), Error> {
    // Again, since a concurrent run may have promoted it after the first response.
    let standby = ask(sites, Site::Standby, Request::Inspect).await.map_err(leaving(Primary::Unchanged))?;
    if !standby.is_standby {
        return Ok(());
    }
    let cause = "this standby was promoted before, and now runs on an older copy of its data directory, which lacks the \
                 writes since then; use the promoted one, or restore its backup";
    Err(Error { cause: cause.into(), primary: Primary::Unchanged })
}

/// Checks that the standby can still take over.
fn check_standby(standby: &Report) -> Result<(), String> {
    match &standby.obstacle {
        _ if !standby.is_standby => Err(PROMOTED_APART.into()),
        Some(obstacle) => Err(obstacle.clone()),
        None => Ok(()),
    }
}

const OTHER_HISTORY: &str = "the standby follows another history than this primary's, as after a restore or an empty start. \
    Save both sites (etcdctl snapshot save), and compare them (etcdutl snapshot status). To keep the standby's data, stop \
    the primary and run etcdctl standby promote --force. To keep the primary's, start a standby of its --backup-url on a \
    new data directory";

const PROMOTED_APART: &str = "the standby was promoted without a handover, and accepts writes, so each site may have writes \
    that the other lacks. Save both (etcdctl snapshot save), and compare them (etcdutl snapshot status). Then stop either \
    site, and keep its data directories";

/// The handover is final, and a failback needs the new primary's backup.
async fn check_backup(sites: &impl Sites, standby: &Report) -> Result<(), String> {
    if !standby.can_check_backup {
        return Ok(());
    }
    sites.begin(Step::CheckingBackup);
    sites.request(Site::Standby, Request::CheckBackup).await.map(drop).map_err(|cause| {
        format!(
            "the check of the standby's --backup-url has failed: {cause}; fix that target, or restart the standby without \
             the flag to go on without a backup"
        )
    })
}

/// Shows that entries reach the standby, and lets it work off its backlog, while the primary still serves.
async fn catch_up(sites: &impl Sites) -> Result<(), String> {
    sites.begin(Step::CatchingUp);
    let mut backlog = u64::MAX;
    loop {
        let probe = ask(sites, Site::Primary, Request::Probe).await?;
        let mut standby = ask(sites, Site::Standby, Request::Inspect).await?;
        let before = std::mem::replace(&mut backlog, probe.index.saturating_sub(standby.index));
        // Once a round no longer halves the backlog, further rounds would hardly shorten the pause of writes.
        if backlog >= before / 2 {
            return Ok(());
        }
        let mut polls = 0;
        while standby.index < probe.index {
            check_standby(&standby)?;
            standby.warnings.iter().for_each(|text| sites.warn(text));
            sites.pause(probe.index - standby.index).await?;
            inspect_at_times(sites, &mut polls).await;
            standby = ask(sites, Site::Standby, Request::Inspect).await?;
        }
    }
}

/// The primary's state, on some polls. A failure decides nothing, so the wait goes on.
async fn inspect_at_times(sites: &impl Sites, polls: &mut u32) -> Option<Report> {
    *polls = (*polls + 1) % POLLS_PER_INSPECTION;
    if *polls > 0 {
        return None;
    }
    let primary = sites.request(Site::Primary, Request::Inspect).await.ok()?;
    primary.warnings.iter().for_each(|text| sites.warn(text));
    Some(primary)
}

/// Returns the primary once it is handed over.
async fn seal_and_hand_over(sites: &impl Sites, standby: u32) -> Result<Report, Error> {
    sites.begin(Step::Sealing);
    let sealed = match ask(sites, Site::Primary, Request::Seal).await {
        Ok(sealed) => sealed,
        // A seal that has timed out may still be committed, also after an attempt to lift it.
        Err(cause) => {
            return give_up(sites, standby, cause).await.map_err(in_doubt);
        }
    };
    match hand_over(sites, &sealed, standby).await {
        Ok(primary) => Ok(primary),
        Err(cause) => give_up(sites, standby, cause).await,
    }
}

fn in_doubt(Error { mut cause, primary }: Error) -> Error {
    if primary == Primary::Unsealed {
        cause += "; no seal is active now, but one in flight may still take effect";
    }
    Error { cause, primary: Primary::Sealed }
}

async fn hand_over(sites: &impl Sites, sealed: &Report, standby: u32) -> Result<Report, String> {
    sites.begin(Step::AwaitingSeal);
    let seal = await_seal(sites, sealed, standby).await?;
    sites.begin(Step::HandingOver);
    let primary = ask(sites, Site::Primary, Request::HandOver { seal, standby }).await?;
    if primary.handed_to.is_some() { Ok(primary) } else { Err(LIFTED.into()) }
}

const LIFTED: &str = "another command has lifted the seal";

/// Returns a seal that the standby has applied. It then has every write that the primary has acknowledged.
async fn await_seal(sites: &impl Sites, sealed: &Report, tag: u32) -> Result<u32, String> {
    let common = |other: &Report| sealed.seals.iter().copied().find(|seal| other.seals.contains(seal));
    let mut polls = 0;
    loop {
        let standby = ask(sites, Site::Standby, Request::Poll).await?;
        if standby.tag != tag {
            return Err("another member has taken the standby's place".into());
        }
        if standby.has_taken_over {
            return Err("another command has completed the switchover".into());
        }
        check_standby(&standby)?;
        if let Some(seal) = common(&standby) {
            return Ok(seal);
        }
        if standby.index >= sealed.index {
            return Err(format!(
                "the standby has passed the seal's entry without it: {LIFTED}, or {OTHER_HISTORY}"
            ));
        }
        sites.pause(sealed.index - standby.index).await?;
        let primary = inspect_at_times(sites, &mut polls).await;
        if sealed.seals.is_empty() || primary.is_some_and(|primary| common(&primary).is_none()) {
            return Err(LIFTED.into());
        }
    }
}

/// Lifts the seal after a failure, since no site serves meanwhile, if the standby confirms that it does not serve either.
/// Returns the primary if its handover was committed after all.
async fn give_up(sites: &impl Sites, tag: u32, cause: String) -> Result<Report, Error> {
    let cause_of_stop = match ask(sites, Site::Standby, Request::Inspect).await {
        Ok(standby) if standby.is_standby && standby.tag == tag => None,
        Ok(standby) if standby.tag == tag => Some(cause.clone()),
        Ok(_) => Some(format!("{cause}; {}", unconfirmed("the member in --standby is another one now"))),
        Err(silence) => Some(format!("{cause}; {}", unconfirmed(&silence))),
    };
    if let Some(cause) = cause_of_stop {
        // A concurrent run may have completed the switchover.
        let primary = sites.request(Site::Primary, Request::Inspect).await.ok();
        return primary.filter(|it| it.handed_to.is_some()).ok_or(Error { cause, primary: Primary::Sealed });
    }
    sites.begin(Step::Unsealing);
    match sites.request(Site::Primary, Request::Unseal).await {
        Ok(primary) if primary.handed_to.is_some() => Ok(primary),
        Ok(primary) if primary.seals.is_empty() => Err(Error { cause, primary: Primary::Unsealed }),
        _ => Err(Error { cause, primary: Primary::Sealed }),
    }
}

/// Why a seal stays although the operator may want it lifted.
fn unconfirmed(cause: &str) -> String {
    format!(
        "the standby cannot confirm that it was not promoted, and both sites would then accept writes ({cause}). Once you have \
         made sure that it does not serve, --abort --force lifts the seal"
    )
}

/// Also if the standby is promoted: the response shows that its database has the promotion.
async fn promote(sites: &impl Sites, primary: &Report, standby: &Report) -> Result<Outcome, Error> {
    assert_eq!(primary.handed_to, Some(standby.tag), "a handover precedes the promotion");
    sites.begin(Step::Promoting);
    let request = Request::Promote { seals: primary.seals.clone(), revision: primary.revision };
    let promoted = ask(sites, Site::Standby, request).await.map_err(leaving(Primary::HandedOver))?;
    if let Err(cause) = ask(sites, Site::Primary, Request::Complete).await {
        sites.warn(&format!(
            "{cause}; run the command again later, so that it rejects old copies of the standby"
        ));
    }
    Ok(Outcome { standby: promoted, was_complete: !standby.is_standby })
}

/// Lifts the primary's seal. It needs the standby's word that it was not promoted, unless `is_forced`. Returns whether there was a seal.
///
/// # Errors
/// The primary was handed over or does not respond, or the standby accepts writes, or may.
pub async fn abort(sites: &impl Sites, is_forced: bool) -> Result<bool, Error> {
    let primary = ask(sites, Site::Primary, Request::Inspect).await.map_err(leaving(Primary::Sealed))?;
    let too_late = || Error { cause: "it is too late to abort".into(), primary: Primary::HandedOver };
    if primary.is_standby {
        return check_pair(&primary, &primary).map(|()| false).map_err(leaving(Primary::Unchanged));
    }
    match state_of(&primary) {
        Primary::HandedOver => return Err(too_late()),
        Primary::Unchanged => return Ok(false),
        _ => {}
    }
    // An operator can have promoted it, or a concurrent switchover.
    let standby = ask(sites, Site::Standby, Request::Inspect).await;
    match standby.and_then(|standby| check_pair(&primary, &standby).map(|()| standby)) {
        Ok(standby) if standby.is_standby => {}
        Ok(standby) if standby.has_taken_over => return Err(too_late()),
        Ok(_) => return Err(Error { cause: PROMOTED_APART.into(), primary: Primary::Unchanged }),
        Err(cause) if is_forced => {
            sites.warn(&format!("{cause}; if the standby was promoted, stop one of the two sites"));
        }
        Err(cause) => return Err(Error { cause: unconfirmed(&cause), primary: Primary::Unchanged }),
    }
    sites.begin(Step::Unsealing);
    let primary = ask(sites, Site::Primary, Request::Unseal).await.map_err(leaving(Primary::Sealed))?;
    match state_of(&primary) {
        Primary::HandedOver => Err(too_late()),
        Primary::Unchanged => Ok(true),
        state => Err(Error { cause: "another command has sealed the primary again".into(), primary: state }),
    }
}
