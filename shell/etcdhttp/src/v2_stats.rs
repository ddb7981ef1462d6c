//! `/v2/stats/self` and `/v2/stats/leader`.

use serde_json::{Map, json};
use server::v3rpc::Local;
use service::Host;
use service::v2::V2Host;
use std::time::Duration;
use stdx::gostd;
use types::MemberId;

pub(crate) fn own(local: &Local) -> String {
    let (member, view) = (local.member(), local.published());
    let (peers, leads) = (&member.stats.peers, local.leader() == Some(member.id));
    let ago =
        |age: Duration| v2api::v2store::format_time(local.unix_nanos() - gostd::GoDuration::from(age).0);
    let sent: u64 = peers.appends().map(|(_, peer)| peer.sent.get()).sum();
    let received: u64 = peers.appends().map(|(_, peer)| peer.received.get()).sum();
    let mut stats = json!({
        "name": view.as_ref().and_then(|view| view.state.cluster.member(member.id)).map_or("", |own| &own.name),
        "id": member.id.to_string(),
        "state": if leads { "StateLeader" } else { "StateFollower" },
        "startTime": ago(member.uptime()),
        "leaderInfo": {
            "leader": local.leader().map(|id| id.to_string()).unwrap_or_default(),
            "uptime": gostd::duration_text(member.leader_uptime()),
            "startTime": ago(member.leader_uptime()),
        },
        "recvAppendRequestCnt": received,
        "sendAppendRequestCnt": sent,
    });
    let (direction, messages, bytes): (_, _, u64) = if leads {
        ("send", sent, peers.iter().map(|(_, peer)| peer.sent_bytes.get()).sum())
    } else {
        ("recv", received, peers.iter().map(|(_, peer)| peer.received_bytes.get()).sum())
    };
    if messages > 0 {
        let seconds = member.uptime().as_secs_f64();
        stats[format!("{direction}PkgRate")] = json!(messages as f64 / seconds);
        stats[format!("{direction}BandwidthRate")] = json!(bytes as f64 / seconds);
    }
    stats.to_string()
}

pub(crate) fn leader(local: &Local) -> Option<String> {
    let (own, peers) = (local.member().id, &local.member().stats.peers);
    let view = local.published().filter(|view| view.leader == Some(own))?;
    let follower = |id: MemberId| {
        let appends = peers.appends().find(|(peer, _)| **peer == id);
        let (sent, latency) =
            appends.map(|(_, peer)| (peer.sent.get(), *peer.latency.lock())).unwrap_or_default();
        let failed =
            peers.iter().find(|(peer, _)| **peer == id).map_or(0, |(_, peer)| peer.send_failures.get());
        let latency = json!({
            "current": latency.current,
            "average": latency.average,
            "standardDeviation": latency.standard_deviation(),
            "minimum": latency.minimum,
            "maximum": latency.maximum,
        });
        (id.to_string(), json!({ "latency": latency, "counts": { "fail": failed, "success": sent } }))
    };
    let others = view.state.cluster.members().map(|member| member.id).filter(|id| *id != own);
    Some(
        json!({ "leader": own.to_string(), "followers": others.map(follower).collect::<Map<_, _>>() })
            .to_string(),
    )
}
