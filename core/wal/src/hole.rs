//! Tells a hole in fsynced records from a torn write, by the frames that follow it.
//!
//! Both read as zeroed sectors with records after them, because the sectors of a write reach the disk in any order. But a crash
//! tears only what was written since the last fsync. In Go etcd and oxetcd alike, that is some STATE records with a new commit index,
//! and then at most one batch that needs an fsync: entries, a SNAPSHOT, or a new term or vote. So any frame after such a batch proves
//! that its fsync had returned. For the last batch, oxetcd appends a [mark](crate::record::Batch::push_mark) after each fsync.

use crate::bit_flip::{HEADER_LEN_MAX, Header};
use crate::error::Result;
use crate::frame::WORD_LEN;
use crate::reader::{End, Next, Reader, Window};
use crate::record::{self, Kind};
use crate::segment::Segment;
use bytes::Bytes;
use prost::Message as _;
use proto::raftpb::{Entry, HardState};

/// What the records before the end have said.
pub(crate) struct Before {
    pub state: HardState,
    /// The index and the term of the last entry.
    pub last: (u64, u64),
}

/// Examines what follows `end` in the last segment. Returns whether it has frames of an unfinished write.
///
/// # Errors
/// [`crate::Error::Corrupt`] if the frames show that the bytes at `end` were fsynced.
pub(crate) fn check(segment: &Segment, end: &End, before: &Before) -> Result<bool> {
    let mut frames =
        Frames { segment, len: segment.file.len()?, offset: end.offset, window: Window::default() };
    let mut next = frames.next()?;
    let (mut seen, has_frames) = (Seen::Commits, next.is_some());
    while next.is_some() {
        // A value may contain WAL records, and a file system may expose blocks of a deleted segment. So each run of frames with an
        // unbroken CRC chain is judged as a whole, and ignored if it only repeats the past.
        let (mut seen_with_run, mut has_older, mut has_newer, mut crc) = (seen, false, false, None);
        while let Some(frame) = next.take_if(|frame| crc.is_none_or(|crc| frame.follows(crc))) {
            let is_older = frame.is_older_than(before);
            has_older |= is_older;
            has_newer |= frame.entry().is_some() && !is_older;
            seen_with_run = seen_with_run.and(&frame, end.offset, &before.state);
            (crc, next) = (Some(frame.crc), frames.next()?);
        }
        if has_older && !has_newer {
            continue;
        }
        seen = seen_with_run;
        if let Seen::Fsync { proof_at } = seen {
            if has_grown(segment, end)? {
                return Ok(false);
            }
            let found =
                format!("a hole; the record at offset {proof_at} was written after this one was fsynced");
            return Err(segment.corrupt(end.offset, "a record", found));
        }
    }
    Ok(has_frames)
}

/// Whether a running member has appended since `end` was read, which the later frames then only show.
fn has_grown(segment: &Segment, end: &End) -> Result<bool> {
    let mut reader = Reader::new(std::slice::from_ref(segment))?;
    reader.go_to(end.offset, end.crc);
    Ok(matches!(reader.next()?, Next::Record(_)))
}

/// What the frames from the end on amount to.
#[derive(Clone, Copy)]
enum Seen {
    /// At most new commit indexes.
    Commits,
    Entries,
    Snapshot,
    /// A batch that needs an fsync, up to the STATE that ends it.
    Batch,
    /// A frame that was written after an fsync of the first one.
    Fsync {
        proof_at: u64,
    },
}

impl Seen {
    fn and(self, frame: &Frame, first_at: u64, before: &HardState) -> Self {
        let fsync = Self::Fsync { proof_at: frame.offset };
        let is_new = |state: HardState| (state.term, state.vote) != (before.term, before.vote);
        match (self, frame.kind) {
            (Self::Fsync { .. }, _) => self,
            (Self::Batch, _) => fsync,
            (_, Kind::State) if record::is_mark(&frame.data) && frame.offset > first_at => fsync,
            (Self::Commits, Kind::State) if !frame.state().is_some_and(is_new) => self,
            (_, Kind::State) => Self::Batch,
            (Self::Commits | Self::Entries, Kind::Entry) => Self::Entries,
            (Self::Commits, Kind::Snapshot) => Self::Snapshot,
            (_, Kind::Entry | Kind::Snapshot) => fsync,
            (_, Kind::Crc | Kind::Metadata) => self,
        }
    }
}

/// A frame with an intact header. Its data may lack sectors.
struct Frame {
    offset: u64,
    kind: Kind,
    crc: u32,
    data: Bytes,
}

impl Frame {
    fn follows(&self, crc: u32) -> bool {
        crc32c::crc32c_append(crc, &self.data) == self.crc
    }

    fn state(&self) -> Option<HardState> {
        HardState::decode(self.data.clone()).ok()
    }

    fn entry(&self) -> Option<Entry> {
        (self.kind == Kind::Entry).then(|| Entry::decode(self.data.clone()).ok())?
    }

    /// Whether it fits before the end of the WAL rather than after it.
    fn is_older_than(&self, Before { state, last }: &Before) -> bool {
        match self.kind {
            Kind::Entry => self.entry().is_some_and(|it| it.index <= last.0 && it.term <= last.1),
            Kind::State => self.state().is_some_and(|it| it.term < state.term || it.commit < state.commit),
            Kind::Snapshot => false,
            Kind::Crc | Kind::Metadata => true,
        }
    }
}

/// Finds the frames among zeroed sectors and the remains of other frames.
struct Frames<'a> {
    segment: &'a Segment,
    len: u64,
    offset: u64,
    window: Window,
}

impl Frames<'_> {
    fn next(&mut self) -> Result<Option<Frame>> {
        while self.offset < self.len {
            let offset = self.offset;
            let bytes = self.read(offset, HEADER_LEN_MAX)?;
            let Some(header) = Header::of(bytes) else {
                let zero_words =
                    bytes.as_chunks().0.iter().take_while(|word| **word == [0; WORD_LEN]).count();
                self.offset += (zero_words.max(1) * WORD_LEN) as u64;
                if !self.window.contains(self.offset, HEADER_LEN_MAX) {
                    // Most of a segment is usually reserved space.
                    let data = self.segment.file.next_data(self.offset).unwrap_or(self.len);
                    self.offset = self.offset.max(data - data % WORD_LEN as u64);
                }
                continue;
            };
            self.offset += header.frame_len();
            let data = header.data(self.read(offset, header.frame_len())?);
            let (kind, crc, data) = (header.kind, header.crc, Bytes::copy_from_slice(data));
            return Ok(Some(Frame { offset, kind, crc, data }));
        }
        Ok(None)
    }

    /// At least `len` bytes at `offset`, unless the file ends earlier.
    fn read(&mut self, offset: u64, len: u64) -> Result<&[u8]> {
        let left = self.len - offset;
        if !self.window.contains(offset, len.min(left)) {
            self.window.fill(self.segment, offset, len.max(Window::CHUNK_LEN).min(left))?;
        }
        Ok(self.window.rest(offset))
    }
}
