//! Writes under a prefix with a quota, through any member (`docs/sharing.md`).
//!
//! No write within the quota is rejected, however far its member lags. A member that has caught up admits none beyond it.

use super::{any_voter, same, sleep_ms, succeeds, wrong};
use crate::cluster::api::client::Client;
use crate::cluster::api::host::SimHost;
use crate::request::{put_of, txn_of};
use crate::usage::{LIMITED, LIMITS};
use admission::prefix::Resource;
use proto::etcdserverpb::{self as pb, request_op::Request};
use service::{Caller, Error, Host, Result, kv, read};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use types::ServerError;

/// The length of each key with its value.
type Model = BTreeMap<String, usize>;
/// What a record has beyond those is between these.
const OVERHEAD_BYTES: [usize; 2] = [8, 20];

pub async fn run(mut root: Client) -> Result<()> {
    let world = root.world.clone();
    if any_voter(&world)?.view()?.state.store.ledger().is_none() {
        return Ok(());
    }
    let fresh = || LIMITED.replace('*', &world.serial().to_string());
    let (prefix, mut model) = (fresh(), Model::new());
    for _ in 0..14 {
        let (mut after, mut operations) = (model.clone(), Vec::new());
        let first = world.below(7);
        for number in first..=first + world.below(2) {
            // The last keys are leases of Kubernetes.
            let key = format!("{prefix}{}{number}", if number >= 6 { "leases/" } else { "" });
            if world.below(4) == 0 {
                after.remove(&key);
                operations.push(Request::RequestDeleteRange(pb::DeleteRangeRequest {
                    key: key.into(),
                    ..Default::default()
                }));
            } else {
                let value = vec![7; [1, 150, 300][world.below(3) as usize]];
                after.insert(key.clone(), key.len() + value.len());
                operations.push(Request::RequestPut(put_of(key, value)));
            }
        }
        if write(&mut root, operations, &model, &after).await? {
            model = after;
        }
    }
    if world.is_quiet.get() { burst(&mut root, &fresh()).await } else { Ok(()) }
}

/// Returns whether it was applied.
async fn write(root: &mut Client, operations: Vec<Request>, before: &Model, after: &Model) -> Result<bool> {
    let (world, is_exact) = (root.world.clone(), Cell::new(false));
    let method = if let [Request::RequestPut(_)] = &operations[..] { "Put" } else { "Txn" };
    let send = async |caller: &Caller<SimHost>| {
        let ledger = || caller.view().ok()?.state.store.ledger().cloned();
        let has_caught_up = world.below(2) == 0 && read::linearizable_view(caller.host()).await.is_ok();
        let counted = ledger().filter(|ledger| has_caught_up && ledger.is_counted());
        let result = match &operations[..] {
            [Request::RequestPut(put)] => super::put(caller, put).await,
            _ => kv::txn(caller, &txn_of(operations.clone()).into()).await,
        };
        is_exact.set(counted.zip(ledger()).is_some_and(|(old, new)| Arc::ptr_eq(&old, &new)));
        result
    };
    // Puts of leases are not checked, but count afterwards.
    let mut checked = after.clone();
    for (key, len) in after.iter().filter(|(key, _)| key.contains("leases/")) {
        match before.get(key) {
            Some(old) if old == len => {}
            Some(old) => drop(checked.insert(key.clone(), *old)),
            None => drop(checked.remove(key)),
        }
    }
    let [must_fail, may_fail] =
        [0, 1].map(|bound| exceeds(before, &checked, OVERHEAD_BYTES[bound], bound == 1));
    match root.call(method, send).await {
        Ok(_) if must_fail && is_exact.get() => {
            Err(wrong(&world, format!("{before:?} has grown to {after:?}")))
        }
        Ok(_) => {
            world.reach("write within its quota");
            Ok(true)
        }
        Err(error) if is_over_quota(&error) && may_fail => {
            world.reach("write over its quota");
            Ok(false)
        }
        Err(error) if is_over_quota(&error) => {
            Err(wrong(&world, format!("{before:?} to {after:?}: {error}")))
        }
        Err(error) => Err(error),
    }
}

/// Whether the change grows the prefix beyond a limit. With `is_doubtful`, whether the sizes of the records' numbers may make it so.
fn exceeds(before: &Model, after: &Model, overhead: usize, is_doubtful: bool) -> bool {
    let bytes = |model: &Model| model.values().map(|len| (len + overhead) as i64).sum::<i64>();
    let keys = |model: &Model| model.len() as i64;
    let has_new_key = after.keys().any(|key| !before.contains_key(key));
    let has_longer_key = after.iter().any(|(key, len)| before.get(key).is_none_or(|old| len > old));
    let doubt = if has_new_key { OVERHEAD_BYTES[1] as i64 } else { 0 };
    let growth = bytes(after) - bytes(before) + if is_doubtful { doubt } else { -doubt };
    has_longer_key && growth > 0 && Some(bytes(after)) > LIMITS[Resource::Bytes]
        || keys(after) > keys(before) && Some(keys(after)) > LIMITS[Resource::Keys]
}

fn is_over_quota(error: &Error) -> bool {
    error.server_error() == Some(ServerError::PrefixQuota)
}

/// Concurrent puts through one member fill the quota exactly.
async fn burst(root: &mut Client, prefix: &str) -> Result<()> {
    const PUTS: usize = 12;
    let (world, host, results) =
        (root.world.clone(), any_voter(&root.world)?, Rc::new(RefCell::new(Vec::new())));
    let ledger = || host.view().ok()?.state.store.ledger().cloned();
    let before = ledger();
    for number in 0..PUTS {
        let (mut client, host, results) = (root.clone(), host.clone(), results.clone());
        let put = put_of(format!("{prefix}{number}"), "");
        world.executor.spawn(async move {
            let result = client.call_at(&host, "Put", async |caller| super::put(caller, &put).await).await;
            results.borrow_mut().push(result.map(drop));
        });
    }
    while results.borrow().len() < PUTS {
        sleep_ms(&world, 50).await;
    }
    let results = results.take();
    if let Some(Err(error)) = results.iter().find(|it| it.as_ref().is_err_and(|error| !is_over_quota(error)))
    {
        return Err(error.clone());
    }
    // A new ledger knows no claim of the old one.
    if before.zip(ledger()).is_some_and(|(old, new)| Arc::ptr_eq(&old, &new)) {
        let admitted = results.iter().filter(|result| result.is_ok()).count() as i64;
        same(&world, "the keys after a burst", Some(admitted), LIMITS[Resource::Keys])?;
        world.reach("burst at a quota");
    }
    let all = pb::DeleteRangeRequest {
        key: prefix.to_owned().into(),
        range_end: format!("{prefix}~").into(),
        prev_kv: false,
    };
    succeeds!(root, "DeleteRange", kv::delete_range, &all).map(drop)
}
