//! Starts the cluster and loads its objects, leaving no cost of the load to the measurement.

use std::fs::File;
use std::path::Path;
use std::rc::Rc;

use anyhow::Context;
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, DeleteRangeResponse, PutRequest, TxnRequest, TxnResponse};

use super::constants::LEADER;
use super::endpoints::{TXN, current_revision};
use super::workload::{Name, Object, Workload};
use crate::harness::client::Client;
use crate::harness::cluster::leader;
use crate::harness::dataset::wait_for_index_file;
use crate::harness::disk::wait_for_disk;
use crate::harness::pki::Pki;
use crate::harness::requests::operation;
use crate::harness::run::Run;
use crate::harness::server::{NO_FSYNC, Server, Setting, THREE};
use crate::harness::target::{Target, runtime};

/// An object and the revision at which it was loaded.
pub(super) type Loaded = (Name, i64);

/// Returns the members with the leader at [`LEADER`]. The certificates are written to `directory`.
pub(super) fn cluster(
    run: &Run<'_>,
    directory: &Path,
    workload: &Workload,
) -> anyhow::Result<(Vec<Server>, Vec<Loaded>)> {
    let flags = [
        &format!("--snapshot-count={SNAPSHOT_COUNT}"),
        "--watch-progress-notify-interval=5s",
        "--quota-backend-bytes=8589934592",
        NO_FSYNC,
    ];
    let mut members = run.start(&Setting { pki: Some(&Pki::create(directory)?), flags: &flags, ..THREE })?;
    settle(&mut members)?;
    let loaded = runtime()?.block_on(load(&members[LEADER].target, workload)).context("load the objects")?;
    settle(&mut members)?;
    if !run.extent.is_short {
        runtime()?.block_on(force_raft_snapshot(&members[LEADER].target))?;
        settle(&mut members)?;
        wait_for_index_file(&members[LEADER].member_dir());
    }
    members.iter_mut().rev().try_for_each(Server::stop)?;
    rustix::fs::syncfs(File::open(directory)?)?;
    members.iter_mut().try_for_each(Server::start_with_fsync)?;
    settle(&mut members)?;
    // The members have purged the WAL of the load meanwhile.
    rustix::fs::syncfs(File::open(directory)?)?;
    wait_for_disk(run.extent)?;
    Ok((members, loaded))
}

pub(super) async fn revision(target: &Target) -> anyhow::Result<i64> {
    current_revision(&Client::connect(target).await?).await
}

/// Waits until all members have applied what is committed, and moves the leader to [`LEADER`].
fn settle(members: &mut [Server]) -> anyhow::Result<()> {
    members.iter_mut().try_for_each(Server::wait_until_it_serves)?;
    members.swap(LEADER, leader(members)?);
    Ok(())
}

async fn load(target: &Target, workload: &Workload) -> anyhow::Result<Vec<Loaded>> {
    let (client, objects) = (Client::connect(target).await?, workload.objects());
    let batches = stream::iter(objects.chunks(BATCH_OBJECTS)).map(|batch| load_batch(&client, batch));
    batches.buffered(BATCHES_IN_FLIGHT).try_concat().await
}

async fn load_batch(client: &Client, batch: &[Rc<Object>]) -> anyhow::Result<Vec<Loaded>> {
    let put = |name: Name| PutRequest { key: name.key(), value: name.value(0), ..PutRequest::default() };
    let success = batch.iter().map(|object| operation(Request::RequestPut(put(object.name)))).collect();
    let response: TxnResponse = client.unary(TXN, &TxnRequest { success, ..TxnRequest::default() }).await?;
    let revision = response.header.context("a response without a header")?.revision;
    for object in batch {
        *object.mod_revision.lock().await = revision;
    }
    Ok(batch.iter().map(|object| (object.name, revision)).collect())
}

/// Appends small entries that change nothing. Otherwise a restart would read the whole load from the WAL into memory.
async fn force_raft_snapshot(target: &Target) -> anyhow::Result<()> {
    let client = Client::connect(target).await?;
    let request = DeleteRangeRequest { key: "absent".into(), ..DeleteRangeRequest::default() };
    let delete = async |_| {
        client.unary::<DeleteRangeResponse>("etcdserverpb.KV/DeleteRange", &request).await.map(drop)
    };
    stream::iter(0..=SNAPSHOT_COUNT).map(delete).buffer_unordered(DELETES_IN_FLIGHT).try_collect().await
}

/// kubeadm's value.
const SNAPSHOT_COUNT: usize = 10_000;
const BATCH_OBJECTS: usize = 100;
const BATCHES_IN_FLIGHT: usize = 6;
const DELETES_IN_FLIGHT: usize = 100;
