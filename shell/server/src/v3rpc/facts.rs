//! The RPC with which a member reports its facts to `etcdctl doctor`.

mod probes;

pub(crate) use probes::Probes;

use crate::v3rpc::caller::{Caller, caller_of};
use crate::v3rpc::local::{Local, status};
use bytes::Bytes;
use extapi::facts::{METHOD, MemberFacts, Request, SERVICE};
use grpc::{Code, Services, Status};
use observe::events::Events;
use std::rc::Rc;
use std::time::Duration;

const PROBE_TIME_MAX: Duration = Duration::from_secs(30);

/// Adds the RPC. It passes no interceptor: learners and standbys serve it, and it needs no leader.
pub(crate) fn register(services: &mut Services, local: &Rc<Local>) {
    let local = local.clone();
    services.unary_admitted(SERVICE, METHOD, move |request: Bytes, context, admitted| {
        respond(request, caller_of(&local, &context, admitted.account))
    });
}

async fn respond(request: Bytes, caller: Caller) -> Result<Bytes, Status> {
    service::usage::permit_report(&caller).await.map_err(status)?;
    let Request { probe_ms } = serde_json::from_slice(&request).map_err(|error| {
        Status::new(Code::InvalidArgument, format!("etcdserver: malformed request: {error}"))
    })?;
    let member = caller.member();
    let found = member.self_check.lock().clone();
    let mut facts = MemberFacts::clone(&found.facts);
    let certificates =
        os::unwind::spawn_blocking(move || found.client_tls.map(|tls| tls.client_certificates()));
    let probing = member.probes.run(
        member,
        &found.volumes,
        Duration::from_millis(probe_ms).min(PROBE_TIME_MAX),
        &mut facts,
    );
    let ((), lags, certificates) = tokio::join!(probing, crate::v3rpc::usage::lags(member), certificates);
    let (client_certificates, has_more_certificates) = certificates.map_err(internal)?.unwrap_or_default();
    let mut lagging_watchers = extapi::usage::lagging_watchers(lags);
    lagging_watchers.iter_mut().for_each(|watcher| watcher.key.clear());
    let round_trips = member.stats.peers.appends().map(|(id, peer)| (id.0, peer.latency.lock().current));
    let events = Events::current();
    let facts = MemberFacts {
        member_id: member.id.0,
        release: types::OWN_VERSION.to_owned(),
        is_auth_enabled: caller.host.view()?.state.auth.is_enabled(),
        rejections: events.rejections(),
        warnings: events.warnings(),
        leader_changes: events.leader_changes(),
        // It is 0 before the first probe.
        round_trips_ms: round_trips.filter(|(_, ms)| *ms > 0.0).collect(),
        client_certificates,
        has_more_certificates,
        lagging_watchers,
        busiest_client: crate::v3rpc::usage::busiest_client(member).await,
        ..facts
    };
    serde_json::to_vec(&facts).map(Bytes::from).map_err(internal)
}

fn internal(error: impl std::fmt::Display) -> Status {
    Status::new(Code::Internal, format!("etcdserver: cannot report the member's facts: {error}"))
}
