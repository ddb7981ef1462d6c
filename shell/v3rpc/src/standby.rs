//! The RPCs `oxetcd.Standby/Status` and `oxetcd.Standby/Promote`. Each message has one field of bytes, with JSON in it.

use crate::caller::{Caller, caller_of};
use crate::local::{Local, status};
use ::usage::standby::{PromoteRequest, SERVICE, StandbyStatus};
use bytes::Bytes;
use grpc::{Services, Status};
use node::standby::State;
use service::standby::Wish;
use std::rc::Rc;

/// They pass no interceptor: a standby serves them in every state.
pub(crate) fn register(services: &mut Services, local: &Rc<Local>) {
    let (for_status, for_promote) = (local.clone(), local.clone());
    services.unary_admitted(SERVICE, "Status", move |(): (), context, admitted| {
        let caller = caller_of(&for_status, &context, admitted.account);
        async move { respond(&caller, service::standby::status(&caller).await) }
    });
    services.unary_admitted(SERVICE, "Promote", move |request: Bytes, context, admitted| {
        promote(request, caller_of(&for_promote, &context, admitted.account))
    });
}

async fn promote(request: Bytes, caller: Caller) -> Result<Bytes, Status> {
    let request: PromoteRequest = serde_json::from_slice(&request).map_err(|error| {
        status(service::Error::new(
            api::Code::InvalidArgument,
            format!("etcdserver: malformed request: {error}"),
        ))
    })?;
    let mut wish = Wish::default();
    (wish.is_forced, wish.final_revision) = (request.force, request.final_revision);
    wish.revisions_added = request.bump_revision;
    respond(&caller, service::standby::promote(&caller, wish).await)
}

fn respond(caller: &Caller, found: service::Result<node::standby::Status>) -> Result<Bytes, Status> {
    let (found, member) = (found.map_err(status)?, caller.member());
    let (at, source, promotion) = (found.record.position.as_ref(), &found.source, found.record.promotion);
    let mut shown = StandbyStatus::default();
    (shown.state, shown.cluster_id) = (found.state.name().to_owned(), member.cluster.to_string());
    shown.timeline = at.map(|at| at.timeline.clone());
    (shown.revision, shown.time_us) = (at.map(|at| at.revision), at.map(|at| at.time_us));
    shown.lag_seconds = found.lag_ns.map(|ns| ns as f64 / 1e9);
    shown.archive_revision = found.archive_revision();
    (shown.is_complete, shown.bump_revision) =
        promotion.map(|it| (it.is_complete, it.revisions_added)).unzip();
    if found.state != State::Promoted {
        (shown.problem, shown.primary) = (source.problem.clone(), Some(found.primary.name().to_owned()));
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
