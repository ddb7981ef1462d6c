//! Members on old copies of their disks: the production [`ForkGuard`], and what stands in for the digest of `core/node`.
//!
//! Each write names the write before it in its leader's log. A member that applies it after another one has joined two histories.

use crate::disk::Disk;
use crate::member::Id;
use proto::raftpb::{Entry, Message, MessageType};
use raft::{AppliedEntries, Error, ForkGuard, Raft};
use types::{LogIndex, Term};

/// Stands for a history report, which names the sender's last applied entry.
pub const REPORT: MessageType = MessageType::MsgCheckQuorum;

/// The applied writes, each as index, term and number. Snapshots carry them.
#[derive(Clone, Debug, Default, Hash)]
pub struct Writes(Vec<[u8; 3]>);

impl Writes {
    pub fn parse(bytes: &[u8]) -> Self {
        Self(bytes.as_chunks().0.to_vec())
    }

    pub fn bytes(&self) -> &[u8] {
        self.0.as_flattened()
    }

    fn last(&self) -> u8 {
        self.0.last().map_or(0, |write| write[2])
    }
}

impl AppliedEntries for Writes {
    fn anchor(&self) -> Option<u64> {
        self.0.last().map(|write| write[0].into())
    }

    fn differs_from(&self, entry: &Entry) -> bool {
        let id = [entry.index as u8, entry.term as u8];
        self.0
            .iter()
            .any(|write| write[..2] == id && write_in(entry).is_none_or(|(number, _)| number != write[2]))
    }

    fn admits(&self, index: u64, term: u64) -> bool {
        self.0.iter().all(|write| u64::from(write[0]) != index || u64::from(write[1]) == term)
    }
}

/// What one process knows about histories.
#[derive(Clone, Debug, Default)]
pub struct Comparison {
    pub writes: Writes,
    guard: ForkGuard,
    /// The peers of another history, with one bit per ID.
    ignored: u8,
    /// The newest entry that a peer has reported.
    reported: (Term, LogIndex),
    /// The term and number of its last own write.
    proposed: (u64, u8),
}

impl Comparison {
    pub fn new(writes: Writes) -> Self {
        Self { writes, ..Self::default() }
    }

    /// Proposes a new write at this leader.
    pub fn propose(&mut self, number: u8, raft: &mut Raft, disk: &Disk) {
        let term = raft.status().term.0;
        let on_disk =
            disk.entries.iter().rev().find_map(write_in).map_or(self.writes.last(), |(number, _)| number);
        let before = if self.proposed.0 == term { self.proposed.1 } else { on_disk };
        if raft.propose(vec![b'w', number, before].into()).is_ok() {
            self.proposed = (term, number);
        }
    }

    /// Go etcd does join histories, so it is not `is_checked`.
    pub fn apply(&mut self, entry: &Entry, is_checked: bool) -> Result<(), Error> {
        let Some((number, before)) = write_in(entry) else { return Ok(()) };
        if is_checked && before != self.writes.last() {
            return Err(Error::BrokenLog("it applies a write of another history".into()));
        }
        self.writes.0.push([entry.index as u8, entry.term as u8, number]);
        Ok(())
    }

    /// Returns whether Raft may see `message`.
    pub fn screen(&mut self, raft: &mut Raft, message: &Message) -> Result<bool, Error> {
        let sender = 1 << message.from as Id;
        if message.r#type() == REPORT {
            self.reported = self.reported.max((Term(message.log_term), LogIndex(message.index)));
            return Ok(false);
        }
        if raft.fork_in(message, &self.writes).is_some() {
            self.ignored |= sender;
        }
        if self.ignored & sender != 0 {
            raft.keep_up_with(message);
            return Ok(false);
        }
        if !self.guard.admits(raft, message, &self.writes) || raft.would_elect_without(message, self.reported)
        {
            return Ok(false);
        }
        let is_current = message.term >= raft.status().term.0;
        let Some(snapshot) = message.snapshot.as_ref().filter(|_| is_current) else { return Ok(true) };
        if self.guard.commits_tail(raft, message) {
            // The leader sends it again.
            return Ok(false);
        }
        let theirs = Writes::parse(&snapshot.data.as_deref().unwrap_or_default()[2..]);
        if !theirs.0.starts_with(&self.writes.0) && !self.writes.0.starts_with(&theirs.0) {
            if self.guard.has_proof_of(message) {
                return Err(Error::BrokenLog(
                    "a snapshot of another history would replace its only copy".into(),
                ));
            }
            // This stands for the comparison of digests and databases.
            self.ignored |= sender;
            return Ok(false);
        }
        self.guard.accept(raft, message);
        Ok(true)
    }
}

/// The number of the write in `entry`, and of the one before it.
fn write_in(entry: &Entry) -> Option<(u8, u8)> {
    match entry.data.as_deref() {
        Some(&[b'w', number, before]) => Some((number, before)),
        _ => None,
    }
}
