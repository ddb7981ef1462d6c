use super::*;
use crate::cluster::script::{calm, run};
use crate::crash::guarded;

/// Two members commit writes. One of them is emptied, starts first, restarts, and then meets only the third, which lacks them.
fn emptied_founder_meets_lagging_peer(asks_peers: bool) -> Result<(), Text> {
    let (mut cluster, leader) = calm();
    let [emptied, lagging] = [1, 2].map(|step| (leader + step) % 3);
    cluster.kill(lagging, Some(4));
    run(&mut cluster, 2);
    cluster.kill(leader, Some(12));
    cluster.kill(emptied, Some(0));
    (cluster.nodes[emptied].disk, cluster.nodes[emptied].features.asks_peers) = (MemDisk::new(), asks_peers);
    cluster.nodes[emptied].promised = Default::default();
    run(&mut cluster, 1);
    cluster.kill(emptied, Some(0));
    guarded(|| cluster.run_for(10 * SECOND_NS))?;
    assert_eq!(cluster.leader(), None);
    cluster.expect(30 * SECOND_NS, "no recovery", |cluster| cluster.nodes.iter().all(|node| node.serves()))
}

#[test]
fn an_emptied_founder_elects_no_leader_that_lacks_its_writes() {
    emptied_founder_meets_lagging_peer(true).unwrap_or_else(|Text(what)| panic!("{what}"));
    let Text(what) = emptied_founder_meets_lagging_peer(false).expect_err("without asking, it loses writes");
    assert!(what.contains("commit"), "{what}");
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
