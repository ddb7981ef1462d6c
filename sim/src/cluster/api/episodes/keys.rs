//! Every option of the KV and Lease services on a few keys, against [`Model`].

use super::watchers::Watchers;
use super::{decode, fresh_name, same, succeeds, wrong, yields};
use crate::cluster::api::World;
use crate::cluster::api::client::Client;
use crate::model::Model;
use crate::request::{Request, put_of, txn_of};
use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::{self as pb, request_op::Request as Operation};
use service::api::{ApiError, error};
use service::keep_alive::KeepAlive;
use service::queue::{prefix_end, prefix_of};
use service::range_stream::range_stream;
use service::{Error, Result, kv, lease, read};
use std::cell::RefCell;
use std::rc::Rc;

/// More than the first chunk of a RangeStream.
const KEYS: u64 = 12;
const REQUESTS: u64 = 30;
/// Beyond the end of the run.
const TTL: i64 = 3600;

struct Keys {
    world: Rc<World>,
    prefix: Bytes,
    leases: [i64; 2],
    model: Model,
    /// The revision of the first write.
    first: i64,
}

pub async fn run(mut root: Client) -> Result<()> {
    let world = root.world.clone();
    let (prefix, leases) =
        (prefix_of(fresh_name(&world).as_bytes()), [(); 2].map(|()| world.serial() as i64));
    let mut keys = Keys { world: world.clone(), prefix, leases, model: Model::default(), first: 0 };
    let puts = (0..KEYS).map(|number| Operation::RequestPut(put_of(keys.key(number), keys.value())));
    keys.write(&mut root, Request::Txn(txn_of(puts))).await?;
    keys.first = keys.model.revision();
    let mut watchers = Watchers::open(&mut root, &keys.prefix, keys.first).await?;
    keys.grant(&mut root, leases[0]).await?;
    for _ in 0..REQUESTS {
        let lease = leases[world.below(2) as usize];
        match world.below(20) {
            0..5 => keys.write(&mut root, Request::Put(keys.put())).await,
            5 => keys.write(&mut root, Request::Delete(keys.delete())).await,
            6..12 => keys.write(&mut root, Request::Txn(keys.txn(2, world.below(3) == 0))).await,
            12..15 => keys.read(&mut root).await,
            15 => keys.stream(&mut root).await,
            16 => keys.grant(&mut root, lease).await,
            17 if world.below(2) == 0 => keys.revoke(&mut root, lease).await,
            _ => keys.inspect(&mut root, lease).await,
        }?;
        watchers.step();
    }
    for lease in leases {
        keys.revoke(&mut root, lease).await?;
    }
    let (key, range_end) = keys.all();
    keys.write(&mut root, Request::Delete(pb::DeleteRangeRequest { key, range_end, prev_kv: true })).await?;
    watchers.verify(&keys.model).await
}

/// The requests, and what they must return.
impl Keys {
    async fn write(&mut self, root: &mut Client, request: Request) -> Result<()> {
        let mut trial = self.model.clone();
        let expected = match &request {
            Request::Txn(txn) if has_duplicate(txn) => Some(error::DUPLICATE_KEY),
            _ => trial.apply(&request).err().map(ApiError::from),
        };
        let answer = match &request {
            Request::Put(put) => yields!(root, "Put", super::put, put, expected),
            Request::Delete(delete) => yields!(root, "DeleteRange", kv::delete_range, delete, expected),
            Request::Txn(txn) => yields!(root, "Txn", kv::txn, &txn.clone().into(), expected),
            Request::Compact(_) | Request::Disarm(_) => unreachable!("other clients would notice these"),
        };
        let Some(answer) = answer? else { return Ok(()) };
        self.reach(answer.revision - (trial.revision() - self.model.revision()))?;
        let found = request.decode_answer(answer.body).map_err(Error::internal)?;
        same(&self.world, &format!("{request:?}"), Ok((answer.revision, found)), self.model.apply(&request))
    }

    /// A linearizable request has seen `revision`, which other clients have raised.
    fn reach(&mut self, revision: i64) -> Result<()> {
        if revision < self.model.revision() {
            let known = self.model.revision();
            return Err(wrong(&self.world, format!("a request after revision {known} sees {revision}")));
        }
        self.model.skip_to(revision);
        Ok(())
    }

    async fn read(&mut self, root: &mut Client) -> Result<()> {
        let world = self.world.clone();
        let mut request = pb::RangeRequest { serializable: world.below(4) == 0, ..self.range() };
        let span = (self.model.revision() - self.first + 1).cast_unsigned();
        request.revision = match world.below(8) {
            0 => i64::MAX,
            1..4 if !request.serializable => self.first + world.below(span).cast_signed(),
            _ => 0,
        };
        let expected = (request.revision == i64::MAX).then_some(error::FUTURE_REVISION);
        let found =
            root.expect("Range", expected, async |caller| kv::range(caller, &request, usize::MAX).await);
        let Some(found) = found.await? else { return Ok(()) };
        if !request.serializable {
            self.reach(found.revision)?;
        }
        let expected = self
            .model
            .range_at(&request, if request.revision > 0 { request.revision } else { found.revision });
        same(&world, &format!("{request:?}"), crate::state::response_of(&found.answer), Ok(expected))
    }

