//! The requests of a switchover, as the primary and the standby serve them (decision 29).

use crate::api::{Command, Identity, error};
use crate::standby::{self, refusal};
use crate::wait::{all, timeout};
use crate::{Caller, Host, Result, propose, read};
use apply::seal;
use extapi::switchover::{Report, Request};
use node::standby::{Primary, Promotion, State, Status};
use node::{Submission, View};
use proto::etcdserverpb::AlarmRequest;
use proto::etcdserverpb::alarm_request::AlarmAction;

/// Whether a member would honour a seal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// It does not respond.
    Unknown,
    /// It runs Go etcd or an earlier oxetcd, which would serve stale reads and let clients lift the seal.
    Lacking,
    /// It would.
    Honours {
        /// It runs with `--backup-url`.
        archives: bool,
    },
}

/// The next WAL segment.
const USABLE_BYTES_MIN: u64 = 64_000_000;

const OTHER_PROCEDURE: &str =
    "stop the primary and run etcdctl standby promote --final-revision, as two-sites.md describes";

/// Serves one request.
///
/// # Errors
/// The caller is not root, the request does not fit this site's state, or the cluster has no quorum.
pub async fn serve(caller: &Caller<impl Host>, request: Request) -> Result<Report> {
    caller.permit_administration().await?;
    let host = caller.host();
    match request {
        Request::Inspect => inspect(host).await?,
        Request::Probe => probe(host).await?,
        Request::Seal => raise_seal(host).await?,
        Request::Poll => host.standby().into_iter().for_each(node::standby::Standby::hurry),
        Request::HandOver { seal, standby } => hand_over(host, seal, standby).await?,
        Request::Unseal => lift_seals(host).await?,
        Request::Promote { seals, revision } => take_over(host, &seals, revision).await?,
        Request::Complete => complete(host).await?,
        Request::CheckBackup => host.check_backup_target().await.map_err(refusal)?,
    }
    let mut report = report(host)?;
    report.can_check_backup = report.is_standby && archives(host).await?;
    if report.is_standby && !report.can_check_backup {
        report
            .warnings
            .push("the standby runs without --backup-url, so the new primary will have no backup".into());
    }
    Ok(report)
}

async fn archives(host: &impl Host) -> Result<bool> {
    let cluster = host.view()?.state.cluster.clone();
    let Some(own) = cluster.member(host.settings().id) else { return Ok(false) };
    Ok(host.seal_support(own).await != Support::Honours { archives: false })
}

async fn inspect(host: &impl Host) -> Result<()> {
    if !standby::is_standby(host) {
        read::linearizable_view(host).await?;
    }
    Ok(())
}

/// Listing the alarms is an entry that every release applies, and that changes nothing.
async fn probe(host: &impl Host) -> Result<()> {
    check_sealable(host).await?;
    commit_no_op(host).await
}

/// Commits an entry without effect, which every release and Go etcd apply under any alarm.
///
/// # Errors
/// Those of any proposal.
pub async fn commit_no_op(host: &impl Host) -> Result<()> {
    propose::internal(host, Command::Alarm, &AlarmRequest::default()).await.map(drop)
}

async fn raise_seal(host: &impl Host) -> Result<()> {
    check_sealable(host).await?;
    if seal::is_sealed(&host.view()?.state.alarms) {
        return Ok(());
    }
    let id = host.next_id();
    let request = seal::request(AlarmAction::Activate, seal::id_of(id));
    propose::propose(host, id, Identity::default(), Command::Alarm, &request, |_| false).await.map(drop)
}

/// Checks that every member honours a seal, and that the standby will get all of the cluster's data.
async fn check_sealable(host: &impl Host) -> Result<()> {
    standby::reject_standby(host)?;
    let state = read::linearizable_view(host).await?.state.clone();
    let (cluster, alarms) = (state.cluster.clone(), state.alarms.clone());
    // Waiting for peers must not pin pages.
    drop(state);
    if alarms.iter().any(|alarm| alarm.name() == "CORRUPT") {
        return Err(refusal("the cluster has a CORRUPT alarm; repair it and disarm the alarm first"));
    }
    check_no_v2_data(host)?;
    let ask = async |member| {
        let support = timeout(host, host.settings().request_timeout, host.seal_support(member)).await;
        (member, support.unwrap_or(Support::Unknown))
    };
    check_members(&all(cluster.members().map(ask)).await).map_err(refusal)
}

fn check_no_v2_data(host: &impl Host) -> Result<()> {
    if host.has_v2_data() {
        return Err(refusal(format!(
            "the cluster has v2 keys, users or roles, which the standby lacks; back them up (etcdutl backup \
             --with-v3=false). Then delete them, or to go on without them, {OTHER_PROCEDURE}"
        )));
    }
    Ok(())
}

fn check_members(members: &[(&membership::Member, Support)]) -> std::result::Result<(), String> {
    let names = |wanted: Support| {
        let found = members.iter().filter(|(_, support)| *support == wanted);
        let names: Vec<_> = found.map(|(member, _)| format!("{} {:?}", member.id, member.name)).collect();
        (!names.is_empty()).then(|| names.join(", "))
    };
    if let Some(names) = names(Support::Lacking) {
        return Err(format!(
            "Go etcd and oxetcd before 0.4.0 cannot honour a seal; upgrade these members: {names}; or {OTHER_PROCEDURE}"
        ));
    }
    if let Some(names) = names(Support::Unknown) {
        return Err(format!(
            "these members do not respond, and might not honour a seal: {names}; start them, or remove them with etcdctl \
             member remove"
        ));
    }
    if names(Support::Honours { archives: true }).is_none() {
        return Err("no member runs with --backup-url, so nothing reaches the standby".into());
    }
    Ok(())
}

