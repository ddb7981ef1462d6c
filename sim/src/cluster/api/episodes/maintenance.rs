//! Snapshots, hashes, compaction and defragmentation as a client sees them, and the corruption checks.

use super::{alarms, any_voter, fresh_name, same, sleep_ms, succeeds, voting_hosts, wrong, yields};
use crate::cluster::api::client::Client;
use crate::cluster::api::host::SimHost;
use crate::cluster::api::kv::get;
use crate::request::put_of;
use bytes::Bytes;
use proto::etcdserverpb::{self as pb, AlarmType};
use service::api::error;
use service::{Caller, Host, Result, corruption, kv, maintenance, read};
use std::rc::Rc;

/// Many pages, which a defragmentation must return.
const BALLAST_BYTES: usize = 96 << 10;

/// Sends Snapshot or Hash. Each covers everything that its member had applied before the request (contract C8).
pub async fn read_backend(root: &mut Client, host: &Rc<SimHost>) -> Result<()> {
    let method = if root.world.below(3) == 0 { "Hash" } else { "Snapshot" };
    let read = async |caller: &Caller<SimHost>| {
        let applied = caller.view()?.state.applied.0;
        let view = match method {
            "Hash" => maintenance::hash(caller, pb::HashRequest {}).await.and_then(|_| caller.view())?,
            _ => maintenance::snapshot(caller, |_| {}).await?,
        };
        match crate::file_checks::consistent_index(&view.state.store.data().file().root) {
            Ok(index) if index < applied => Err(wrong(
                &caller.world,
                format!("{method} ends at entry {index}, and {applied} was applied before"),
            )),
            _ => Ok(()),
        }
    };
    root.call_at(host, method, read).await
}

/// Status describes the member's newest view.
pub async fn checked_status(caller: &Caller<SimHost>) -> Result<pb::StatusResponse> {
    let (status, view) = (maintenance::status(caller, pb::StatusRequest {}).await?, caller.view()?);
    let is_learner = view.state.cluster.member(caller.settings().id).is_some_and(|own| own.is_learner);
    let found =
        (status.leader, status.raft_term, status.raft_index, status.raft_applied_index, status.is_learner);
    let expected =
        (view.leader.unwrap_or_default().0, view.term.0, view.commit.0, view.state.applied.0, is_learner);
    same(&caller.world, "the leader, term, commit and applied index, and role in a status", found, expected)?;
    let alarms = status.errors.iter().filter(|error| error.contains("alarm:")).count();
    same(&caller.world, "the alarms in a status", alarms, view.state.alarms.len()).map(|()| status)
}

/// Compacts at `revision` through `host`. The responses so far are compared with the history first.
async fn compact(root: &mut Client, host: &Rc<SimHost>, revision: i64) -> Result<()> {
    let compact = async |caller: &Caller<SimHost>| {
        let view = read::linearizable_view(caller.host()).await?;
        caller.world.history.borrow().verify(&view).map_err(|what| wrong(&caller.world, what))?;
        drop(view);
        kv::compact(caller, &pb::CompactionRequest { revision, physical: true }).await.map(drop)
    };
    root.call_at(host, "Compact", compact).await
}

pub async fn run(mut root: Client) -> Result<()> {
    let (world, key, host) =
        (root.world.clone(), Bytes::from(fresh_name(&root.world)), any_voter(&root.world)?);
    let old = succeeds!(root, "Put", super::put, &put_of(key.clone(), vec![7; BALLAST_BYTES]))?.revision;
    let put = put_of(key.clone(), "");
    let new = root.call_at(&host, "Put", async |caller| super::put(caller, &put).await).await?.revision;
    read_backend(&mut root, &host).await?;
    let mut hashes = Vec::new();
    for revision in [old, old, new] {
        let found = root.expect("HashKV", None, async |caller| {
            read::linearizable_view(caller.host()).await?;
            maintenance::hash_kv(caller, pb::HashKvRequest { revision }).await
        });
        let found = found.await?.unwrap_or_default();
        same(&world, "the revision of a hash", found.hash_revision, revision)?;
        hashes.push(found.hash);
    }
    let equal = (hashes[0] == hashes[1], hashes[1] == hashes[2]);
    same(&world, "hashes are equal at one revision, and at two", equal, (true, false))?;

    compact(&mut root, &host, new).await?;
    // Members compare the hash from before the compaction.
    let request = pb::HashKvRequest { revision: new };
    let found =
        root.call_at(&host, "HashKV", async |caller| maintenance::hash_kv(caller, request).await).await?;
    same(&world, "the hash at a compaction", (found.hash, found.compact_revision < new), (hashes[2], true))?;
    let again = pb::CompactionRequest { revision: new, physical: false };
    yields!(root, "Compact", kv::compact, &again, error::COMPACTED)?;
    for (revision, expected) in [(new - 1, Some(error::COMPACTED)), (new, None)] {
        let request = pb::RangeRequest { revision, ..get(key.clone()) };
        root.expect("Range", expected, async |caller| kv::range(caller, &request, 0).await).await?;
    }
    let status = root.call_at(&host, "Defragment", async |caller| {
        maintenance::defragment(caller, pb::DefragmentRequest {}).await?;
        maintenance::status(caller, pb::StatusRequest {}).await
    });
    let pb::StatusResponse { db_size, db_size_in_use, .. } = status.await?;
    if !(0..BALLAST_BYTES as i64 / 2).contains(&(db_size - db_size_in_use)) {
        return Err(wrong(
            &world,
            format!("{db_size_in_use} of {db_size} bytes are in use after a defragmentation"),
        ));
    }
    Ok(())
}

/// One member returns wrong hashes. Each check finds that, and names that member alone.
pub async fn find_corruption(mut root: Client) -> Result<()> {
    let (world, hosts) = (root.world.clone(), voting_hosts(&root.world));
    let [host, victim, rest @ ..] = &hosts[..] else { return Err(error::NO_LEADER.into()) };
    let (put, alarm) = (put_of(fresh_name(&world), ""), (victim.settings().id.0, AlarmType::Corrupt));
    let revision = succeeds!(root, "Put", super::put, &put)?.revision;
    compact(&mut root, host, revision).await?;
    sleep_ms(&world, 500).await;
    let has_hash = |host: &Rc<SimHost>| {
        host.view().is_ok_and(|view| view.compaction_hashes.last().is_some_and(|it| it.revision == revision))
    };
    let has_majority = !rest.is_empty() && world.hosts.borrow().values().all(has_hash);
    succeeds!(root, "Put", super::put, &put)?;
    sleep_ms(&world, 200).await;
    world.has_wrong_hashes.set(Some(victim.settings().id));
    let checked = root.call_at(host, "corruption check", async |caller| {
        let is_consistent = corruption::check_at_start(caller.host(), drop).await?;
        same(&world, "a member with another hash than its peer starts", is_consistent, false)?;
        match has_majority && world.below(2) == 0 {
            true => corruption::check_compactions(caller.host(), drop).await,
            false => corruption::check_data(caller.host(), drop).await,
        }
    });
    let checked = checked.await;
    world.has_wrong_hashes.set(None);
    checked?;
    same(&world, "the alarms after a corruption check", alarms::list(&mut root).await?, [alarm].into())?;
    alarms::set(&mut root, alarm, false).await
}
