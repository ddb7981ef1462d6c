//! Reads the records of consecutive segments in order, and decides how they end.

use crate::bit_flip::{self, Cause, HEADER_LEN_MAX, Header};
use crate::error::{Error, Result};
use crate::frame::{Length, SECTOR_LEN, WORD_LEN, has_unwritten_sector};
use crate::overwritten;
use crate::record::Kind;
use crate::segment::{Segment, SegmentName};
use bytes::Bytes;
use prost::Message as _;
use proto::walpb;

/// A record whose CRC is right.
pub(crate) struct Record<'a> {
    pub(crate) kind: Kind,
    /// A separate allocation, so that a long-lived entry does not keep the read buffer alive.
    pub(crate) data: Bytes,
    segment: &'a Segment,
    /// Where its frame starts.
    offset: u64,
}

impl Record<'_> {
    /// Decodes the data as a message.
    pub(crate) fn decode<M: prost::Message + Default>(&self) -> Result<M> {
        M::decode(self.data.clone())
            .map_err(|error| self.corrupt(format!("{:?} data", self.kind), error.to_string()))
    }

    /// An error about this record.
    pub(crate) fn corrupt(&self, expected: impl Into<String>, found: impl Into<String>) -> Error {
        self.segment.corrupt(self.offset, expected, found)
    }
}

/// Where and how the records end.
#[derive(Clone, Debug)]
pub(crate) struct End {
    /// The offset after the last complete frame of the last segment.
    pub(crate) offset: u64,
    /// The running CRC there.
    pub(crate) crc: u32,
    /// What is wrong with the torn frame that follows; `None` for a clean end.
    pub(crate) torn: Option<String>,
    /// Bytes of the last segment that were corrected while reading, by offset; see [`Cause::Either`].
    pub(crate) restored: Vec<(u64, u8)>,
}

/// What comes next.
pub(crate) enum Next<'a> {
    Record(Record<'a>),
    End(End),
}

/// Reads segment after segment.
///
/// A zero length word, whole or cut short, or the end of the file at a frame boundary, ends a segment. Each segment must
/// open with a CRC record; these are checked here and not handed out.
pub(crate) struct Reader<'a> {
    segment: &'a Segment,
    later: &'a [Segment],
    segment_len: u64,
    /// Where the next frame starts.
    offset: u64,
    window: Window,
    crc: u32,
    /// Whether CRC and METADATA of this segment were read. They are durable before the segment has its name, so no
    /// crash can have cut them short.
    has_head: bool,
    allows_torn_write: bool,
    restored: Vec<(u64, u8)>,
}

impl<'a> Reader<'a> {
    /// Starts at the first of `segments`, which are consecutive.
    ///
    /// # Panics
    /// If there are none.
    pub(crate) fn new(segments: &'a [Segment]) -> Result<Self> {
        let (segment, later) = segments.split_first().expect("the caller has found segments");
        let segment_len = segment.file.len()?;
        Ok(Self {
            segment,
            later,
            segment_len,
            offset: 0,
            window: Window::default(),
            crc: 0,
            has_head: false,
            allows_torn_write: true,
            restored: Vec::new(),
        })
    }

    /// Seeks within the first segment to a position from [`Reader::place`].
    pub(crate) fn go_to(&mut self, offset: u64, crc: u32) {
        (self.offset, self.crc, self.has_head) = (offset, crc, true);
    }

    /// Reads from the device where the file system allows it.
    pub(crate) fn bypass_page_cache(&mut self) {
        self.window.is_uncached = true;
    }

    /// For a caller that reads only what was fsynced.
    pub(crate) fn expect_no_torn_write(&mut self) {
        self.allows_torn_write = false;
    }

    /// The position after the last record: segment, offset and running CRC.
    pub(crate) fn place(&self) -> (SegmentName, u64, u32) {
        (self.segment.name, self.offset, self.crc)
    }

