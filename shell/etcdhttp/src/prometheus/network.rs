//! `etcd_network_*`: bytes of clients, and other members.

use super::{SECOND, Sources};
use net::Counters;
use observe::metrics::{Distribution, Label, Page};
use rafthttp::{OnePeer, PeerTransfers};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(super) fn write(page: &mut Page, sources: &Sources<'_>) {
    let (received, sent) = sources.methods.iter().fold((0, 0), |(received, sent), method| {
        (received + method.received().bytes(), sent + method.sent().bytes())
    });
    page.counter("etcd_network_client_grpc_received_bytes_total", "Bytes of messages from clients.")
        .value(received);
    page.counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages to clients.").value(sent);
    for api in server::shared::stats::StreamApi::ALL {
        if let count @ 1.. = sources.member.stats.debugging.stream_failures(*api) {
            page.counter("etcd_network_server_stream_failures_total", "Streams with an unreadable request.")
                .labelled(&[("API", api.label()), ("Type", "receive")], count);
        }
    }
    write_ended(page, &sources.member.stats.connections());
    let own = sources.member.id.to_string();
    for member in sources.view.iter().flat_map(|view| view.state.cluster.members()) {
        let labels = [("Local", own.as_str()), ("Remote", &member.id.to_string())];
        page.gauge("etcd_network_known_peers", "Members of the cluster.").labelled(&labels, true);
        if member.id != sources.member.id {
            let is_active = sources
                .member
                .stats
                .peers
                .iter()
                .any(|(id, peer)| *id == member.id && peer.is_active.get() > 0);
            page.gauge("etcd_network_active_peers", "Whether the peer is connected.")
                .labelled(&labels, is_active);
        }
    }
    for (id, transfers) in sources.member.stats.peers.transfers() {
        write_transfers(page, &id.to_string(), transfers);
    }
    for (id, peer) in sources.member.stats.peers.iter() {
        write_peer(page, &own, &id.to_string(), peer);
    }
}

/// Our own: what becomes of clients that misbehave.
fn write_ended(page: &mut Page, servers: &[Arc<Counters>]) {
    let sum = |counter: fn(&Counters) -> &AtomicU64| -> u64 {
        servers.iter().map(|server| counter(server).load(Ordering::Relaxed)).sum()
    };
    let family = page.counter(
        "oxetcd_network_client_connections_ended_total",
        "Client connections closed for exceeding a limit or timeout.",
    );
    for (reason, count) in [
        ("crowd", sum(|counters| &counters.crowded_out)),
        ("frames", sum(|counters| &counters.floods)),
        ("pings", sum(|counters| &counters.ping_floods)),
        ("silent", sum(|counters| &counters.silent)),
        ("unread", sum(|counters| &counters.unread)),
    ] {
        family.labelled(&[("reason", reason)], count);
    }
}

fn write_transfers(page: &mut Page, id: &str, peer: &PeerTransfers) {
    let from = [("From", id)];
    page.gauge("etcd_network_snapshot_send_inflights_total", "Snapshots being sent.")
        .labelled(&[("To", id)], peer.sending.get());
    page.gauge("etcd_network_snapshot_receive_inflights_total", "Snapshots being received.")
        .labelled(&from, peer.receiving.get());
    page.counter("etcd_network_snapshot_receive_failures", "Incoming snapshots that could not be saved.")
        .labelled(&from, peer.snapshot_failures.get());
    page.counter(
        "etcd_network_peer_received_failures_total",
        "Raft messages that could not be read or decoded.",
    )
    .labelled(&from, peer.message_failures.get());
}

fn write_peer(page: &mut Page, own: &str, id: &str, peer: &OnePeer) {
    let (to, from, both) = ([("To", id)], [("From", id)], [("Local", own), ("Remote", id)]);
    // Each comes with its first event.
    let snapshots = |times| Distribution::from(times).count();
    let counters: [(_, _, &[Label<'_>], u64); 7] = [
        ("etcd_network_peer_sent_bytes_total", "Bytes sent to the peer.", &to, peer.sent_bytes.get()),
        (
            "etcd_network_peer_received_bytes_total",
            "Bytes received from the peer.",
            &from,
            peer.received_bytes.get(),
        ),
        ("etcd_network_peer_sent_failures_total", "Failed sends to the peer.", &to, peer.send_failures.get()),
        ("etcd_network_disconnected_peers_total", "Connections lost.", &both, peer.disconnects.get()),
        ("etcd_network_snapshot_send_failures", "Snapshots not sent.", &to, peer.snapshot_failures.get()),
        ("etcd_network_snapshot_send_success", "Snapshots sent.", &to, snapshots(&peer.snapshots_sent)),
        (
            "etcd_network_snapshot_receive_success",
            "Snapshots received.",
            &from,
            snapshots(&peer.snapshots_received),
        ),
    ];
    for (name, help, labels, value) in counters.into_iter().filter(|(.., value)| *value > 0) {
        page.counter(name, help).labelled(labels, value);
    }
    let times: [(_, _, &[Label<'_>], _); 3] = [
        ("etcd_network_peer_round_trip_time_seconds", "Round-trip time to the peer.", &to, &peer.round_trips),
        (
            "etcd_network_snapshot_send_total_duration_seconds",
            "Time to send a snapshot.",
            &to,
            &peer.snapshots_sent,
        ),
        (
            "etcd_network_snapshot_receive_total_duration_seconds",
            "Time to receive a snapshot.",
            &from,
            &peer.snapshots_received,
        ),
    ];
    for (name, help, labels, times) in times {
        let times = Distribution::from(times);
        if times.count() > 0 {
            page.histogram(name, help).distribution(labels, &times, SECOND);
        }
    }
}