async fn hand_over(host: &impl Host, seal: u32, standby: u32) -> Result<()> {
    standby::reject_standby(host)?;
    // Check for v2 data again: the first v2 write may have been in flight when the cluster was sealed.
    read::linearizable_view(host).await?;
    check_no_v2_data(host)?;
    let id = host.next_id();
    propose_entry(host, id, seal::handover_entry(id, seal, standby)).await
}

async fn propose_entry(host: &impl Host, id: types::RequestId, entry: bytes::Bytes) -> Result<()> {
    let reply = propose::submit(host, id, Submission::Propose(entry));
    let result = timeout(host, host.settings().request_timeout, reply).await.ok_or(error::TIMEOUT)?;
    result.map(drop).map_err(propose::write_error)
}

/// Proposes to lift every seal. This cannot race with a handover, because apply keeps a seal that a handover has made
/// final.
async fn lift_seals(host: &impl Host) -> Result<()> {
    standby::reject_standby(host)?;
    let seals = seal::seals(&read::linearizable_view(host).await?.state.alarms);
    for seal in seals {
        let id = host.next_id();
        propose_entry(host, id, seal::abort_entry(id, seal)).await?;
    }
    Ok(())
}

async fn complete(host: &impl Host) -> Result<()> {
    standby::reject_standby(host)?;
    let alarms = read::linearizable_view(host).await?.state.alarms.clone();
    let standby = seal::handed_to(&alarms).ok_or_else(|| refusal("it was not handed over"))?;
    if !seal::is_complete(&alarms) {
        for request in seal::restatement(&alarms).into_iter().chain([seal::completion(standby)]) {
            propose::internal(host, Command::Alarm, &request).await?;
        }
    }
    Ok(())
}

/// Promotes a standby that has applied one of `seals`. Apply checks the seal and the revision again.
async fn take_over(host: &impl Host, seals: &[u32], revision: i64) -> Result<()> {
    let standby = standby::standby_of(host)?;
    if !standby.is_promoted() {
        // The other history may be that of its own promotion, if this is an old copy of its data directory.
        let status = standby.status(host.now(), host.unix_time_us());
        if let Some(problem) = status.source.problem.filter(|_| status.state == State::Forked) {
            return Err(refusal(format!(
                "it is forked: {problem}; to promote it all the same, use standby promote --force"
            )));
        }
        let applied = seal::seals(&host.view()?.state.alarms);
        let seal = applied.into_iter().find(|seal| seals.contains(seal));
        let promotion = Promotion {
            seal: Some(
                seal.ok_or_else(|| refusal("it has not applied the seal; see etcdctl standby status"))?,
            ),
            revision,
            is_complete: true,
            ..Promotion::default()
        };
        standby::commit(host, standby, promotion).await?;
    }
    if standby.record().promotion.is_none_or(|promotion| promotion.seal.is_none()) {
        return Err(refusal("etcdctl standby promote has promoted it; see etcdctl standby status"));
    }
    // Go etcd skips the standby's entries, so it can take over only once the database has them all.
    read::flush(host).await
}

fn report(host: &impl Host) -> Result<Report> {
    // The record is published after its view, so the view is at least as new.
    let status = host.standby().map(|standby| standby.status(host.now(), host.unix_time_us()));
    let (view, mut report) = (host.view()?, Report::default());
    (report.cluster_id, report.tag) = (host.settings().cluster.to_string(), seal::tag_of(host.settings().id));
    (report.index, report.revision) = (view.state.applied.0, view.state.store.revision());
    (report.seals, report.handed_to) = (seal::seals(&view.state.alarms), seal::handed_to(&view.state.alarms));
    report.is_complete = seal::is_complete(&view.state.alarms);
    if let Some(problem) = host.backup_problem() {
        report
            .warnings
            .push(format!("the backup of member {} has the problem {problem}", host.settings().id));
    }
    let Some(status) = status else { return Ok(report) };
    let position = status.record.position.as_ref();
    report.follows = position.and_then(|at| at.cluster()).map(|id| id.to_string());
    report.has_taken_over = status.record.promotion.is_some_and(|promotion| promotion.seal.is_some());
    if status.state != State::Promoted {
        (report.is_standby, report.index) = (true, position.map_or(0, |at| at.index));
        (report.obstacle, report.warnings) = (obstacle(host, &status, &view), status.warnings());
        if matches!(status.primary, Primary::Stopped | Primary::PartlyStopped | Primary::Silent) {
            report.warnings.push(format!(
                "the standby's archive shows the primary as {}; check that --standby-url is its present --backup-url",
                status.primary.name()
            ));
        }
    }
    Ok(report)
}

/// Why a standby cannot take over.
fn obstacle(host: &impl Host, status: &Status, view: &View) -> Option<String> {
    if let Some(problem) = &status.source.problem {
        return Some(format!("the standby is {}: {problem}", status.state.name()));
    }
    if status.record.position.is_none() || status.record.is_wrong {
        return Some("the standby waits for a base snapshot; see etcdctl standby status".into());
    }
    if host.usable_disk_bytes().is_some_and(|bytes| bytes < USABLE_BYTES_MIN) {
        return Some(
            "the standby's disk has less than 64 MB free, so it would soon exit; free space there".into(),
        );
    }
    let fits = host.settings().quota.allows(view.state.store.data().file().size_bytes(), 1);
    let remedy = "the standby's database exceeds its --quota-backend-bytes, so it would reject writes; defragment it, or \
                  raise the quota";
    (!fits).then(|| remedy.into())
}
