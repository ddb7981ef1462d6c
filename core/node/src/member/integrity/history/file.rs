//! `member/history`, which lets the digest survive a restart and a power loss; see `docs/internals/formats/history.md`.
//!
//! It has two slots for this member's checkpoints, of which a write can tear only the older, and one for that of a received snapshot.

use super::digest::{Anchor, Digest, Lineage, Point, hash_of};
use prost::Message;
use proto::raftpb::Entry;
use std::path::{Path, PathBuf};
use types::{ClusterId, MemberId};
use vfs::{Cx, Disk, OpenMode};

const NAME: &str = vfs::PrivateFile::History.name();
const MAGIC: &[u8; 8] = b"oxhist\x00\x01";
pub(super) const SLOT_BYTES: usize = 20 << 10;
const RECEIVED_SLOT: usize = 2;

/// A digest as it is stored, and as it travels with a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Checkpoint {
    #[prost(fixed64, tag = 1)]
    cluster: u64,
    #[prost(fixed64, tag = 2)]
    member: u64,
    #[prost(message, required, tag = 3)]
    pub lineage: Lineage,
    #[prost(message, required, tag = 4)]
    pub head: Point,
    /// What the head's entry added to the digest, if that is known.
    #[prost(fixed64, optional, tag = 5)]
    head_hash: Option<u64>,
    #[prost(message, repeated, tag = 6)]
    pub marks: Vec<Point>,
    /// Orders the slots.
    #[prost(uint64, tag = 8)]
    sequence: u64,
    #[prost(message, optional, tag = 9)]
    anchor: Option<Anchor>,
    /// Set if it is that of a received snapshot: whether that is known to contain this member's history.
    #[prost(bool, optional, tag = 10)]
    pub is_continuation: Option<bool>,
}

/// The file of one member.
#[derive(Clone, Debug)]
pub(crate) struct HistoryFile {
    path: PathBuf,
    cluster: ClusterId,
    member: MemberId,
}

impl HistoryFile {
    pub fn new(member_dir: &Path, cluster: ClusterId, member: MemberId) -> Self {
        Self { path: member_dir.join(NAME), cluster, member }
    }

    /// The checkpoints that are intact and belong to this member, the newest first.
    pub fn load(&self, disk: &dyn Disk) -> Vec<Checkpoint> {
        let mut checkpoints: Vec<_> = self.slots(disk).into_iter().flatten().collect();
        checkpoints.sort_by_key(|checkpoint| std::cmp::Reverse(checkpoint.sequence));
        checkpoints
    }

    /// Makes `checkpoint` durable.
    pub async fn save(&self, cx: &Cx, disk: &dyn Disk, checkpoint: Checkpoint) -> vfs::Result<()> {
        let sequences = self.slots(disk).map(|slot| slot.map(|checkpoint| checkpoint.sequence));
        let newest = sequences.into_iter().flatten().max();
        let slot =
            checkpoint.is_continuation.map_or(usize::from(sequences[1] < sequences[0]), |_| RECEIVED_SLOT);
        let sequence = newest.map_or(0, |newest| newest.saturating_add(1));
        let payload = Checkpoint { cluster: self.cluster.0, member: self.member.0, sequence, ..checkpoint }
            .encode_to_vec();
        let header = [crc32c::crc32c(&payload), payload.len() as u32].map(u32::to_le_bytes);
        let file = disk.open(&self.path, OpenMode::Create { mode: 0o600 })?;
        file.write_at((slot * SLOT_BYTES) as u64, &[&MAGIC[..], header.as_flattened(), &payload].concat())?;
        cx.sync_data(&file).await?;
        // Release 0.5.0 did not fsync the name, and wrote no sequence.
        match self.path.parent().filter(|_| sequence <= 1) {
            Some(dir) => cx.sync_dir(dir).await,
            None => Ok(()),
        }
    }

    pub fn remove(&self, disk: &dyn Disk) -> vfs::Result<()> {
        disk.remove_file(&self.path)
    }

    fn slots(&self, disk: &dyn Disk) -> [Option<Checkpoint>; 3] {
        let file = disk.open(&self.path, OpenMode::Read).ok();
        [0, 1, RECEIVED_SLOT].map(|slot| {
            let mut bytes = vec![0; SLOT_BYTES];
            let length = file.as_ref()?.read_at((slot * SLOT_BYTES) as u64, &mut bytes).ok()?;
            let (crc, rest) = bytes[..length].strip_prefix(MAGIC)?.split_first_chunk()?;
            let (size, rest) = rest.split_first_chunk()?;
            let payload = rest.get(..u32::from_le_bytes(*size) as usize)?;
            let checkpoint = Checkpoint::parse(payload)?;
            let is_own = (checkpoint.cluster, checkpoint.member) == (self.cluster.0, self.member.0);
            (is_own && crc32c::crc32c(payload) == u32::from_le_bytes(*crc)).then_some(checkpoint)
        })
    }
}

impl Checkpoint {
    pub fn of(digest: &Digest) -> Self {
        Self::at(digest, digest.head())
    }

    /// The checkpoint of `digest` at one of its points.
    pub fn at(digest: &Digest, head: Point) -> Self {
        let previous = head.index.checked_sub(1).and_then(|index| digest.at(index));
        Self {
            lineage: digest.lineage(),
            head,
            head_hash: previous.map(|previous| head.digest.wrapping_sub(previous.digest)),
            marks: digest.marks().filter(|mark| mark.index <= head.index).collect(),
            anchor: digest.anchor.filter(|anchor| anchor.index <= head.index),
            ..Self::default()
        }
    }

