//! The gRPC health service. As in etcd, it reports only that the server runs, regardless of leader and alarms.

use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::status;
use grpc::{Replies, Requests, Status};
use proto::healthpb::health_check_response::ServingStatus;
use proto::healthpb::{HealthCheckRequest, HealthCheckResponse, HealthListRequest, HealthListResponse};

pub(crate) async fn check(request: HealthCheckRequest, _: Caller) -> Result<HealthCheckResponse, Status> {
    if !request.service.is_empty() {
        return Err(status(service::api::error::UNKNOWN_HEALTH_SERVICE));
    }
    Ok(serving())
}

pub(crate) async fn list(_: HealthListRequest, _: Caller) -> Result<HealthListResponse, Status> {
    Ok(HealthListResponse { statuses: [(String::new(), serving())].into() })
}

/// Sends the status once, since it never changes. The RPC stays open until either side ends it.
pub(crate) async fn watch(
    mut requests: Requests<HealthCheckRequest>,
    replies: Replies,
    _: Caller,
) -> Result<(), Status> {
    let request = requests.next().await?.unwrap_or_default();
    let unknown = HealthCheckResponse { status: ServingStatus::ServiceUnknown as i32 };
    replies.send(if request.service.is_empty() { serving() } else { unknown })?;
    std::future::pending().await
}

fn serving() -> HealthCheckResponse {
    HealthCheckResponse { status: ServingStatus::Serving as i32 }
}
