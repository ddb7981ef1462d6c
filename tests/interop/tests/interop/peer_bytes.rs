//! Snapshots in `etcd_network_peer_*_bytes_total`, by the same steps on oxetcd and on Go etcd.

use interop::{Cluster, Programs, metric_sum, ours, wait_until};

const VALUE_BYTES: usize = 1_000_000;

/// Random printable characters, which compress to no less than 0.8 of their length.
pub(crate) fn noise(seed: u64, len: usize) -> String {
    let mut rng = stdx::prng::Prng::new(seed);
    (0..len).map(|_| char::from(b'!' + rng.below(94) as u8)).collect()
}

#[test]
fn a_snapshot_counts_in_the_peer_bytes_as_in_go() {
    let Some(programs) = Programs::find(&["etcd", "etcdctl", "etcd-3.7"]) else { return };
    for program in [ours("etcd"), programs.path("etcd-3.7")] {
        let flags = ["--snapshot-count=5", "--snapshot-catchup-entries=1"];
        let mut cluster = Cluster::start("peer-bytes", &[&program], &flags);
        let (leader, learner) = (cluster.endpoint(0), cluster.add_slot("peer-bytes"));
        programs
            .etcdctl(&leader)
            .run_with_input(&["put", "large"], &noise(1, VALUE_BYTES * 14 / 10))
            .expect_success();
        for _ in 0..15 {
            programs.etcdctl(&leader).ok(&["put", "small", "v"]);
        }
        let urls = format!("--peer-urls={}", cluster.peer_url(learner));
        programs.etcdctl(&leader).ok(&["member", "add", "m2", "--learner", &urls]);
        cluster.run(learner, &program, &[]);
        wait_until(&format!("{program:?} has sent a snapshot"), || {
            metric_sum(&leader, "etcd_network_snapshot_send_success") > 0.0
        });
        let sent = metric_sum(&leader, "etcd_network_peer_sent_bytes_total");
        let received = metric_sum(&cluster.endpoint(learner), "etcd_network_peer_received_bytes_total");
        assert!(
            sent.min(received) > VALUE_BYTES as f64 && (sent - received).abs() < 50_000.0,
            "{program:?} sent {sent} and received {received}"
        );
    }
}
