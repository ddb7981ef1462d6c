//! A snapshot from Go etcd whose database is ahead of the index in its message.
//!
//! After a crash, Go etcd's backend can be ahead of the commit index in its WAL, and its snapshots carry that commit index until it
//! commits again. If that needs the receiver, no other snapshot will come.

use crate::recovery::database::restore::Scan;
use crate::recovery::database::verify_database::cluster;
use backend::Bucket;
use bolt::Root;
use proto::raftpb::SnapshotMetadata;
use std::collections::BTreeSet;
use std::path::Path;
use vfs::Disk;

/// Moves `metadata` forward to the last entry that the received database at `path` has applied, if the rest of the message holds
/// there too. Otherwise it stays as it is, and [`crate::verify_received`] reports what is wrong.
pub fn advance_to_received(disk: &dyn Disk, path: &Path, metadata: &mut SnapshotMetadata) {
    let Ok((scan, cluster)) = read(disk, path) else { return };
    let Some(term) = scan.term().filter(|term| *term >= metadata.term) else { return };
    let (stored, sent) = (cluster.conf_state(), &metadata.conf_state);
    // After a restart, Go etcd lists them in random order.
    let are_equal = |one: &[u64], other: &[u64]| BTreeSet::from_iter(one) == BTreeSet::from_iter(other);
    let has_same_members =
        are_equal(&stored.voters, &sent.voters) && are_equal(&stored.learners, &sent.learners);
    // Only the message has the v2 keys, and before 3.6 an entry in between may have changed them.
    let has_no_v2 = cluster.version() >= Some(types::Version::new(3, 6, 0));
    if scan.consistent().0 > metadata.index && has_same_members && has_no_v2 {
        (metadata.index, metadata.term) = (scan.consistent().0, term);
    }
}

fn read(disk: &dyn Disk, path: &Path) -> bolt::Result<(Scan, membership::Cluster)> {
    let (root, mut scan) = (Root::open_read_only(disk, path)?, Scan::default());
    for name in [Bucket::Meta, Bucket::Members, Bucket::Cluster].map(|it| it.name().as_bytes()) {
        let Some(bucket) = root.bucket(name) else { continue };
        let mut cursor = bucket.cursor(&[]);
        while let Some((key, value)) = cursor.next()? {
            scan.visit(name, key, value);
        }
    }
    cluster(&root, &scan).map(|cluster| (scan, cluster))
}