    async fn stream(&mut self, root: &mut Client) -> Result<()> {
        let ((key, range_end), limit) = (self.all(), self.world.below(2 * KEYS).cast_signed());
        let request = pb::RangeRequest { key, range_end, limit, ..Default::default() };
        let found = root.expect("RangeStream", None, async |caller| {
            let whole = RefCell::new((pb::RangeResponse::default(), 0));
            let send = |answer, revision: Option<i64>| {
                let mut chunk = crate::state::response_of(&answer).map_err(Error::internal)?;
                chunk.kvs.splice(..0, whole.take().0.kvs);
                whole.replace((chunk, revision.unwrap_or(0)));
                Ok::<(), Error>(())
            };
            range_stream(caller, &request, async || {}, send).await??;
            Ok(whole.take())
        });
        let (found, revision) = found.await?.unwrap_or_default();
        self.reach(revision)?;
        same(
            &self.world,
            &format!("the stream of {request:?}"),
            found,
            self.model.range_at(&request, revision),
        )
    }

    async fn grant(&mut self, root: &mut Client, id: i64) -> Result<()> {
        let expected = self.model.lease_keys(id).map(|_| error::LEASE_EXISTS);
        let request = pb::LeaseGrantRequest { id, ttl: TTL };
        let Some(answer) = yields!(root, "LeaseGrant", lease::grant, request, expected)? else {
            return Ok(());
        };
        self.model.grant(id);
        let granted: pb::LeaseGrantResponse = decode(answer)?;
        same(&self.world, "the ID and TTL of a grant", (granted.id, granted.ttl), (id, TTL))
    }

    async fn revoke(&mut self, root: &mut Client, id: i64) -> Result<()> {
        let (keys, request) = (self.model.lease_keys(id), pb::LeaseRevokeRequest { id });
        let expected = keys.is_none().then_some(error::LEASE_NOT_FOUND);
        let Some(answer) = yields!(root, "LeaseRevoke", lease::revoke, request, expected)? else {
            return Ok(());
        };
        self.reach(answer.revision - i64::from(keys.is_some_and(|keys| !keys.is_empty())))?;
        self.model.revoke(id);
        Ok(())
    }

    async fn inspect(&mut self, root: &mut Client, id: i64) -> Result<()> {
        let (world, keys) = (&self.world, self.model.lease_keys(id));
        if world.below(3) == 0 {
            // As in etcd, the list is that of the member that is asked.
            let listed = root.expect("LeaseLeases", None, async |caller| {
                read::linearizable_view(caller.host()).await?;
                lease::leases(caller, pb::LeaseLeasesRequest {}).await
            });
            let is_listed = listed.await?.unwrap_or_default().leases.iter().any(|lease| lease.id == id);
            return same(world, "a lease is listed", is_listed, keys.is_some());
        }
        // For an election timeout, a deposed leader may still renew a lease that its successor has revoked.
        if world.is_quiet.get() && world.below(2) == 0 {
            let renew = async |caller: &_| KeepAlive::default().renew(caller, types::LeaseId(id)).await;
            let renewed = root.expect("LeaseKeepAlive", None, renew).await?.unwrap_or_default();
            return same(world, "the TTL of a renewal", renewed.ttl, keys.map_or(0, |_| TTL));
        }
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        let mut found = succeeds!(root, "LeaseTimeToLive", lease::time_to_live, request)?;
        found.keys.sort();
        let found = (found.ttl >= 0).then_some((found.granted_ttl, found.ttl <= TTL + 1, found.keys));
        same(
            world,
            "a lease's TTL, whether the rest is within it, and keys",
            found,
            keys.map(|it| (TTL, true, it)),
        )
    }
}

/// Random requests.
impl Keys {
    fn key(&self, number: u64) -> Bytes {
        [&self.prefix[..], format!("{number:02}").as_bytes()].concat().into()
    }

    /// In no order, and often equal.
    fn value(&self) -> Bytes {
        self.world.below(6).to_string().into()
    }

    fn all(&self) -> (Bytes, Bytes) {
        (self.prefix.clone(), prefix_end(&self.prefix))
    }

    /// One key, or up to `width` of them.
    fn keys(&self, width: u64) -> (Bytes, Bytes) {
        let first = self.world.below(KEYS);
        let end = (self.world.below(3) > 0).then(|| self.key(first + self.world.below(width + 1)));
        (self.key(first), end.unwrap_or_default())
    }

