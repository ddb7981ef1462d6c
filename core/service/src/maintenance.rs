//! Maintenance: Status, Hash, HashKV, Alarm, Defragment, Snapshot, MoveLeader.

use crate::api::{Command, error};
use crate::read::{self, Restarts};
use crate::{Caller, Event, Host, Result, scan};
use admission::Account;
use apply::{Alarm, Answer};
use backend::CompactionHash;
use mvcc::{FileHashRead, HashAnswer, HashRead};
use node::{Submission, View};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, DefragmentRequest, DefragmentResponse, DowngradeInfo, HashKvRequest,
    HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse, StatusRequest,
    StatusResponse,
};
use std::sync::Arc;
use std::time::Duration;
use types::MemberId;

/// This member's Raft state, backend size and alarms.
pub async fn status(caller: &Caller<impl Host>, _: StatusRequest) -> Result<StatusResponse> {
    caller.permit_any_user().await?;
    let view = caller.view()?;
    let file = view.state.store.data().file();
    let size = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let cluster = &view.state.cluster;
    let mut errors = Vec::new();
    if view.leader.is_none() {
        errors.push(error::NO_LEADER.text.to_owned());
    }
    errors.extend(view.state.alarms.iter().filter(|alarm| !alarm.is_seal()).map(alarm_text));
    // A standby replicates its primary's seal, but is not restricted by it.
    let seal = crate::seal::reason(&view).filter(|_| !crate::standby::is_standby(caller.host()));
    errors.extend(seal.map(str::to_owned));
    if caller.overload().clients.budget().is_memory_full() {
        errors.push(crate::overload::MEMORY_FULL.to_owned());
    }
    if caller.host().is_suspended() {
        errors.push(types::SUSPENDED_ERROR.to_owned());
    }
    Ok(StatusResponse {
        header: Some(caller.header().at(view.state.store.revision())),
        version: types::ETCD_VERSION.to_string(),
        db_size: size(file.size_bytes()),
        db_size_in_use: size(file.reported_in_use_bytes()),
        leader: view.leader.map_or(0, |leader| leader.0),
        raft_index: view.commit.0,
        raft_term: view.term.0,
        raft_applied_index: view.state.applied.0,
        errors,
        is_learner: view.is_learner,
        storage_version: view.state.storage_version.map(|version| version.to_string()).unwrap_or_default(),
        db_size_quota: caller.settings().quota.reported(),
        downgrade_info: Some(DowngradeInfo {
            enabled: cluster.downgrade_is_enabled(),
            target_version: cluster.downgrade().target.map(|target| target.to_string()).unwrap_or_default(),
        }),
    })
}

fn alarm_text(alarm: &Alarm) -> String {
    let kind = match AlarmType::try_from(alarm.kind) {
        Ok(AlarmType::None) => String::new(),
        Ok(kind) => kind.as_str_name().to_owned(),
        Err(_) => alarm.kind.to_string(),
    };
    types::StatusAlarm::new(alarm.member, &kind).to_string()
}

/// Commits the backend, then returns the hash of its file.
pub async fn hash(caller: &Caller<impl Host>, _: HashRequest) -> Result<HashResponse> {
    caller.permit_administration().await?;
    let began = caller.now();
    read::flush(caller.host()).await?;
    let mut restarts = Restarts::default();
    loop {
        let view = caller.view()?.state.store.clone();
        let read = FileHashRead::new(view.data().file().root.clone());
        match scan::run(caller.host(), Some(&caller.account), view, read).await {
            Ok(hash) => {
                caller.record(Event::FileHashed(caller.since(began)));
                let revision = caller.view()?.state.store.revision();
                return Ok(HashResponse { header: Some(caller.header().at(revision)), hash });
            }
            Err(error) => restarts.after(caller.host(), error).await?,
        }
    }
}

/// Defragments the backend while reads and writes go on.
pub async fn defragment(caller: &Caller<impl Host>, _: DefragmentRequest) -> Result<DefragmentResponse> {
    caller.permit_administration().await?;
    defragment_backend(caller.host()).await?;
    Ok(DefragmentResponse::default())
}

/// The hash of the history up to a revision.
pub async fn hash_kv(caller: &Caller<impl Host>, request: HashKvRequest) -> Result<HashKvResponse> {
    caller.permit_administration().await?;
    let answer = hash_for(caller.host(), Some(&caller.account), request.revision).await?;
    Ok(HashKvResponse {
        header: Some(caller.header().at(caller.view()?.state.store.revision())),
        hash: answer.hash,
        compact_revision: answer.compact_revision,
        hash_revision: answer.hash_revision,
    })
}

/// The hash of the history up to `revision`, 0 being the newest. For the revision of a recent compaction it returns the
/// hash that was computed during that compaction, so that members can still compare it.
///
/// # Errors
/// The revision is compacted or in the future, or the backend is corrupt.
pub async fn hash_at(host: &impl Host, revision: i64) -> Result<HashAnswer> {
    hash_for(host, None, revision).await
}

