//! The last ten minutes of all members. Each keeps its own, and peers are asked only when a dashboard opens.

use super::peers;
use super::report::internal;
use crate::shared::LocalMember;
use crate::v3rpc::caller::Caller;
use crate::v3rpc::local::{Local, status};
use extapi::usage::trend::{Point, Trends};
use grpc::Status;
use service::Credentials;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

/// The route on the peer port that serves [`trend_json`]. Go etcd and older releases respond 404.
pub const TREND_PATH: &str = "/members/trend";

/// This member's [`Point`]s in JSON.
pub fn trend_json(member: &LocalMember) -> Vec<u8> {
    serde_json::to_vec(&own(member)).expect("numbers always serialize")
}

/// The trends of the members that respond, for a caller with these `credentials`.
///
/// # Errors
/// As [`super::usage_report`].
pub async fn cluster_trends(local: &Rc<Local>, credentials: Credentials) -> Result<Trends, Status> {
    service::usage::permit_report(&Caller::new(local, credentials)).await.map_err(status)?;
    // In a task: a handler is not polled while its client does not read, and must not hold the lock then.
    os::unwind::spawn_local(collect(local.clone())).await.map_err(internal)?
}

/// The last trends and when they were complete, so that a flood of requests does not reach the peers' Raft threads.
pub(super) type Cache = Option<(Instant, Trends)>;

async fn collect(local: Rc<Local>) -> Result<Trends, Status> {
    let member = local.member();
    let mut cache = member.usage.trends.lock().await;
    if let Some((_, trends)) = cache.as_ref().filter(|(made, _)| made.elapsed() < CACHED_FOR) {
        return Ok(trends.clone());
    }
    let time_ms = os::clock::wall_ms();
    let mut members = BTreeMap::from([(member.id.to_string(), own(member))]);
    for (id, response) in peers::get_from_all(&local, TREND_PATH)?.await {
        if let Some(points) = response.ok().and_then(|json| serde_json::from_slice(&json).ok()) {
            members.insert(id.to_string(), points);
        }
    }
    let trends = Trends::new(time_ms, members);
    *cache = Some((Instant::now(), trends.clone()));
    Ok(trends)
}

fn own(member: &LocalMember) -> Vec<Point> {
    member.usage.trend.lock().points(member.now())
}

const CACHED_FOR: Duration = Duration::from_secs(1);
