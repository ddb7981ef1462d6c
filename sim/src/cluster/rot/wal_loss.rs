//! A WAL gets a hole, or is short beside an unreadable backend. Its member must not build on it.

use super::{Cluster, PAGE_BYTES, Text, backend_path};
use crate::cluster::promises::Promised;
use crate::cluster::rejoin::{Loss, inflict};
use crate::excuses::UNLOCATED_FLIPS;
use crate::shape::{DATA_DIR, pick};
use node::salvage::{FromWal, MemberSettings};
use node::start::Directory;
use prost::Message as _;
use proto::raftpb::Entry;
use proto::walpb::Record;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use vfs::mem::MemDisk;
use vfs::{Disk, Job, OpenMode, drive};

const SECTOR_BYTES: usize = 512;
const ENTRY: i64 = 2;

fn newest_segment(disk: &MemDisk) -> Result<PathBuf, Text> {
    let dir = Path::new(DATA_DIR).join("member/wal");
    let name = disk.list(&dir)?.into_iter().rfind(|name| Path::new(name).extension() == Some("wal".as_ref()));
    Ok(dir.join(name.ok_or_else(|| "a member has served without a WAL".to_owned())?))
}

/// Where each record of a segment ends, with the index if it is an entry.
fn records(segment: &[u8]) -> Vec<(usize, Option<u64>)> {
    let next = |(start, _): &(usize, _)| {
        let (word, rest) = segment.get(*start..)?.split_first_chunk()?;
        let len = Some((u64::from_le_bytes(*word) << 8 >> 8) as usize).filter(|len| *len > 0)?;
        let record = Record::decode(rest.get(..len)?).ok()?;
        let entry = record.data.filter(|_| record.r#type == ENTRY).and_then(|data| Entry::decode(data).ok());
        Some((start + 8 + len.next_multiple_of(8), entry.map(|entry| entry.index)))
    };
    std::iter::successors(Some((0, None)), next).collect()
}

impl Cluster {
    /// Kills the member, and zeroes sectors that it has fsynced, often those of its last batch.
    pub(super) fn punch_hole(&mut self, place: usize) -> Result<(), Text> {
        let (whole, durable) =
            (self.nodes[place].disk.kill(), self.nodes[place].member().map(|it| it.raft().durable_index().0));
        let path = newest_segment(&whole)?;
        let segment = whole.content(&path)?;
        let records = records(&segment);
        let synced = records.iter().rfind(|(_, index)| *index == durable).map_or(0, |(end, _)| *end);
        let sectors = synced / SECTOR_BYTES;
        let is_full = records.last().is_some_and(|(end, _)| *end >= segment.len());
        // Until its backend lists it, a member without a WAL cannot tell who it is, and exits.
        let is_listed =
            node::recorded::members(&whole, DATA_DIR.as_ref()).iter().any(|it| it.id == self.nodes[place].id);
        if sectors < 2 || is_full || !is_listed {
            return Ok(());
        }
        let end =
            if self.rng.chance(1, 2) { sectors } else { 2 + self.rng.below(sectors as u64 - 1) as usize };
        let start = end.saturating_sub(pick(&mut self.rng, &[1, 1, 3, 8])).max(1);
        let hole = start * SECTOR_BYTES..end * SECTOR_BYTES;
        if segment[hole.clone()].iter().all(|byte| *byte == 0) {
            return Ok(());
        }
        self.kill(place, Some(0));
        let disk = &self.nodes[place].disk;
        disk.open(&path, OpenMode::ReadWrite)?.write_at(hole.start as u64, &vec![0; hole.len()])?;
        disk.settle();
        self.count("holes in the WAL");
        self.expect_lost_wal(place, whole, "a hole in its WAL")
    }

    /// Kills the member, and leaves it a WAL that is cut short or older, and a backend that cannot show that.
    pub(super) fn shorten_wal(&mut self, place: usize) -> Result<(), Text> {
        self.kill(place, Some(0));
        let node = &self.nodes[place];
        let (whole, earlier) = (node.disk.kill(), node.old_copy.as_ref().expect("rot needs one").kill());
        let (mut disk, checksums) = (whole.kill(), Path::new(DATA_DIR).join("member/db.checksums"));
        let lagging = earlier.content(&checksums).unwrap_or_default();
        let is_cut = self.rng.chance(1, 2);
        if is_cut {
            let path = newest_segment(&disk)?;
            let (end, _) = pick(&mut self.rng, &records(&disk.content(&path)?));
            let len = end.saturating_sub(pick(&mut self.rng, &[0, 5]));
            disk.open(&path, OpenMode::ReadWrite)?.set_len(len as u64)?;
        } else {
            disk = inflict(Loss::WalRolledBack, disk, earlier)?;
        }
        // An older WAL with a checksum file that ends at the same entry is a consistent older directory, so that is not drawn.
        match self.rng.below(if is_cut { 3 } else { 1 }) {
            0 => drop(disk.remove_file(&checksums)),
            1 => disk.open(&checksums, OpenMode::Truncate { mode: 0o600 })?.write_at(0, &lagging)?,
            _ => {}
        }
        for disk in [&disk, &whole] {
            match self.rng.below(3) {
                0 => disk.remove_file(&backend_path())?,
                fill => disk
                    .open(&backend_path(), OpenMode::ReadWrite)?
                    .write_at(0, &[(fill as u8 - 1) * 0xff; 2 * PAGE_BYTES])?,
            }
            disk.settle();
        }
        let node = &mut self.nodes[place];
        (node.disk, node.is_damaged, node.damaged_at) = (disk.kill(), true, node.seen.applied);
        node.stopped_at = Default::default();
        self.count("short WALs beside unreadable backends");
        self.expect_lost_wal(place, whole, "a short WAL and an unreadable backend")
    }

    /// A member with peers goes on to recover from them. A sole one exits, and its operator finds the `whole` WAL.
    fn expect_lost_wal(&mut self, place: usize, whole: MemDisk, what: &str) -> Result<(), Text> {
        let rejection = self.rejection_of(place, &self.nodes[place].disk);
        if rejection.is_none_or(|rejection| Directory::after(&rejection) != Directory::WalLost) {
            return Err(format!("{} does not notice {what}", self.nodes[place].name).into());
        }
        if self.nodes.len() == 1 {
            self.nodes[place].disk = whole.kill();
        } else {
            self.note_lost_wal(place);
        }
        Ok(())
    }

    fn note_lost_wal(&mut self, place: usize) {
        let node = &mut self.nodes[place];
        (node.is_damaged, node.stopped_at) = Default::default();
        (node.has_lost_wal, node.has_lost_log, node.promised) = (true, true, Promised::after_loss(self.now));
    }

    /// A backend that has lost its consistent index may leave no proof that the WAL is complete. A member with peers then recovers its
    /// Raft log too, and the operator of a sole one runs the salvage. No other corruption may have that effect.
    pub(in crate::cluster) fn follow_lost_index(&mut self, place: usize) -> Result<(), Text> {
        let node = &self.nodes[place];
        let is_readable =
            || crate::file_checks::consistent_index_on(&node.disk.kill()).is_ok_and(|it| it > 0);
        if !node.is_damaged {
            return Ok(());
        }
        let (has_index, is_sole) = (!node.has_flipped_index && is_readable(), self.nodes.len() == 1);
        if has_index && (!is_sole || has_located_changes(&node.disk.kill())) {
            return Ok(());
        }
        let Some(rejection) = self.rejection_of(place, &node.disk) else { return Ok(()) };
        if is_sole {
            if has_index {
                UNLOCATED_FLIPS.grant(&mut self.counts);
            }
            return self.salvage(place);
        }
        if Directory::after(&rejection) == Directory::WalLost {
            self.count("recoveries for lack of proof");
            self.note_lost_wal(place);
        }
        Ok(())
    }

    /// `etcdutl salvage --from-wal`. The WAL is whole, so no write may be missing afterwards.
    fn salvage(&mut self, place: usize) -> Result<(), Text> {
        let (disk, config) = (self.nodes[place].disk.kill(), self.nodes[place].config(&self.shape));
        let settings =
            MemberSettings { max_learners: config.max_learners, min_lease_ttl: config.min_lease_ttl };
        let failed = |error: node::BootError| format!("the salvage fails: {error}");
        let examined = FromWal::examine(&disk, DATA_DIR.as_ref(), None, &mut |_, _, _| {}).map_err(failed)?;
        let Some(salvage) = examined else { return Ok(()) };
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        drive(&disk, Job::new(async move |cx| salvage.run(&cx, &shared, settings).await)).map_err(failed)?;
        let node = &mut self.nodes[place];
        (node.disk, node.is_damaged, node.stopped_at) = (disk.kill(), false, Default::default());
        self.count("salvages from the WAL");
        Ok(())
    }
}

/// Whether the checksums on `disk` show which pages of its backend have changed.
fn has_located_changes(disk: &MemDisk) -> bool {
    let checksums = Path::new(DATA_DIR).join("member/db.checksums");
    let file = disk.open(&backend_path(), OpenMode::Read).expect("its consistent index is readable");
    !bolt::diagnose(disk, &*file, &checksums, &mut |_| {}, &mut |_, _| {}).is_ok_and(|it| !it.is_complete)
}