    /// Returns the next record, or the end, and the end again after that.
    pub(crate) fn next(&mut self) -> Result<Next<'a>> {
        loop {
            match self.next_frame()? {
                Frame::Whole(length) => match self.decode(length)? {
                    Next::Record(record) if record.kind == Kind::Crc => {}
                    Next::End(_) if self.check_end()? => {}
                    next => return Ok(next),
                },
                Frame::None if !self.has_head => {
                    return Err(self.corrupt("a CRC and a METADATA record", "nothing"));
                }
                Frame::None | Frame::CutShort { .. } if self.check_end()? => {}
                Frame::None => match self.later.split_first() {
                    Some((segment, later)) => self.enter(segment, later)?,
                    None => return Ok(self.end(None)),
                },
                Frame::CutShort { expected, found } if self.may_be_torn() => {
                    return Ok(self.end(Some(format!("expected {expected}, found {found}"))));
                }
                Frame::CutShort { expected, found } => return Err(self.corrupt(expected, found)),
            }
        }
    }

    /// Fails if the records seem to end here only because of corruption. Returns true if it restored a flipped bit in the
    /// window instead, so that the frame is to be read again.
    fn check_end(&mut self) -> Result<bool> {
        let (offset, left) = (self.offset, self.segment_len.saturating_sub(self.offset));
        if left == 0 {
            return Ok(false);
        }
        self.load(offset, left.min(HEADER_LEN_MAX))?;
        let headers = Header::candidates(self.window.slice(offset, left.min(HEADER_LEN_MAX)));
        for header in headers.iter().filter(|header| header.frame_len() <= left) {
            let len = left.min(header.frame_len() + WORD_LEN as u64);
            self.load(offset, len)?;
            let (frame, after) = self.window.slice(offset, len).split_at(header.frame_len() as usize);
            let Some(bit) = header.flipped_bit(frame, self.crc) else { continue };
            let at = offset + bit as u64 / 8;
            let is_first_try = self.restored.last().is_none_or(|(last, _)| *last < offset);
            match bit_flip::cause(offset, frame, bit / 8, after.iter().all(|&byte| byte == 0)) {
                Cause::TornWrite => {}
                Cause::Either if self.may_be_torn() && is_first_try => {
                    let byte = &mut self.window.bytes[(at - self.window.offset) as usize];
                    *byte ^= 1 << (bit % 8);
                    self.restored.push((at, *byte));
                    return Ok(true);
                }
                _ => return Err(self.corrupt("a valid record", format!("a flipped bit at offset {at}"))),
            }
        }
        self.check_for_overwritten_header()?;
        Ok(false)
    }

    /// Fails if no crash explains the header at which the records seem to end, and a record follows it.
    fn check_for_overwritten_header(&mut self) -> Result<()> {
        let (offset, len) = (self.offset, SECTOR_LEN.min(self.segment_len - self.offset));
        self.load(offset, len)?;
        let frame = self.window.slice(offset, len);
        if overwritten::can_be_unfinished(offset, frame) {
            return Ok(());
        }
        if overwritten::has_record(frame) {
            return Err(self.corrupt("the length of the record that follows", "another length"));
        }
        for from in (offset..self.segment_len).step_by(Window::CHUNK_LEN as usize) {
            let len = (Window::CHUNK_LEN + HEADER_LEN_MAX).min(self.segment_len - from);
            self.load(from, len)?;
            if let Some(at) = overwritten::find_frame(self.window.slice(from, len)) {
                let found = format!("other bytes, and a record at offset {}", from + at as u64);
                return Err(self.corrupt("a record", found));
            }
        }
        Ok(())
    }

    fn enter(&mut self, segment: &'a Segment, later: &'a [Segment]) -> Result<()> {
        self.segment_len = segment.file.len()?;
        self.segment = segment;
        self.later = later;
        self.offset = 0;
        self.window.bytes.clear();
        self.has_head = false;
        Ok(())
    }

    /// Whether a torn write is possible here: only in the last segment, after its head.
    fn may_be_torn(&self) -> bool {
        self.later.is_empty() && self.has_head && self.allows_torn_write
    }

    fn end(&self, torn: Option<String>) -> Next<'a> {
        Next::End(End { offset: self.offset, crc: self.crc, torn, restored: self.restored.clone() })
    }

    fn corrupt(&self, expected: impl Into<String>, found: impl Into<String>) -> Error {
        self.segment.corrupt(self.offset, expected, found)
    }

    /// Looks at the next length word.
    fn next_frame(&mut self) -> Result<Frame> {
        let left = self.segment_len.saturating_sub(self.offset);
        if left == 0 {
            return Ok(Frame::None);
        }
        let Some(left_for_body) = left.checked_sub(WORD_LEN as u64) else {
            self.load(self.offset, left)?;
            if self.window.slice(self.offset, left).iter().all(|&byte| byte == 0) {
                // Reserved space that is no multiple of a frame's alignment, or comes after a frame without padding.
                return Ok(Frame::None);
            }
            let expected = format!("a length field of {WORD_LEN} bytes");
            return Ok(Frame::CutShort { expected, found: format!("{left} bytes") });
        };
        self.load(self.offset, WORD_LEN as u64)?;
        let word: [u8; WORD_LEN] =
            self.window.slice(self.offset, WORD_LEN as u64).try_into().expect("a slice of that length");
        if word == [0; WORD_LEN] {
            return Ok(Frame::None);
        }
        let length = Length::parse(word);
        if length.body() > left_for_body {
            let expected = format!("a record of {} bytes", length.body());
            return Ok(Frame::CutShort { expected, found: format!("{left_for_body} bytes") });
        }
        // Releases before 3.0 wrote neither padding nor flags.
        if word[WORD_LEN - 1] != 0 && !length.body().is_multiple_of(WORD_LEN as u64) {
            return Err(self.corrupt("a record padded to 8 bytes", format!("{} bytes", length.body())));
        }
        Ok(Frame::Whole(length))
    }

    /// Decodes and verifies the next frame, and advances past it. Returns the end if the frame is torn.
    fn decode(&mut self, length: Length) -> Result<Next<'a>> {
        let body_offset = self.offset + WORD_LEN as u64;
        self.load(body_offset, length.body())?;
        let body = self.window.slice(body_offset, length.body());
        let record = match decode(&body[..length.record as usize], self.crc) {
            Ok(record) => record,
            Err(Fault { expected, found })
                if self.may_be_torn() && has_unwritten_sector(body_offset, body) =>
            {
                return Ok(self.end(Some(format!("expected {expected}, found {found}"))));
            }
            Err(Fault { expected, found }) => return Err(self.corrupt(expected, found)),
        };
        let Some(kind) = Kind::from_number(record.r#type) else {
            return Err(self.corrupt("a record of type 1 to 5", format!("type {}", record.r#type)));
        };
        if self.offset == 0 && kind != Kind::Crc {
            return Err(self.corrupt("a CRC record", format!("{kind:?}")));
        }
        if kind == Kind::Crc && self.crc != 0 && self.crc != record.crc {
            return Err(
                self.corrupt(format!("CRC {:08x} carried over", self.crc), format!("{:08x}", record.crc))
            );
        }
        if !bit_flip::has_plausible_type(kind, record.data.as_deref().unwrap_or_default(), self.has_head) {
            return Err(self.corrupt("a record whose type fits its data and position", format!("{kind:?}")));
        }
        self.has_head |= kind == Kind::Metadata;
        let offset = self.offset;
        self.crc = record.crc;
        self.offset = body_offset + length.body();
        let data = record.data.unwrap_or_default();
        Ok(Next::Record(Record { kind, data, segment: self.segment, offset }))
    }

    /// Brings `len` bytes at `offset`, which lie within the file, into the window.
    fn load(&mut self, offset: u64, len: u64) -> Result<()> {
        if !self.window.contains(offset, len) {
            let wanted = len.max(Window::CHUNK_LEN).min(self.segment_len - offset);
            self.window.fill(self.segment, offset, wanted)?;
        }
        if self.window.contains(offset, len) {
            Ok(())
        } else {
            Err(self.corrupt(format!("{len} bytes"), "fewer"))
        }
    }
}

/// What a length word announces.
enum Frame {
    /// A frame that ends within the file.
    Whole(Length),
    /// Nothing more in this segment.
    None,
    /// A frame that the end of the file cuts short.
    CutShort { expected: String, found: String },
}

/// What is wrong with a record.
struct Fault {
    expected: String,
    found: String,
}

/// Decodes a record and checks its CRC against the running one; a CRC record has nothing to check it against here.
fn decode(bytes: &[u8], running: u32) -> std::result::Result<walpb::Record, Fault> {
    let record = walpb::Record::decode(bytes)
        .map_err(|error| Fault { expected: "a record".to_owned(), found: error.to_string() })?;
    if bytes.len() > record.encoded_len() {
        let expected = format!("a record of {} bytes", record.encoded_len());
        return Err(Fault { expected, found: format!("{} bytes", bytes.len()) });
    }
    if record.r#type == Kind::Crc as i64 {
        return Ok(record);
    }
    let crc = crc32c::crc32c_append(running, record.data.as_deref().unwrap_or_default());
    if crc != record.crc {
        let expected = format!("a record with CRC {crc:08x}");
        return Err(Fault { expected, found: format!("{:08x}", record.crc) });
    }
    Ok(record)
}

