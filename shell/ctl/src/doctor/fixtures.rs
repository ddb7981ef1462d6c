//! Facts for tests.

use super::facts::{Facts, Hash, Hashes, Host, Read, Visit};
use super::metrics::Metrics;
use super::variables::Variables;
use proto::etcdserverpb as pb;

pub(super) const NOW: i64 = 1_800_000_000;

/// An idle cluster of members m1, m2, … with the IDs 1, 2, …; m1 leads. All are given as endpoints.
pub(super) fn healthy(count: u64) -> Facts {
    let listed = |id: u64| pb::Member {
        id,
        name: format!("m{id}"),
        client_ur_ls: vec![format!("http://m{id}:2379")],
        peer_ur_ls: vec![format!("http://m{id}:2380")],
        is_learner: false,
    };
    let visit = |id: u64| {
        let header = Some(pb::ResponseHeader { cluster_id: 0xc1, member_id: id, revision: 50, raft_term: 2 });
        let status = pb::StatusResponse {
            header,
            version: "3.7.5".into(),
            leader: 1,
            raft_index: 60,
            raft_applied_index: 60,
            db_size: 1 << 20,
            db_size_in_use: 1 << 19,
            db_size_quota: 2 << 30,
            ..Default::default()
        };
        let peers: Vec<_> = (1..=count).filter(|peer| *peer != id).collect();
        Visit {
            url: format!("http://m{id}:2379"),
            is_given: true,
            status: Ok(status),
            list: Ok(pb::MemberListResponse { header, members: (1..=count).map(listed).collect() }),
            metrics: Ok(metrics(id, &peers, "")),
            variables: Ok(Variables { member_id: id, ..Variables::default() }),
            needs_login: false,
            read: Read::Served,
            quorum_delay: None,
            liveness_failure: None,
            health_reason: None,
            standby_problem: None,
        }
    };
    let hash = |id| (id, Ok(Hash { compact_revision: 0, revision: 50, value: 7 }));
    let visits: Vec<_> = (1..=count).map(visit).collect();
    let hashes = Hashes::Asked((1..=count).map(hash).collect());
    let host = Host { has_all_settings: true, free_bytes: [Some(1 << 40); 2], ..Host::default() };
    let hosts = (1..=count).map(|id| (id, host.clone())).collect();
    Facts {
        now: NOW,
        earlier: visits.clone(),
        visits,
        hashes,
        hosts,
        observed: std::time::Duration::from_secs(6),
        ..Facts::default()
    }
}

/// The metrics of member `id`, which is connected to `peers`. The families in `changes` replace the usual ones.
pub(super) fn metrics(id: u64, peers: &[u64], changes: &str) -> Metrics {
    let mut usual = format!(
        "etcd_server_id{{server_id=\"{id:x}\"}} 1\netcd_server_has_leader 1\netcd_server_leader_changes_seen_total 1\n\
         etcd_debugging_mvcc_compact_revision -1\netcd_debugging_mvcc_keys_total 20\netcd_debugging_mvcc_db_compaction_last 0\n\
         process_start_time_seconds {}\n",
        NOW - 600
    );
    for peer in peers {
        usual += &format!("etcd_network_active_peers{{Local=\"{id:x}\",Remote=\"{peer:x}\"}} 1\n");
        usual +=
            &format!("etcd_network_peer_round_trip_time_seconds_bucket{{To=\"{peer:x}\",le=\"0.1024\"}} 9\n");
        usual +=
            &format!("etcd_network_peer_round_trip_time_seconds_bucket{{To=\"{peer:x}\",le=\"+Inf\"}} 10\n");
    }
    let family = |line: &str| line.split(['{', ' ']).next().map(str::to_owned);
    let kept = usual.lines().filter(|line| changes.lines().all(|change| family(change) != family(line)));
    Metrics::parse(&kept.chain(changes.lines()).collect::<Vec<_>>().join("\n")).unwrap()
}
