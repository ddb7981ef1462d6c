//! The tombstones of a large deletion in the write buffer. Their keys ascend, so each is stored as its difference from the last.

use crate::segment::Record;
use types::Revision;

/// Tombstones in order of revision.
#[derive(Debug, Default)]
pub(crate) struct Tombstones {
    runs: Vec<Run>,
    /// The value of the newest.
    last: Vec<u8>,
    len: usize,
}

/// Up to [`RUN_LEN_MAX`] tombstones with consecutive sub revisions.
#[derive(Debug)]
struct Run {
    first: Revision,
    len: i64,
    /// For each value: how many bytes it shares with the one before, how many follow (16 bits each), and those.
    bytes: Vec<u8>,
}

impl Run {
    fn last(&self) -> Revision {
        Revision::new(self.first.main, self.first.sub + self.len - 1)
    }
}

impl Tombstones {
    /// Whether `record` belongs here. The first ones of a transaction do not: most have no more.
    pub fn takes(record: &Record) -> bool {
        record.is_tombstone && record.revision.sub >= SUB_MIN && record.value.len() <= u16::MAX.into()
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn first_revision(&self) -> Option<Revision> {
        self.runs.first().map(|run| run.first)
    }

    pub fn last_revision(&self) -> Option<Revision> {
        self.runs.last().map(Run::last)
    }

    /// Appends a record that it [takes](Self::takes), and that is above all others.
    pub fn push(&mut self, Record { revision, value, .. }: &Record) {
        let previous = Revision::new(revision.main, revision.sub - 1);
        if !self.runs.last().is_some_and(|run| run.len < RUN_LEN_MAX && run.last() == previous) {
            self.runs.last_mut().into_iter().for_each(|run| run.bytes.shrink_to_fit());
            self.runs.push(Run { first: *revision, len: 0, bytes: Vec::new() });
            self.last.clear();
        }
        let run = self.runs.last_mut().expect("pushed above if there was none");
        let shared = self.last.iter().zip(value.iter()).take_while(|(one, other)| one == other).count();
        for number in [shared, value.len() - shared] {
            run.bytes.extend(u16::try_from(number).expect("it takes only short values").to_le_bytes());
        }
        run.bytes.extend_from_slice(&value[shared..]);
        run.len += 1;
        self.len += 1;
        self.last.truncate(shared);
        self.last.extend_from_slice(&value[shared..]);
    }

    /// The tombstone at `from` or the first after it, unless that is after `until`.
    pub fn first_within(&self, from: Revision, until: Option<Revision>) -> Option<Record> {
        let run = self.runs.get(self.runs.partition_point(|run| run.last() < from))?;
        let revision = Some(from.max(run.first)).filter(|found| until.is_none_or(|until| *found <= until))?;
        let (mut rest, mut value) = (&run.bytes[..], Vec::new());
        for _ in run.first.sub..=revision.sub {
            let (&[a, b, c, d], after) = rest.split_first_chunk().expect("a run has its values");
            let suffix;
            (suffix, rest) = after.split_at(u16::from_le_bytes([c, d]).into());
            value.truncate(u16::from_le_bytes([a, b]).into());
            value.extend_from_slice(suffix);
        }
        Some(Record { revision, is_tombstone: true, value: value.into() })
    }
}

const SUB_MIN: i64 = 64;
/// A lookup decodes half of a run.
const RUN_LEN_MAX: i64 = 16;
