//! An external merge sort of the keys of a file. Input that is already sorted makes one run.

use bytes::Bytes;
use proto::mvccpb::KeyValue;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;

/// A key, and the number of its line.
pub(crate) type Entry = (KeyValue, u64);

/// Holds up to `chunk_bytes_max` in memory, and more in a file without a name in `TMPDIR`.
pub(crate) struct Sorter {
    chunk_bytes_max: usize,
    chunk: Vec<Entry>,
    chunk_bytes: usize,
    spool: Option<File>,
    /// The offset in `spool` and the number of entries of each sorted run.
    runs: Vec<(u64, usize)>,
    last_spooled: Bytes,
}

impl Sorter {
    pub fn new(chunk_bytes_max: usize) -> Self {
        Self {
            chunk_bytes_max,
            chunk: Vec::new(),
            chunk_bytes: 0,
            spool: None,
            runs: Vec::new(),
            last_spooled: Bytes::new(),
        }
    }

    pub fn push(&mut self, entry: Entry) -> io::Result<()> {
        self.chunk_bytes += size_of::<Entry>() + entry.0.key.len() + entry.0.value.len();
        self.chunk.push(entry);
        if self.chunk_bytes >= self.chunk_bytes_max { self.spill() } else { Ok(()) }
    }

    pub fn finish(mut self) -> io::Result<Sorted> {
        if self.spool.is_some() {
            self.spill()?;
        }
        self.sort_chunk();
        Ok(match self.spool {
            Some(spool) => Sorted::Spooled { spool, runs: self.runs },
            None => Sorted::InMemory(self.chunk),
        })
    }

    fn sort_chunk(&mut self) {
        self.chunk.sort_by(|first, second| first.0.key.cmp(&second.0.key));
    }

    fn spill(&mut self) -> io::Result<()> {
        self.sort_chunk();
        let Some((first, last)) = self.chunk.first().zip(self.chunk.last()) else { return Ok(()) };
        let spool = match &mut self.spool {
            Some(spool) => spool,
            none => none.insert(tempfile::tempfile()?),
        };
        match self.runs.last_mut() {
            Some((_, count)) if self.last_spooled <= first.0.key => *count += self.chunk.len(),
            _ => self.runs.push((spool.stream_position()?, self.chunk.len())),
        }
        self.last_spooled = last.0.key.clone();
        self.chunk_bytes = 0;
        let mut out = BufWriter::new(spool);
        for (kv, line) in self.chunk.drain(..) {
            let numbers = [kv.key.len() as u64, kv.value.len() as u64, kv.lease.cast_unsigned(), line];
            out.write_all(numbers.map(u64::to_le_bytes).as_flattened())?;
            out.write_all(&kv.key)?;
            out.write_all(&kv.value)?;
        }
        out.flush()
    }
}

pub(crate) enum Sorted {
    InMemory(Vec<Entry>),
    Spooled { spool: File, runs: Vec<(u64, usize)> },
}

impl Sorted {
    /// By key, then in the order in which they were pushed. Each run takes a buffer and one key of memory.
    pub fn entries(&self) -> io::Result<Box<dyn Iterator<Item = io::Result<Entry>> + '_>> {
        let (spool, runs) = match self {
            Self::InMemory(entries) => return Ok(Box::new(entries.iter().cloned().map(Ok))),
            Self::Spooled { spool, runs } => (spool, runs),
        };
        let open = |&(offset, left)| Run { input: BufReader::new(Cursor { file: spool, offset }), left };
        let (mut runs, mut heads) = (Vec::from_iter(runs.iter().map(open)), BinaryHeap::new());
        for (position, run) in runs.iter_mut().enumerate() {
            heads.extend(run.head(position)?);
        }
        Ok(Box::new(std::iter::from_fn(move || {
            let Reverse(Head { key, run, line, lease, value_len }) = heads.pop()?;
            Some(runs[run].bytes(value_len).and_then(|value| {
                heads.extend(runs[run].head(run)?);
                Ok((KeyValue { key, value, lease, ..KeyValue::default() }, line))
            }))
        })))
    }
}

/// The next entry of a run, whose value is yet to be read.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Head {
    key: Bytes,
    run: usize,
    line: u64,
    lease: i64,
    value_len: u64,
}

struct Run<'a> {
    input: BufReader<Cursor<'a>>,
    left: usize,
}

impl Run<'_> {
    fn head(&mut self, run: usize) -> io::Result<Option<Reverse<Head>>> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        let mut numbers = [[0; 8]; 4];
        self.input.read_exact(numbers.as_flattened_mut())?;
        let [key_len, value_len, lease, line] = numbers.map(u64::from_le_bytes);
        Ok(Some(Reverse(Head {
            key: self.bytes(key_len)?,
            run,
            line,
            lease: lease.cast_signed(),
            value_len,
        })))
    }

    fn bytes(&mut self, len: u64) -> io::Result<Bytes> {
        let mut bytes = vec![0; len as usize];
        self.input.read_exact(&mut bytes)?;
        Ok(bytes.into())
    }
}

/// One of several readers of a file.
struct Cursor<'a> {
    file: &'a File,
    offset: u64,
}

impl Read for Cursor<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(buffer, self.offset).inspect(|len| self.offset += *len as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stdx::prng::Prng;

    fn sorted(entries: &[Entry], chunk_bytes_max: usize) -> Sorted {
        let mut sorter = Sorter::new(chunk_bytes_max);
        entries.iter().for_each(|entry| sorter.push(entry.clone()).unwrap());
        sorter.finish().unwrap()
    }

    #[test]
    fn it_sorts_as_a_stable_sort_in_memory_does() {
        for seed in 0..100 {
            let mut random = Prng::new(seed);
            let entry = |line| {
                let key = random.below(50).to_string().into();
                let value = vec![line as u8; random.below(300) as usize].into();
                (KeyValue { key, value, lease: random.next_u64().cast_signed(), ..KeyValue::default() }, line)
            };
            let mut entries = Vec::from_iter((0..seed).map(entry));
            let shuffled = sorted(&entries, 1 << random.below(16));
            entries.sort_by_key(|(kv, _)| kv.key.clone());
            let in_order = sorted(&entries, 1);
            assert!(
                seed == 0 || matches!(&in_order, Sorted::Spooled { runs, .. } if runs.len() == 1),
                "seed {seed}"
            );
            for sorted in [&shuffled, &shuffled, &in_order] {
                assert_eq!(
                    Vec::from_iter(sorted.entries().unwrap().map(Result::unwrap)),
                    entries,
                    "seed {seed}"
                );
            }
        }
    }
}
