use super::*;
use crate::cluster::script::{calm, run, scripted};
use crate::crash::guarded;

/// Two members commit writes. One of them is emptied, starts first, restarts, and then meets only the third, which lacks them.
#[test]
fn an_emptied_founder_elects_no_leader_that_lacks_its_writes() {
    let (mut cluster, leader) = calm();
    let [emptied, lagging] = [1, 2].map(|step| (leader + step) % 3);
    cluster.kill(lagging, Some(4));
    run(&mut cluster, 2);
    cluster.kill(leader, Some(12));
    cluster.kill(emptied, Some(0));
    cluster.nodes[emptied].disk = MemDisk::new();
    cluster.nodes[emptied].promised = Default::default();
    run(&mut cluster, 1);
    cluster.kill(emptied, Some(0));
    run(&mut cluster, 10);
    assert_eq!(cluster.leader(), None);
    cluster.expect(30 * SECOND_NS, "no recovery", all_serve).unwrap();
}

fn all_serve(cluster: &Cluster) -> bool {
    cluster.nodes.iter().all(|node| node.serves())
}

/// Two members commit writes. One of them loses its backend, gets an old WAL, and then meets only the third, which lacks them.
fn short_wal_without_backend_meets_lagging_peer(has_checksum_file: bool) -> Result<(), Text> {
    let (mut cluster, leader) = calm();
    let [damaged, lagging] = [1, 2].map(|step| (leader + step) % 3);
    let earlier = cluster.nodes[damaged].disk.kill();
    cluster.kill(lagging, Some(4));
    run(&mut cluster, 3);
    cluster.kill(leader, Some(12));
    cluster.kill(damaged, Some(0));
    let (node, snap) = (&mut cluster.nodes[damaged], crate::cluster::sim_node::snap_dir());
    node.disk = inflict(Loss::WalRolledBack, node.disk.kill(), earlier)?;
    vfs::Disk::remove_file(&node.disk, &snap.join("db"))?;
    if !has_checksum_file {
        vfs::Disk::remove_file(&node.disk, &snap.with_file_name("db.checksums"))?;
    }
    (node.has_lost_wal, node.has_lost_log) = (true, true);
    (node.promised, node.stopped_at) = Default::default();
    guarded(|| cluster.run_for(10 * SECOND_NS))?;
    assert_eq!(cluster.leader(), None);
    cluster.expect(30 * SECOND_NS, "no recovery", |cluster| cluster.nodes.iter().all(|node| node.serves()))
}

#[test]
fn a_member_with_a_short_wal_and_no_backend_elects_no_leader_that_lacks_its_writes() {
    for has_checksum_file in [true, false] {
        short_wal_without_backend_meets_lagging_peer(has_checksum_file)
            .unwrap_or_else(|Text(what)| panic!("{what}"));
    }
}

/// Two founders of three serve, and the third starts in a second.
fn with_late_founder(is_go: bool) -> Cluster {
    let mut cluster = scripted(1, 3, |plan| plan.features.has_silent_member = is_go);
    cluster.heal();
    cluster.nodes[2].starts_at = Some(9 * SECOND_NS);
    run(&mut cluster, 7);
    cluster.move_leader(0);
    cluster
}

/// The elections and the commit index, once the messages in flight have arrived. A founder that waits can keep a leader in office.
fn progress(cluster: &mut Cluster) -> (u64, u64) {
    cluster.run_for(SECOND_NS / 2).unwrap();
    (cluster.checker.leaders(), cluster.checker.last_committed())
}

#[test]
fn a_late_founder_joins_without_an_election_and_keeps_no_files() {
    for is_go in [false, true] {
        let mut cluster = with_late_founder(is_go);
        let leaders = cluster.checker.leaders();
        run(&mut cluster, 6);
        assert!(all_serve(&cluster) && cluster.checker.leaders() == leaders);
        let files = cluster.nodes[2].disk.files();
        assert!(files.iter().all(|(path, _)| !path.to_string_lossy().contains("replaced")), "{files:?}");
    }
}

#[test]
fn a_late_founder_waits_for_a_member_that_is_down() {
    let mut cluster = with_late_founder(false);
    cluster.kill(1, Some(30));
    let before = progress(&mut cluster);
    run(&mut cluster, 24);
    assert_eq!(progress(&mut cluster), before);
    assert!(cluster.nodes[2].is_up() && !cluster.nodes[2].serves());
    cluster.expect(20 * SECOND_NS, "no recovery", all_serve).unwrap();
}

#[test]
fn a_late_founder_that_loses_power_at_any_disk_operation_does_not_vote() {
    for operations in (1..200).step_by(3) {
        let mut cluster = with_late_founder(false);
        cluster.kill(1, Some(9));
        let before = progress(&mut cluster);
        cluster.expect(2 * SECOND_NS, "no start", |it| it.nodes[2].machine.is_some()).unwrap();
        let node = &mut cluster.nodes[2];
        node.disk.crash_after(node.disk.op_count() + operations);
        node.has_faults = true;
        run(&mut cluster, 6);
        assert_eq!(progress(&mut cluster), before, "{operations}");
        cluster.kill(2, Some(0));
        cluster.expect(20 * SECOND_NS, "no recovery", all_serve).unwrap();
    }
}
