//! The RPCs `Status`, `Promote` and `Switchover` of `oxetcd.Standby`. Each message has one field of bytes, with JSON in it.

use crate::v3rpc::caller::{Caller, caller_of};
use crate::v3rpc::local::{Local, status};
use bytes::Bytes;
use extapi::standby::{PromoteRequest, SERVICE, StandbyStatus};
use grpc::{Services, Status};
use node::standby::{Seal, State};
use service::standby::Wish;
use service::switchover::Support;
use std::rc::Rc;

/// Registers the RPCs without the interceptor, because a standby serves them in every state.
pub(crate) fn register(services: &mut Services, local: &Rc<Local>) {
    let (for_status, for_promote, for_switchover) = (local.clone(), local.clone(), local.clone());
    services.unary_admitted(SERVICE, "Status", move |(): (), context, admitted| {
        let caller = caller_of(&for_status, &context, admitted.account);
        async move { respond(&caller, service::standby::status(&caller).await) }
    });
    services.unary_admitted(SERVICE, "Promote", move |request: Bytes, context, admitted| {
        promote(request, caller_of(&for_promote, &context, admitted.account))
    });
    services.unary_admitted(SERVICE, "Switchover", move |request: Bytes, context, admitted| {
        switch_over(request, caller_of(&for_switchover, &context, admitted.account))
    });
}

fn malformed(error: serde_json::Error) -> Status {
    status(service::Error::new(
        types::Code::InvalidArgument,
        format!("etcdserver: malformed request: {error}"),
    ))
}

async fn switch_over(request: Bytes, caller: Caller) -> Result<Bytes, Status> {
    // A member that no quorum agrees with may lack a seal that the cluster has, or the reverse.
    service::interceptor::admit_in(caller.member().is_suspended(), "Switchover").map_err(status)?;
    let request = serde_json::from_slice(&request).map_err(malformed)?;
    let report = Box::pin(service::switchover::serve(&caller, request)).await.map_err(status)?;
    serde_json::to_vec(&report).map(Bytes::from).map_err(|error| status(service::Error::internal(error)))
}

async fn promote(request: Bytes, caller: Caller) -> Result<Bytes, Status> {
    let request: PromoteRequest = serde_json::from_slice(&request).map_err(malformed)?;
    let mut wish = Wish::default();
    (wish.is_forced, wish.final_revision) = (request.force, request.final_revision);
    (wish.revisions_added, wish.skips_unapplied) = (request.bump_revision, request.skip_unapplied);
    wish.timeline = request.timeline;
    respond(&caller, service::standby::promote(&caller, wish).await)
}

fn respond(caller: &Caller, found: service::Result<node::standby::Status>) -> Result<Bytes, Status> {
    let (found, member) = (found.map_err(status)?, caller.member());
    let (at, source, promotion) = (found.record.position.as_ref(), &found.source, found.record.promotion);
    let mut shown = StandbyStatus::default();
    (shown.state, shown.cluster_id) = (found.state.name().to_owned(), member.cluster.to_string());
    shown.timeline = at.map(|at| at.timeline.clone());
    (shown.revision, shown.time_us) = (at.map(|at| at.revision), at.map(|at| at.time_us));
    shown.lag_seconds = found.lag.map(|lag| lag.as_secs_f64());
    shown.archive_revision = found.archive_revision();
    (shown.is_complete, shown.bump_revision) =
        promotion.map(|it| (it.is_complete, it.revisions_added)).unzip();
    (shown.is_switchover, shown.is_archive_unread) =
        promotion.map(|it| (it.seal.is_some(), it.is_archive_unread)).unzip();
    shown.skipped_to_revision = promotion.and_then(|it| it.skipped_to);
    if found.state != State::Promoted {
        let primary = match found.seal {
            Seal::None => found.primary.name(),
            Seal::Sealed => "sealed",
            _ => "handed over",
        };
        (shown.problem, shown.primary) = (source.problem.clone(), Some(primary.to_owned()));
        (shown.base_read_bytes, shown.base_bytes) = source.download.unzip();
    }
    shown.warnings = found.warnings();
    let size = member.view().map_or(0, |view| view.state.store.data().file().size_bytes());
    if !member.limits.quota.allows(size, 1) {
        shown
            .warnings
            .push("the database exceeds --quota-backend-bytes, so writes will raise NOSPACE".to_owned());
    }
    serde_json::to_vec(&shown).map(Bytes::from).map_err(|error| status(service::Error::internal(error)))
}

/// The path on the peer port at which a member tells that it honours a seal. Go etcd and earlier releases respond 404.
pub const SEAL_SUPPORT_PATH: &str = "/members/seal";

/// This member's response at `SEAL_SUPPORT_PATH`.
pub fn seal_support_text(member: &crate::shared::LocalMember) -> &'static str {
    if member.backup.is_some() { ARCHIVES } else { DOES_NOT_ARCHIVE }
}

const ARCHIVES: &str = "honours seals, archives\n";
const DOES_NOT_ARCHIVE: &str = "honours seals\n";

/// Asks `member` at each of its peer URLs, until one responds.
pub(crate) async fn seal_support(local: &Local, member: &membership::Member) -> Support {
    if member.id == local.member().id {
        return Support::Honours { archives: local.member().backup.is_some() };
    }
    for url in &member.peer_urls {
        let mut request = http::Request::new(Bytes::new());
        *request.uri_mut() = http::Uri::from_static(SEAL_SUPPORT_PATH);
        let Ok(response) = Box::pin(local.client().ask(url, request, 1 << 10)).await else { continue };
        match (response.status().as_u16(), str::from_utf8(response.body())) {
            (200, Ok(text @ (ARCHIVES | DOES_NOT_ARCHIVE))) => {
                return Support::Honours { archives: text == ARCHIVES };
            }
            (404, _) => return Support::Lacking,
            _ => {}
        }
    }
    Support::Unknown
}
