//! Shapes of the Maintenance and Cluster services.

use anyhow::ensure;
use prost::Message;
use proto::etcdserverpb as pb;

use super::case::Case;
use super::fixture::Work::{Constant, Linear};
use super::fixture::{Fixture, fixture, shape};
use super::kv;
use super::role::{BOTH, ROOT};

/// N keys.
pub(super) const DATABASE: Fixture = fixture(
    "database",
    50_000,
    kv::store_keys,
    &[
        shape("status", BOTH, Constant, 500, |case| {
            poll(case, "Maintenance/Status", |it: pb::StatusResponse| it.db_size > 0 && it.leader != 0)
        }),
        shape("alarm-list", BOTH, Constant, 500, |case| {
            poll(case, "Maintenance/Alarm", |it: pb::AlarmResponse| {
                it.header.is_some() && it.alarms.is_empty()
            })
        }),
        shape("member-list", BOTH, Constant, 500, |case| {
            poll(case, "Cluster/MemberList", |it: pb::MemberListResponse| it.members.len() == 1)
        }),
        shape("hash-kv", ROOT, Linear, 2, hash_kv),
        shape("snapshot", ROOT, Linear, 4, snapshot),
        shape("defragment", ROOT, Linear, 1, defragment),
    ],
);

/// Sends empty requests.
fn poll<R: Message + Default>(
    case: &Case,
    method: &'static str,
    is_right: fn(R) -> bool,
) -> anyhow::Result<()> {
    case.concurrently(async |_| {
        ensure!(is_right(case.client().unary(method, &()).await?), "a wrong response");
        Ok(())
    })
}

/// Each after a put, so that no earlier hash can be reused.
fn hash_kv(case: &Case) -> anyhow::Result<()> {
    let mut previous = None;
    case.serially(async |_| {
        case.root.send("KV/Put", &kv::put(kv::key(0), 0)).await?;
        let response: pb::HashKvResponse = case.root.unary("Maintenance/HashKV", &()).await?;
        ensure!(previous.replace(response.hash) != Some(response.hash), "a put left the hash unchanged");
        Ok(())
    })
}

fn snapshot(case: &Case) -> anyhow::Result<()> {
    case.serially(async |_| {
        let (mut stream, mut bytes) = (case.root.request("Maintenance/Snapshot", &()).await?, 0);
        while let Some(chunk) = stream.next::<pb::SnapshotResponse>().await? {
            bytes += chunk.blob.len();
        }
        ensure!(bytes > case.size * kv::put(kv::key(0), 0).encoded_len(), "a snapshot of {bytes} bytes");
        Ok(())
    })
}

fn defragment(case: &Case) -> anyhow::Result<()> {
    case.serially(async |_| case.root.send("Maintenance/Defragment", &()).await)?;
    ensure!(case.block_on(kv::count(&case.root, kv::PREFIX))? == case.size, "keys are missing");
    Ok(())
}