/// The part of a segment that is in memory.
#[derive(Default)]
pub(crate) struct Window {
    bytes: Vec<u8>,
    is_uncached: bool,
    offset: u64,
}

impl Window {
    /// What is read at once, unless a frame is larger, in bytes.
    pub(crate) const CHUNK_LEN: u64 = 256 << 10;

    pub(crate) fn contains(&self, offset: u64, len: u64) -> bool {
        let end = self.offset + self.bytes.len() as u64;
        self.offset <= offset && offset <= end && len <= end - offset
    }

    fn slice(&self, offset: u64, len: u64) -> &[u8] {
        let start = (offset - self.offset) as usize;
        &self.bytes[start..start + len as usize]
    }

    /// The bytes from `offset` on.
    pub(crate) fn rest(&self, offset: u64) -> &[u8] {
        &self.bytes[(offset - self.offset) as usize..]
    }

    pub(crate) fn fill(&mut self, segment: &Segment, offset: u64, len: u64) -> Result<()> {
        self.bytes.resize(len as usize, 0);
        let mut read = || {
            if self.is_uncached {
                segment.file.read_uncached_at(offset, &mut self.bytes)
            } else {
                segment.file.read_at(offset, &mut self.bytes)
            }
        };
        // One failure may be that of a network volume's link, and a repair would give up the WAL's older segments for it.
        let read = read().or_else(|_| read())?;
        self.bytes.truncate(read);
        self.offset = offset;
        Ok(())
    }
}
