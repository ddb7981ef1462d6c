//! The request path of the v2 API: local reads, proposals that every member can apply, and the expiry of keys.

mod capability;

pub use capability::{Capabilities, Probe, Report};
use node::Submission;
use v2api::v2store;

use crate::api::error;
use crate::wait::{all, timeout};
use crate::{Error, Host, Result, propose, read};
use apply::v2::{ALIGN, Outcome, Shared};
use membership::{Change, Member};
use prost::Message;
use std::sync::Arc;
use std::time::Duration;
use types::Code;
use v2api::v2store::{Event, Request};

/// How often the leader checks for expired keys, as in etcd.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);
/// How soon a member that has joined or restarted is probed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How often peers are probed otherwise.
const PROBE_INTERVAL: Duration = Duration::from_secs(4);

/// What v2 requests need beyond a [`Host`].
pub trait V2Host: Host {
    /// The member's v2 store.
    fn v2(&self) -> Arc<Shared>;

    /// What the member knows about its peers.
    fn capabilities(&self) -> &Capabilities;

    /// Asks the peer at `url` what it runs; `None` without a valid response.
    fn probe(&self, url: &str) -> impl Future<Output = Option<Probe>>;

    /// Nanoseconds since 1970.
    fn unix_nanos(&self) -> i64;
}

/// Executes `GET` locally, and every other method through the Raft log.
///
/// # Errors
/// The store's, or an internal error with the reason why there is no result.
pub async fn execute(host: &impl V2Host, request: Request) -> std::result::Result<Event, v2store::Error> {
    if request.method == "GET" {
        prepare_read(host, &request).await?;
        return host.v2().store().get(&request.path, request.recursive, host.unix_nanos());
    }
    let proposed = async {
        if matches!(&*request.method, "PUT" | "POST") {
            crate::overload::admit_data(host).await?;
        }
        crate::seal::admit(host).await?;
        admit(host).await?;
        let outcome = submit(host, request).await?;
        crate::seal::confirm_unsealed(host).map(|()| outcome)
    };
    let outcome = timeout(host, host.settings().request_timeout, proposed).await;
    let outcome = outcome.unwrap_or_else(|| Err(error::TIMEOUT.into())).map_err(internal)?;
    outcome?.ok_or_else(|| internal(error::UNKNOWN_METHOD.into()))
}

/// Precedes a local read or a watch, so that the first index a client sees is already that of all members.
///
/// # Errors
/// This member has lost its v2 store.
pub async fn prepare_read(host: &impl V2Host, request: &Request) -> std::result::Result<(), v2store::Error> {
    if host.v2().used_since().is_none() && host.leader().is_some() && request.path.starts_with(b"/1") {
        // A local read needs neither a quorum nor capable peers.
        let _optional = timeout(host, host.settings().election_timeout, admit(host)).await;
    }
    host.capabilities().check_own(host.settings().id, report(host)).map_err(v2store::Error::internal)
}

/// Changes the membership for `/v2/members`.
///
/// # Errors
/// Those of [`propose::change`]. As in etcd it always fails while v3 auth is enabled: a v2 request has no v3 user.
pub async fn change_membership(host: &impl Host, change: Change) -> Result<()> {
    host.view()?.state.auth.permit_administration(&crate::api::Identity::default())?;
    let changed = timeout(host, host.settings().request_timeout, propose::change(host, change));
    changed.await.ok_or(error::TIMEOUT)?
}

/// This member's response to a probe.
pub fn report(host: &impl V2Host) -> Report {
    // In this order: the store is published before the view.
    let applied = host.published().map(|view| view.state.applied).unwrap_or_default();
    let v2 = host.v2();
    Report { applied, used_since: v2.used_since(), index: v2.store().index(), checkpoint: v2.checkpoint() }
}

