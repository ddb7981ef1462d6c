//! `member/history`, which lets the digest survive a restart; see `docs/internals/formats/history.md`.
//!
//! It is never fsynced. Without a valid one the member begins a new lineage, which costs one comparison of key-value hashes.

use super::digest::{Digest, Lineage, Point, hash_of};
use crate::member::durability::small_file::SmallFile;
use prost::Message;
use proto::raftpb::Entry;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::{ClusterId, MemberId};
use vfs::{Disk, OpenMode};

const NAME: &str = "history";
const MAGIC: &[u8; 8] = b"oxhist\x00\x01";
const FILE_BYTES_MAX: usize = 64 << 10;

/// The content of the file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Checkpoint {
    #[prost(fixed64, tag = 1)]
    cluster: u64,
    #[prost(fixed64, tag = 2)]
    member: u64,
    #[prost(message, required, tag = 3)]
    lineage: Lineage,
    #[prost(message, required, tag = 4)]
    head: Point,
    /// What the head's entry added to the digest, if that is known.
    #[prost(fixed64, optional, tag = 5)]
    head_hash: Option<u64>,
    #[prost(message, repeated, tag = 6)]
    marks: Vec<Point>,
    /// The peers that have sent history reports.
    #[prost(fixed64, repeated, tag = 7)]
    pub peers: Vec<u64>,
}

/// The file of one member.
pub(crate) struct HistoryFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    cluster: ClusterId,
    member: MemberId,
}

impl HistoryFile {
    pub fn new(disk: Arc<dyn Disk>, member_dir: &Path, cluster: ClusterId, member: MemberId) -> Self {
        Self { disk, path: member_dir.join(NAME), cluster, member }
    }

    /// `None` unless the file is intact and belongs to this member.
    pub fn load(&self) -> Option<Checkpoint> {
        Self::read(&*self.disk, self.path.parent()?, self.cluster, self.member)
    }

    /// The same for a member that does not run.
    pub fn read(
        disk: &dyn Disk,
        member_dir: &Path,
        cluster: ClusterId,
        member: MemberId,
    ) -> Option<Checkpoint> {
        let mut bytes = vec![0; FILE_BYTES_MAX];
        let length = disk.open(&member_dir.join(NAME), OpenMode::Read).ok()?.read_at(0, &mut bytes).ok()?;
        let (crc, rest) = bytes[..length].strip_prefix(MAGIC)?.split_first_chunk()?;
        let (size, rest) = rest.split_first_chunk()?;
        let payload = rest.get(..u32::from_le_bytes(*size) as usize)?;
        let checkpoint = Checkpoint::decode(payload).ok()?;
        let is_valid = crc32c::crc32c(payload) == u32::from_le_bytes(*crc)
            && (checkpoint.cluster, checkpoint.member) == (cluster.0, member.0)
            && checkpoint.marks.is_sorted_by(|a, b| a.index < b.index && a.term <= b.term);
        is_valid.then_some(checkpoint)
    }

    /// The file with a checkpoint of `digest`.
    pub fn with(&self, digest: &Digest, peers: Vec<u64>) -> SmallFile {
        let head = digest.head();
        let previous = head.index.checked_sub(1).and_then(|index| digest.at(index));
        let checkpoint = Checkpoint {
            cluster: self.cluster.0,
            member: self.member.0,
            lineage: digest.lineage(),
            head,
            head_hash: previous.map(|previous| head.digest.wrapping_sub(previous.digest)),
            marks: digest.marks().collect(),
            peers,
        };
        let payload = checkpoint.encode_to_vec();
        let header = [crc32c::crc32c(&payload), payload.len() as u32].map(u32::to_le_bytes);
        let content = [&MAGIC[..], header.as_flattened(), &payload].concat();
        SmallFile { disk: self.disk.clone(), path: self.path.clone(), content }
    }

    pub fn remove(disk: &dyn Disk, member_dir: &Path) -> vfs::Result<()> {
        let path = member_dir.join(NAME);
        if disk.exists(&path)? { disk.remove_file(&path) } else { Ok(()) }
    }
}

impl Checkpoint {
    /// The digest at entry `applied`, from the WAL's `entries`, which follow the snapshot with this index and term. `None`
    /// if they do not lead through the checkpoint.
    pub fn digest_at(&self, applied: u64, (index, term): (u64, u64), entries: &[Entry]) -> Option<Digest> {
        let up_to = |last: u64| entries.get(..usize::try_from(last.checked_sub(index)?).ok()?);
        let covered = up_to(self.head.index)?;
        let is_same = covered.last().map_or(term == self.head.term, |last| {
            last.term == self.head.term && self.head_hash.is_none_or(|hash| hash == hash_of(last))
        });
        let start = covered.iter().fold(self.head.digest, |sum, entry| sum.wrapping_sub(hash_of(entry)));
        let mut digest =
            Digest::with_marks(self.lineage, Point { index, term, digest: start, revision: 0 }, &self.marks);
        up_to(applied)?.iter().for_each(|entry| digest.push(entry, 0));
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
        entries.iter().for_each(|entry| digest.push(entry, 0));
        digest
    }

    fn saved(entries: &[Entry]) -> (MemDisk, HistoryFile) {
        let disk = MemDisk::new();
        disk.create_dir_all(Path::new("/m"), 0o700).unwrap();
        let file = HistoryFile::new(Arc::new(disk.clone()), Path::new("/m"), ClusterId(1), MemberId(2));
        file.with(&digest_of(entries), vec![3]).write().unwrap();
        (disk, file)
    }

    #[test]
    fn a_checkpoint_gives_the_digest_of_any_entry_that_the_wal_connects_it_with() {
        let all = entries("a");
        let checkpoint = saved(&all[..20]).1.load().unwrap();
        for (snapshot, applied) in [(10, 10), (10, 15), (10, 30), (20, 20), (20, 25)] {
            let at = (snapshot as u64, all[snapshot - 1].term);
            let digest = checkpoint.digest_at(applied as u64, at, &all[snapshot..]).unwrap();
            let whole = digest_of(&all[..applied]);
            assert_eq!((digest.lineage(), digest.head()), (whole.lineage(), whole.head()));
            assert!(digest.marks().eq(whole.marks()));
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
        let foreign = HistoryFile::new(Arc::new(disk.clone()), Path::new("/m"), ClusterId(1), MemberId(3));
        assert!(file.load().is_some() && foreign.load().is_none());
        for position in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[position] ^= 1 << (position % 8);
            for content in [&flipped, &bytes[..position]] {
                disk.open(&file.path, OpenMode::Truncate { mode: 0o600 })
                    .unwrap()
                    .write_at(0, content)
                    .unwrap();
                assert!(file.load().is_none(), "byte {position}");
            }
        }
    }
}