async fn hash_for(host: &impl Host, account: Option<&Account>, revision: i64) -> Result<HashAnswer> {
    let mut restarts = Restarts::default();
    loop {
        let view = host.view()?;
        if let Some(kept) = view.compaction_hashes.iter().find(|kept| kept.revision == revision) {
            let CompactionHash { revision, compact_revision, hash } = *kept;
            return Ok(HashAnswer { hash, compact_revision, hash_revision: revision });
        }
        let began = host.now();
        match run_hash(host, account, view, revision).await {
            Ok(answer) => {
                host.record(Event::HistoryHashed(host.since(began)));
                return Ok(answer);
            }
            Err(error) => restarts.after(host, error).await?,
        }
    }
}

async fn run_hash(
    host: &impl Host,
    account: Option<&Account>,
    view: Arc<View>,
    revision: i64,
) -> mvcc::Result<HashAnswer> {
    let store = view.state.store.clone();
    drop(view);
    scan::run(host, account, store.clone(), HashRead::new(store, revision)?).await
}

/// Defragments the backend, without a timeout.
///
/// # Errors
/// UNKNOWN with the cause, as in etcd; the file is unchanged then.
pub async fn defragment_backend(host: &impl Host) -> Result<()> {
    read::submit_idempotent(host, &Submission::Defragment).await?;
    Ok(())
}

/// The view whose backend file is sent as a snapshot: it holds everything applied before the request (contract C8).
///
/// It first waits for a compaction in progress, however long, because the file still has the values that this removes.
/// Meanwhile it calls `on_wait` every few seconds, so that the client can be told that the member is working.
pub async fn snapshot(caller: &Caller<impl Host>, mut on_wait: impl FnMut(&View)) -> Result<Arc<View>> {
    caller.permit_administration().await?;
    let (compacted, mut told_at) = (caller.view()?.state.store.compact_revision(), caller.now());
    loop {
        read::flush(caller.host()).await?;
        let view = caller.view()?;
        if compacted <= finished_compaction(&view)? {
            return Ok(view);
        }
        if caller.since(told_at) >= WAIT_NOTICE_INTERVAL {
            on_wait(&view);
            told_at = caller.now();
        }
        drop(view);
        caller.sleep(COMPACTION_POLL).await;
    }
}

/// The revision of the last compaction that the backend file has finished; 0 if there is none.
fn finished_compaction(view: &View) -> Result<i64> {
    let meta = view.state.store.data().file().root.bucket(backend::Bucket::Meta.name().as_bytes());
    let stored = meta.map(|meta| meta.get(backend::META_FINISHED_COMPACT)).transpose();
    let stored = stored.map_err(|error| mvcc::Error::from(backend::Error::from(error)))?.flatten();
    Ok(stored.and_then(|key| types::Revision::from_key(&key)).map_or(0, |(revision, _)| revision.main))
}

/// Well below the 45 s after which `etcdctl snapshot save` gives up.
const WAIT_NOTICE_INTERVAL: Duration = Duration::from_secs(5);
const COMPACTION_POLL: Duration = Duration::from_millis(50);

/// Lists, raises or disarms alarms.
pub async fn alarm(caller: &Caller<impl Host>, request: AlarmRequest) -> Result<Answer> {
    if request.action() == AlarmAction::Get {
        caller.permit_any_user().await?;
    } else {
        caller.permit_administration().await?;
        crate::standby::reject_standby(caller.host())?;
        if (Alarm { member: request.member_id, kind: request.alarm }).is_seal() {
            return Err(crate::standby::refusal("this member ID is reserved for etcdctl standby switchover"));
        }
    }
    caller.propose(Command::Alarm, &request).await
}

/// Transfers the leadership and waits until the target leads; only the client's deadline limits the wait.
pub async fn move_leader(
    caller: &Caller<impl Host>,
    request: MoveLeaderRequest,
) -> Result<MoveLeaderResponse> {
    caller.permit_administration().await?;
    let view = caller.view()?;
    if view.leader != Some(caller.settings().id) {
        return Err(error::NOT_LEADER.into());
    }
    let target = view.state.cluster.member(MemberId(request.target_id));
    if target.is_none_or(|member| member.is_learner) {
        return Err(error::BAD_TRANSFEREE.into());
    }
    let target = MemberId(request.target_id);
    if target != caller.settings().id {
        drop(view);
        caller.record(Event::TransferStarted(target));
        let began = caller.now();
        caller.transfer_leader(target);
        let mut leader = caller.leader();
        while leader != Some(target) {
            caller.leader_change(leader).await;
            leader = caller.leader();
        }
        caller.record(Event::TransferFinished(target, caller.since(began)));
    }
    // The response has no header.
    Ok(MoveLeaderResponse::default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_printed_as_go_prints_messages() {
        let check = |member, kind, text: &str| assert_eq!(alarm_text(&Alarm { member, kind }), text);
        check(7, 1, "memberID:7 alarm:NOSPACE");
        check(0, 2, "alarm:CORRUPT");
        check(7, 5, "memberID:7 alarm:5");
    }
}
