//! A member's database and checksum file are replaced with those of another history, which has reached the same index and revision.

use super::KEY;
use crate::cluster::{Cluster, SECOND_NS, Text};
use crate::shape::{DATA_DIR, pick};
use backend::Bucket;
use bytes::Bytes;
use prost::Message as _;
use proto::mvccpb::KeyValue;
use std::path::Path;
use std::sync::Arc;
use vfs::{Cx, Disk, Job};

impl Cluster {
    /// The member must not serve that database. Call it once the members have one history.
    pub(super) fn copy_in_database(&mut self) -> Result<(), Text> {
        self.run_for(stdx::nanos(self.plan.flags.limits.interval))?;
        let voters = self.voters();
        let has_digest = |place: &usize| {
            let node = &self.nodes[*place];
            node.serves() && !node.is_silent && voters.contains(&node.id)
        };
        let places: Vec<_> = (0..self.nodes.len()).filter(has_digest).collect();
        // Only a quorum of digests outvotes a member.
        if places.len() <= voters.len() / 2 + 1 || self.oracle().applied.was_set_aside {
            return Ok(());
        }
        let place = pick(&mut self.rng, &places);
        // The members that could decide may be down at first, and then lag. They can show their side only if they keep a common lineage.
        let features = &self.plan.features;
        let has_one_lineage = !features.loses_history_files && features.hash_ns == 0;
        if has_one_lineage && places.len() == voters.len() && self.rng.chance(3, 4) {
            self.count("databases copied in while the deciding members are down");
            for (turn, other) in places.iter().filter(|other| **other != place).enumerate() {
                self.kill(*other, Some(if turn < voters.len() / 2 { 0 } else { 10 }));
            }
        }
        self.kill(place, Some(0));
        let (id, disk) = (self.nodes[place].id, self.nodes[place].disk.clone());
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let job = Job::new(async move |cx| change_last_put(&cx, &shared).await);
        if !vfs::drive(&disk, job).map_err(|error| error.to_string())? {
            return Ok(());
        }
        self.count("databases copied in");
        self.oracle().applied.unidentified.insert(id);
        // A later put may have replaced the value, and a compaction removed it. The member then has the right state, and serves.
        let span_ns = 30 * SECOND_NS + self.plan.features.hash_retry_ns();
        self.wait_for(span_ns, "a member with a foreign database comes to no verdict", |it| {
            let node = &it.nodes[place];
            let is_suspended = node.is_up() && node.standing.is_suspended();
            (node.is_fenced || node.serves() || is_suspended && it.plan.features.has_corruption_checks)
                && it.nodes.iter().filter(|node| node.serves()).count() > voters.len() / 2
        })
    }
}

/// Rewrites the backend as if its last put of [`KEY`] had been another request. Returns false if the last record is no such put.
async fn change_last_put(cx: &Cx, disk: &Arc<dyn Disk>) -> bolt::Result<bool> {
    let member = Path::new(DATA_DIR).join("member");
    let (path, checksums) = (member.join("snap/db"), member.join("db.checksums"));
    let (options, loader) = (bolt::Options::default(), &mut bolt::Sequential(&mut |_, _, _| {}));
    let mut db = bolt::Db::open(cx, disk, &path, options.with_checksums(&checksums), loader).await?;
    let (name, mut batch) = (Bucket::Key.name().as_bytes(), bolt::Batch::new());
    {
        let root = db.root();
        let Some(bucket) = root.bucket(name) else { return Ok(false) };
        let mut cursor = bucket.cursor(b"");
        let Some((revision, record)) = cursor.last()? else { return Ok(false) };
        let Some(put) = KeyValue::decode(record).ok().filter(|put| put.key == KEY) else { return Ok(false) };
        let other = KeyValue { value: "foreign".into(), ..put };
        batch.put(name, Bytes::copy_from_slice(revision), other.encode_to_vec().into());
    }
    let own = bolt::watermark(&**disk, &checksums);
    db.set_watermark(bolt::Watermark { stamp: !own.stamp, ..own });
    db.commit(cx, batch).await?;
    Ok(true)
}
