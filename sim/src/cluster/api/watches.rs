//! Clients of Watch and Observe: slow, impatient for progress, and losing their permission.

use super::World;
use super::client::{Client, PASSWORD, send};
use super::rbac::{add_user_with_role, grant};
use super::watch_stream::{FORBIDDEN, WatchStream, check_permitted};
use super::world::Phase;
use crate::request::put_of;
use bytes::Bytes;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::v3electionpb::{LeaderRequest, LeaderResponse};
use service::observe::observe;
use service::queue::{prefix_end, prefix_of};
use service::wait::unless;
use service::{Clock, Error, Result, auth, kv};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Values that together exceed what the hub buffers of one revision.
const LARGE_VALUES: (usize, usize) = (6, 900 << 10);

/// Follows the keys of the KV clients; the stream judges what arrives.
pub async fn follow(world: Rc<World>) {
    while world.next_turn(1000).await {
        // A stream does not report that its token has become invalid.
        let mut client = Client::with_password(&world, "app");
        let Ok(stream) = WatchStream::open(&mut client, 1 << world.below(4)).await else { continue };
        let mut created = 0;
        while !stream.is_closed() && world.think(200).await && world.below(30) > 0 {
            match world.below(8) {
                draw if draw == 0 || created == 0 => stream.send(create(&world, &mut created)),
                1 => stream.send(RequestUnion::CancelRequest(pb::WatchCancelRequest {
                    watch_id: world.below(created).cast_signed(),
                })),
                2 | 3 => stream.send(progress()),
                _ => {}
            }
            for response in std::iter::from_fn(|| stream.try_next()).take(1 << world.below(5)) {
                if !response.events.is_empty() {
                    world.reach("watch event");
                }
            }
        }
    }
}

/// Keeps a stream without watchers open, which may require a leader.
pub async fn idle(world: Rc<World>) {
    let mut client = Client::with_certificate(&world, "root");
    while world.next_turn(1000).await {
        let Ok(stream) = WatchStream::open(&mut client, 1).await else { continue };
        while !stream.is_closed() && world.think(1000).await && world.below(40) > 0 {}
    }
}

fn create(world: &World, created: &mut u64) -> RequestUnion {
    *created += 1;
    let floor = world.history.borrow().floor();
    let start_revision = world.pick([0, 0, 1, (floor - 20).max(1), floor + 5]).unwrap_or(0);
    RequestUnion::CreateRequest(pb::WatchCreateRequest {
        key: format!("k{}", world.below(8)).into(),
        range_end: world.pick(["", "l"]).unwrap_or_default().into(),
        start_revision,
        progress_notify: world.below(2) == 0,
        ..pb::WatchCreateRequest::default()
    })
}

fn progress() -> RequestUnion {
    RequestUnion::ProgressRequest(pb::WatchProgressRequest {})
}

/// An anonymous watcher gets nothing that is written after `AuthEnable`.
pub async fn enable_auth(root: &mut Client) -> Result<()> {
    let stream = WatchStream::open(&mut Client::anonymous(&root.world), 4).await?;
    let key = prefix_of(b"secret");
    let is_created = stream.create(watch_of(&key)).await.is_some();
    let enable =
        async |root: &mut Client| send!(root, "AuthEnable", auth::enable, pb::AuthEnableRequest {}).map(drop);
    assert!(is_created, "nothing fails during the setup");
    revoke_watcher(root, &stream, &key, enable).await
}

/// A new user watches or observes a prefix, and loses its permission in one of four ways, or gets another password. Then root writes there.
pub async fn revocation(root: &mut Client, name: &str) -> Result<()> {
    let (world, prefix) = (root.world.clone(), prefix_of(name.as_bytes()));
    let mut user = add_reader(root, name, &prefix).await?;
    let has_password = world.below(3) == 0;
    if has_password {
        user = Client::with_password(&world, name);
        user.log_in().await?;
    }
    let mut old = user.clone();
    let revoke = async |root: &mut Client| {
        if !has_password {
            return revoke_any_way(root, name, &prefix).await;
        }
        let change = pb::AuthUserChangePasswordRequest {
            name: name.into(),
            password: PASSWORD.into(),
            ..Default::default()
        };
        send!(root, "UserChangePassword", auth::user_change_password, change)?;
        world.reach("changed password of a watcher");
        // This RPC takes an old auth revision, and is linearizable.
        if send!(old, "UserGet", auth::user_get, pb::AuthUserGetRequest { name: name.into() }).is_ok() {
            world.violate(format!("a token of {name} outlives its password"));
        }
        Ok(())
    };
    if world.below(3) == 0 {
        put(root, &prefix, "proclaimed").await?;
        return revoke_observer(root, user, name, revoke).await;
    }
    let stream = WatchStream::open(&mut user, 1 << world.below(4)).await?;
    if stream.create(watch_of(&prefix)).await.is_none() {
        return Ok(());
    }
    revoke_watcher(root, &stream, &prefix, revoke).await
}