    fn put(&self) -> pb::PutRequest {
        let world = &self.world;
        let (ignore_value, ignore_lease) = (world.below(8) == 0, world.below(5) == 0);
        let lease = world.pick([0, 0, self.leases[0], self.leases[0], self.leases[1]]);
        pb::PutRequest {
            key: self.key(world.below(KEYS)),
            value: if ignore_value { Bytes::new() } else { self.value() },
            lease: lease.filter(|_| !ignore_lease).unwrap_or(0),
            prev_kv: world.below(2) == 0,
            ignore_value,
            ignore_lease,
        }
    }

    fn delete(&self) -> pb::DeleteRangeRequest {
        let (key, range_end) = self.keys(3);
        pb::DeleteRangeRequest { key, range_end, prev_kv: self.world.below(2) == 0 }
    }

    fn range(&self) -> pb::RangeRequest {
        let (key, range_end) = if self.world.below(2) == 0 { self.all() } else { self.keys(KEYS) };
        let request = pb::RangeRequest { key, range_end, ..Default::default() };
        crate::traffic::with_options(
            request,
            self.first..=self.model.revision(),
            &mut self.world.rng.borrow_mut(),
        )
    }

    fn compare(&self) -> pb::Compare {
        let (world, (key, range_end)) = (&self.world, self.keys(3));
        let kv = self.model.newest_pair(&key).unwrap_or_default();
        let near = |number: i64| number + world.pick([0, 0, 1, -1]).unwrap_or(0);
        let (target, union) = match world.below(5) {
            0 => (CompareTarget::Version, TargetUnion::Version(near(kv.version))),
            1 => (CompareTarget::Create, TargetUnion::CreateRevision(near(kv.create_revision))),
            2 => (CompareTarget::Mod, TargetUnion::ModRevision(near(kv.mod_revision))),
            3 => (CompareTarget::Value, TargetUnion::Value(self.value())),
            _ => (CompareTarget::Lease, TargetUnion::Lease(near(kv.lease))),
        };
        pb::Compare {
            result: world.below(4) as i32,
            target: target as i32,
            key,
            range_end,
            target_union: Some(union),
        }
    }

    /// Its first operation is never a serializable range, so it is linearizable.
    fn txn(&self, depth: u64, is_read_only: bool) -> pb::TxnRequest {
        let world = &self.world;
        let operation = |position: u64| {
            let request = match if is_read_only { 7 } else { world.below(8) } {
                0..4 => Operation::RequestPut(self.put()),
                4 => Operation::RequestDeleteRange(self.delete()),
                5 if depth > 0 => Operation::RequestTxn(self.txn(depth - 1, false)),
                _ => Operation::RequestRange(pb::RangeRequest { serializable: position > 0, ..self.range() }),
            };
            pb::RequestOp { request: Some(request) }
        };
        pb::TxnRequest {
            compare: (0..world.below(3)).map(|_| self.compare()).collect(),
            success: (0..=world.below(3)).map(operation).collect(),
            failure: (0..world.below(3)).map(operation).collect(),
        }
    }
}

/// Whether a branch puts a key twice, or puts a key that it deletes. As in etcd, a nested transaction may delete what an earlier
/// nested one has put.
fn has_duplicate(txn: &pb::TxnRequest) -> bool {
    [&txn.success, &txn.failure].into_iter().any(|branch| {
        let operations: Vec<_> = branch.iter().flat_map(|operation| &operation.request).zip(0..).collect();
        let is_nested = |operation: &Operation| matches!(operation, Operation::RequestTxn(_));
        operations.iter().any(|&(first, at)| {
            let conflicts = |&(second, other): &(&Operation, u32)| {
                let may_delete = at < other && is_nested(first) && is_nested(second);
                let writes = |key: &Bytes| {
                    any_leaf(second, &|leaf| match leaf {
                        Operation::RequestPut(put) => put.key == key,
                        Operation::RequestDeleteRange(delete) => {
                            !may_delete && crate::model::is_inside(&delete.key, &delete.range_end, key)
                        }
                        _ => false,
                    })
                };
                at != other
                    && any_leaf(first, &|leaf| matches!(leaf, Operation::RequestPut(put) if writes(&put.key)))
            };
            matches!(first, Operation::RequestTxn(inner) if has_duplicate(inner))
                || operations.iter().any(conflicts)
        })
    })
}

fn any_leaf(operation: &Operation, holds: &dyn Fn(&Operation) -> bool) -> bool {
    let Operation::RequestTxn(txn) = operation else { return holds(operation) };
    txn.success.iter().chain(&txn.failure).flat_map(|it| &it.request).any(|it| any_leaf(it, holds))
}
