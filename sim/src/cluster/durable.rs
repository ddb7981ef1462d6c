//! What a power loss would leave of a member's WAL. It is parsed here, so that a fault in the `wal` crate cannot hide itself.

use crate::shape::DATA_DIR;
use prost::Message;
use proto::raftpb::{Entry, EntryType, HardState};
use proto::walpb::{Record, Snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use stdx::prng::Prng;
use vfs::mem::{Damage, MemDisk};
use vfs::{Disk, File, OpenMode};

const ENTRY: i64 = 2;
const STATE: i64 = 3;
const SNAPSHOT: i64 = 5;

#[derive(Default)]
pub struct Durable {
    pub state: HardState,
    snapshot: u64,
    /// By index.
    terms: BTreeMap<u64, u64>,
    /// The indexes of the configuration changes among them.
    pub changes: BTreeSet<u64>,
    /// The indexes of the requests among them.
    requests: BTreeSet<u64>,
    /// The segment and the offset at which reading continues.
    cursor: (String, u64),
}

impl Durable {
    /// Whether the WAL has this entry, or a snapshot in its place. Without a `term`, any will do.
    pub fn holds(&self, index: u64, term: Option<u64>) -> bool {
        index <= self.snapshot.min(self.state.commit)
            || self.terms.get(&index).is_some_and(|own| term.is_none_or(|term| term == *own))
    }

    /// Whether it has a committed request, and all entries from there to the last snapshot.
    pub fn has_committed_request(&self) -> bool {
        let newest = self.requests.range(..=self.state.commit).next_back();
        newest.is_some_and(|newest| (*newest..=self.snapshot).all(|index| self.terms.contains_key(&index)))
    }

    /// Whether `claim` is true of the WAL on `disk`, which is read only if what is known does not show that.
    pub fn shows(&mut self, disk: &MemDisk, claim: impl Fn(&Self) -> bool) -> bool {
        if claim(self) {
            return true;
        }
        let disk = disk.crash(Damage::LoseAll, &mut Prng::new(0));
        self.read_on(&disk);
        if !claim(self) {
            // A repair may have replaced the segments.
            *self = Self::default();
            self.read_on(&disk);
        }
        claim(self)
    }

    fn read_on(&mut self, disk: &MemDisk) {
        let directory = Path::new(DATA_DIR).join("member/wal");
        for name in disk.list(&directory).unwrap_or_default() {
            if !name.ends_with(".wal") || name < self.cursor.0 {
                continue;
            }
            let file = disk.open(&directory.join(&name), OpenMode::Read).expect("it was listed");
            if name > self.cursor.0 {
                self.cursor = (name, 0);
            }
            while self.read_frame(&*file).is_some() {}
        }
    }

    fn read_frame(&mut self, file: &dyn File) -> Option<()> {
        let mut word = [0; 8];
        file.read_at(self.cursor.1, &mut word).ok()?;
        let length = Some(u64::from_le_bytes(word) << 8 >> 8).filter(|it| (1..1 << 26).contains(it))?;
        let mut bytes = vec![0; length as usize];
        file.read_at(self.cursor.1 + 8, &mut bytes).ok()?;
        let record = Record::decode(bytes::Bytes::from(bytes)).ok()?;
        let data = record.data.unwrap_or_default();
        match record.r#type {
            ENTRY => {
                let entry = Entry::decode(data).ok()?;
                self.terms.split_off(&entry.index);
                self.terms.insert(entry.index, entry.term);
                self.requests.split_off(&entry.index);
                self.requests.extend(raft::has_request(&entry).then_some(entry.index));
                self.changes.split_off(&entry.index);
                self.changes.extend((entry.r#type() == EntryType::EntryConfChange).then_some(entry.index));
            }
            STATE => self.state = HardState::decode(data).ok()?,
            SNAPSHOT => self.snapshot = self.snapshot.max(Snapshot::decode(data).ok()?.index),
            _ => {}
        }
        self.cursor.1 += 8 + length.next_multiple_of(8);
        Some(())
    }
}