    pub fn parse(payload: &[u8]) -> Option<Self> {
        let is_sorted = |it: &Self| it.marks.is_sorted_by(|a, b| a.index < b.index && a.term <= b.term);
        Self::decode(payload).ok().filter(is_sorted)
    }

    /// The digest at entry `applied`, from the WAL's `entries`, which follow the snapshot with this index and term. `None`
    /// if they do not lead through the checkpoint, or if it came with a snapshot that was not installed.
    pub fn digest_at(&self, applied: u64, (index, term): (u64, u64), entries: &[Entry]) -> Option<Digest> {
        let up_to = |last: u64| entries.get(..usize::try_from(last.checked_sub(index)?).ok()?);
        let covered = up_to(self.head.index)?;
        let is_same = covered.last().map_or(term == self.head.term, |last| {
            let has_hash = self.head_hash.is_none_or(|hash| hash == hash_of(last));
            last.term == self.head.term && has_hash && self.is_continuation.is_none()
        });
        let digest = covered.iter().fold(self.head.digest, |sum, entry| sum.wrapping_sub(hash_of(entry)));
        let start = Point { index, term, digest, ..Point::default() };
        let mut digest = Digest::with_marks(self.lineage, start, &self.marks);
        digest.anchor = self.anchor.filter(|anchor| anchor.index <= index);
        up_to(applied)?.iter().for_each(|entry| digest.push(entry, 0, 0));
        is_same.then_some(digest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use vfs::mem::MemDisk;

    fn entries(data: &'static str) -> Vec<Entry> {
        let entry = |index| Entry { index, term: 2 + index / 7, data: Some(data.into()), ..Entry::default() };
        (1..=30).map(entry).collect()
    }

    fn digest_of(entries: &[Entry]) -> Digest {
        let mut digest = Digest::new(Lineage { index: 0, salt: 5 }, Point { digest: 99, ..Point::default() });
        entries.iter().for_each(|entry| digest.push(entry, 0, 0));
        digest
    }

    fn file_of(member: u64) -> HistoryFile {
        HistoryFile::new(Path::new("/"), ClusterId(1), MemberId(member))
    }

    fn save(disk: &MemDisk, checkpoint: Checkpoint) -> vfs::Result<()> {
        let shared = disk.clone();
        vfs::drive(disk, vfs::Job::new(async move |cx| file_of(2).save(&cx, &shared, checkpoint).await))
    }

    fn saved(entries: &[Entry]) -> (MemDisk, HistoryFile) {
        let disk = MemDisk::new();
        save(&disk, Checkpoint::of(&digest_of(entries))).unwrap();
        (disk, file_of(2))
    }

    #[test]
    fn a_torn_write_or_a_received_checkpoint_leaves_the_last_one() {
        let (all, heads) = (entries("a"), |disk: &MemDisk| {
            Vec::from_iter(file_of(2).load(disk).iter().map(|checkpoint| checkpoint.head.index))
        });
        let (disk, file) = saved(&all[..5]);
        for last in [10, 15] {
            save(&disk, Checkpoint::of(&digest_of(&all[..last]))).unwrap();
        }
        let received = Checkpoint { is_continuation: Some(true), ..Checkpoint::of(&digest_of(&all)) };
        save(&disk, received.clone()).unwrap();
        let after_power_loss = disk.crash(vfs::mem::Damage::LoseAll, &mut stdx::prng::Prng::new(0));
        assert_eq!(heads(&after_power_loss), [30, 15, 10]);
        assert!(received.digest_at(30, (0, 0), &all).is_none(), "its snapshot was not installed");

        disk.open(&file.path, OpenMode::ReadWrite).unwrap().write_at(SLOT_BYTES as u64, b"torn").unwrap();
        save(&disk, Checkpoint::of(&digest_of(&all[..20]))).unwrap();
        assert_eq!(heads(&disk), [20, 30, 15]);
    }

    #[test]
    fn a_checkpoint_gives_the_digest_of_any_entry_that_the_wal_connects_it_with() {
        let all = entries("a");
        let checkpoint = file_of(2).load(&saved(&all[..20]).0).remove(0);
        for (snapshot, applied) in [(10, 10), (10, 15), (10, 30), (20, 20), (20, 25)] {
            let at = (snapshot as u64, all[snapshot - 1].term);
            let digest = checkpoint.digest_at(applied as u64, at, &all[snapshot..]).unwrap();
            let whole = digest_of(&all[..applied]);
            assert_eq!((digest.lineage(), digest.head()), (whole.lineage(), whole.head()));
            assert!(digest.marks().eq(whole.marks()));
            // At the snapshot itself, the later entries that the WAL holds supply an anchor.
            assert_eq!(digest.anchor, whole.anchor.filter(|_| applied > 10));
        }
        assert!(
            checkpoint.digest_at(25, (21, all[20].term), &all[21..]).is_none(),
            "a snapshot has passed it"
        );
        assert!(checkpoint.digest_at(15, (0, 0), &all[..15]).is_none(), "the WAL ends before it");
        assert!(checkpoint.digest_at(25, (0, 0), &entries("b")).is_none(), "its entry was replaced");
    }

    #[test]
    fn a_changed_truncated_or_foreign_file_is_ignored() {
        let (disk, file) = saved(&entries("a"));
        let bytes = disk.content(&file.path).unwrap();
        assert_eq!([file.load(&disk).len(), file_of(3).load(&disk).len()], [1, 0]);
        for position in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[position] ^= 1 << (position % 8);
            for content in [&flipped, &bytes[..position]] {
                disk.open(&file.path, OpenMode::Truncate { mode: 0o600 })
                    .unwrap()
                    .write_at(0, content)
                    .unwrap();
                assert!(file.load(&disk).is_empty(), "byte {position}");
            }
        }
    }
}