/// Runs for as long as the member: proposes `SYNC` when it leads and a key has expired.
pub async fn expire_keys(host: &impl V2Host) {
    loop {
        host.sleep(SYNC_INTERVAL).await;
        let time = host.unix_nanos();
        let is_due = host.v2().store().next_expiration().is_some_and(|at| at <= time);
        if is_due && host.leader() == Some(host.settings().id) {
            // The next round tries again.
            let _ = execute(host, Request { time, ..Request::new("SYNC", "") }).await;
        }
    }
}

/// Runs for as long as the member: probes the peers while they are up, if it `serves` v2 or the store was used. `save` gets
/// each new state of [`Capabilities::encode`].
pub async fn track_peers(host: &impl V2Host, serves: bool, save: impl AsyncFn(String)) {
    let (mut probed_at, mut saved) = (host.now(), String::new());
    loop {
        if !serves && host.v2().used_since().is_none() {
            host.sleep(SYNC_INTERVAL).await;
            continue;
        }
        if !host.capabilities().is_probed(host.v2().membership_epoch())
            || host.since(probed_at) >= PROBE_INTERVAL
        {
            probe_peers(host).await;
            probed_at = host.now();
        }
        let encoded = host.capabilities().encode();
        if encoded != saved {
            saved.clone_from(&encoded);
            save(encoded).await;
        }
        host.sleep(POLL_INTERVAL).await;
    }
}

/// Succeeds if a v2 entry stops no member and has the same result on all (contract C28).
async fn admit(host: &impl V2Host) -> Result<()> {
    let (v2, known) = (host.v2(), host.capabilities());
    let needs_alignment = v2.used_since().is_none() && !known.is_aligned(v2.membership_epoch());
    if needs_alignment {
        read::linearizable_view(host).await?;
    }
    let epoch = v2.membership_epoch();
    let check = || {
        known.check_own(host.settings().id, report(host))?;
        known.check(&peers(host), v2.used_since().is_some())
    };
    if !known.is_probed(epoch) || check().is_err() {
        probe_peers(host).await;
    }
    // Without a view there would be no peers to object.
    host.view()?;
    check().map_err(|reason| Error::new(Code::FailedPrecondition, reason))?;
    if needs_alignment {
        // Go etcd 3.6 and oxetcd 0.1.0 renumber the store in each snapshot, so members may have started from different indexes.
        let (peers, store) = (peers(host), v2.store());
        if !peers.is_empty() && known.all_align(&peers) && !store.was_used() {
            let _empty =
                submit(host, Request { val: store.to_json().into(), ..Request::new(ALIGN, "") }).await?;
        }
        known.set_aligned(epoch);
    }
    Ok(())
}

async fn submit(host: &impl V2Host, request: Request) -> Result<Outcome> {
    let (id, v2) = (host.next_id(), host.v2());
    let data = Request { id: id.0, ..request }.encode_to_vec().into();
    let (awaited, mut pending) = (v2.await_outcome(id), propose::Pending::new(host));
    let reply = propose::submit(host, id, Submission::Propose(data)).await;
    pending.has_result = true;
    reply.map_err(propose::write_error)?;
    awaited.take().ok_or_else(|| error::TIMEOUT.into())
}

async fn probe_peers(host: &impl V2Host) {
    let (epoch, known, peers) = (host.v2().membership_epoch(), host.capabilities(), peers(host));
    let own = report(host);
    let probe = async |peer: &Member| {
        for url in &peer.peer_urls {
            if let Some(Some(probe)) = timeout(host, host.settings().election_timeout, host.probe(url)).await
            {
                return known.record(peer.id, probe, own);
            }
        }
    };
    all(peers.iter().map(probe)).await;
    if let Some(view) = host.published() {
        known.finish_probes(epoch, &view.state.cluster);
    }
}

fn peers(host: &impl Host) -> Vec<Member> {
    let view = host.published();
    let members = view.iter().flat_map(|view| view.state.cluster.members());
    members.filter(|member| member.id != host.settings().id).cloned().collect()
}

fn internal(error: Error) -> v2store::Error {
    v2store::Error::internal(error.to_string())
}