/// A deletion whose events are too large to buffer, for two watchers. One loses its permission while it reads them.
pub async fn large_revision(world: Rc<World>) {
    let (mut root, prefix) = (Client::with_certificate(&world, "root"), prefix_of(b"large"));
    let steps = async {
        let mut user = add_reader(&mut root, "large", &prefix).await?;
        let (count, bytes) = LARGE_VALUES;
        for number in 0..count {
            put(&mut root, &format!("large/{number}").into(), &"v".repeat(bytes)).await?;
        }
        let (revoked, kept) =
            (WatchStream::open(&mut user, 4).await?, WatchStream::open(&mut root, 4).await?);
        let start_revision = put(&mut root, &"large".into(), "before").await? + 1;
        let request = pb::WatchCreateRequest { prev_kv: true, start_revision, ..watch_of(&prefix) };
        if revoked.create(request.clone()).await.is_none() || kept.create(request).await.is_none() {
            return Ok(());
        }
        send!(root, "DeleteRange", kv::delete_range, &super::bulk::delete(&prefix, false))?;
        // By then both responses have begun.
        world.executor.sleep(Duration::from_millis(150)).await;
        revoke_any_way(&mut root, "large", &prefix).await?;
        if kept.await_response(|response| response.events.len() == count).await.is_none() {
            world.violate("a permitted watcher does not get a large revision".to_owned());
        }
        drop(kept);
        revoke_watcher(&mut root, &revoked, &prefix, async |_| Ok(())).await
    };
    // Alarms and limits may reject any step.
    let _ = steps.await;
}

async fn add_reader(root: &mut Client, name: &str, prefix: &Bytes) -> Result<Client> {
    add_user_with_role(root, name).await?;
    grant(root, name, prefix.clone(), prefix_end(prefix)).await?;
    // Or the member that it picks may not know the grant yet.
    root.world.think(50).await;
    Ok(Client::with_certificate(&root.world, name))
}

async fn revoke_any_way(root: &mut Client, name: &str, prefix: &Bytes) -> Result<()> {
    let name = || name.to_owned();
    match root.world.below(4) {
        0 => send!(root, "UserDelete", auth::user_delete, pb::AuthUserDeleteRequest { name: name() }),
        1 => send!(root, "RoleDelete", auth::role_delete, pb::AuthRoleDeleteRequest { role: name() }),
        2 => {
            let request = pb::AuthUserRevokeRoleRequest { name: name(), role: name() };
            send!(root, "UserRevokeRole", auth::user_revoke_role, request)
        }
        _ => {
            let (key, range_end) = (prefix.clone(), prefix_end(prefix));
            let request = pb::AuthRoleRevokePermissionRequest { role: name(), key, range_end };
            send!(root, "RoleRevokePermission", auth::role_revoke_permission, request)
        }
    }
    .map(drop)
}

/// Revokes and writes while the client of `stream` keeps requesting progress.
async fn revoke_watcher(
    root: &mut Client,
    stream: &WatchStream,
    key: &Bytes,
    revoke: impl AsyncFnOnce(&mut Client) -> Result<()>,
) -> Result<()> {
    let (world, is_cancelled) = (root.world.clone(), Cell::new(false));
    let phase = world.phase();
    let writes = async {
        revoke(root).await?;
        // A member that has not applied `AuthEnable` proposes it without a user.
        let _may_fail = put(root, key, FORBIDDEN).await;
        for _ in 0..20 {
            if is_cancelled.get() || stream.is_closed() {
                return Ok(());
            }
            world.executor.sleep(Duration::from_millis(50)).await;
        }
        if matches!(phase, Phase::Setup | Phase::Calm) {
            world.violate(format!("the watcher of {key:?} is not cancelled after its revocation"));
        }
        Ok(())
    };
    let reads = async {
        for round in 0..u64::MAX {
            stream.send(progress());
            world.think(2 + round / 4).await;
            if std::iter::from_fn(|| stream.try_next()).any(|response| response.canceled) {
                is_cancelled.set(true);
                world.reach("revoked watcher");
            }
        }
    };
    unless(writes, reads).await.expect("the client reads for ever")
}

async fn revoke_observer(
    root: &mut Client,
    mut user: Client,
    name: &str,
    revoke: impl AsyncFnOnce(&mut Client) -> Result<()>,
) -> Result<()> {
    let (world, request) = (root.world.clone(), LeaderRequest { name: name.to_owned().into() });
    let caller = user.call("Observe", async |caller| Ok(caller.clone())).await?;
    let send = |response: LeaderResponse| {
        world.reach("proclamation");
        response.kv.iter().try_for_each(check_permitted)
    };
    let reads = async {
        match caller.run(Box::pin(observe(&caller, &request, async || _ = world.think(20).await, send))).await
        {
            Some(Ok(what)) => world.violate(what),
            Some(Err(error)) if error == service::api::error::PERMISSION_DENIED => {
                world.reach("revoked observer")
            }
            _ => {}
        }
        std::future::pending().await
    };
    let writes = async {
        world.think(100).await;
        revoke(root).await?;
        put(root, &prefix_of(name.as_bytes()), FORBIDDEN).await?;
        world.think(500).await;
        Ok::<_, Error>(())
    };
    unless(writes, reads).await.expect("the client reads for ever")
}

fn watch_of(prefix: &Bytes) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest { key: prefix.clone(), range_end: prefix_end(prefix), ..Default::default() }
}

/// Returns the revision. All values of a run differ.
async fn put(root: &mut Client, key: &Bytes, value: &str) -> Result<i64> {
    let request = put_of(key.clone(), format!("{value}{}", root.world.serial()));
    Ok(send!(root, "Put", kv::put, &request, |_, _| {})?.revision)
}
