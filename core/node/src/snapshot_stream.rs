//! The database of a snapshot between oxetcd members: only its live pages, and of those only what the receiver lacks (contract C8).
//!
//! The file is cut into chunks. The receiver keeps an unfinished file with the digest of each chunk that it has, and the sender
//! skips the chunks whose digest is the same in its image. So the sender keeps nothing between two attempts, and sends a newer
//! image in the second. Format: `docs/internals/formats/peer-protocol.md`.

mod receiver;

pub use receiver::{ReceiveError, SnapshotReceiver};

/// A kind, and two big-endian numbers.
const FRAME_LEN: usize = 17;
/// The size of the file and of a chunk.
const BEGIN: u8 = 1;
/// Offset and length of the bytes that follow, within one chunk.
const DATA: u8 = 2;
/// Number and digest of a chunk that is complete.
const CHUNK: u8 = 3;
const END: u8 = 4;

/// The most chunks of a file, which bounds the memory for their digests.
const CHUNKS_MAX: u64 = 1 << 20;
/// About the most bytes of one [`DATA`] frame.
const PIECE_BYTES: u64 = 256 << 10;

fn frame(kind: u8, first: u64, second: u64) -> Vec<u8> {
    [&[kind][..], &first.to_be_bytes(), &second.to_be_bytes()].concat()
}

/// The chunks that a receiver has from earlier transfers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldChunks {
    chunk_bytes: u64,
    /// By chunk; 0 for one that is missing.
    digests: Vec<u64>,
}

impl HeldChunks {
    /// The longest encoding.
    pub const BYTES_MAX: usize = 8 * (1 + CHUNKS_MAX as usize);

    /// As in the receiver's response and in its file.
    pub fn encode(&self) -> Vec<u8> {
        [self.chunk_bytes].iter().chain(&self.digests).flat_map(|number| number.to_be_bytes()).collect()
    }

    /// Any bytes are some chunks. Wrong ones make the received file fail its verification.
    pub fn decode(bytes: &[u8]) -> Self {
        let mut numbers = bytes.as_chunks().0.iter().map(|number| u64::from_be_bytes(*number));
        Self {
            chunk_bytes: numbers.next().unwrap_or(0),
            digests: numbers.take(CHUNKS_MAX as usize).collect(),
        }
    }
}

/// The pieces of one transfer. Each may have to come from the disk.
pub struct SnapshotSender {
    image: bolt::Image,
    chunk_bytes: u64,
    held: Vec<u64>,
    /// `None` before the first frame; beyond the last chunk after the last frame.
    offset: Option<u64>,
    skipped_bytes: u64,
}

impl SnapshotSender {
    /// Sends `root` to a receiver that has `held`, in chunks of `chunk_bytes`, or more if the pages or their number need it.
    pub fn new(root: &bolt::Root, chunk_bytes: u64, held: HeldChunks) -> Self {
        let least = chunk_bytes.max(root.page_size().into()).max(root.size_bytes().div_ceil(CHUNKS_MAX));
        let chunk_bytes = least.next_power_of_two();
        let held = if held.chunk_bytes == chunk_bytes { held.digests } else { Vec::new() };
        Self { image: root.image(), chunk_bytes, held, offset: None, skipped_bytes: 0 }
    }

    /// The bytes of the chunks that the receiver had, so far.
    pub fn skipped_bytes(&self) -> u64 {
        self.skipped_bytes
    }

    fn next_data(&mut self, mut offset: u64) -> bolt::Result<Vec<u8>> {
        while offset < self.image.size_bytes() {
            let number = offset / self.chunk_bytes;
            let chunk = number * self.chunk_bytes..(number + 1) * self.chunk_bytes;
            let digest = self.image.digest(chunk.clone());
            let is_held = digest != 0 && self.held.get(number as usize) == Some(&digest);
            self.skipped_bytes += if is_held { self.chunk_bytes } else { 0 };
            let Some(run) = self.image.next_needed(offset..chunk.end, PIECE_BYTES).filter(|_| !is_held)
            else {
                offset = chunk.end;
                continue;
            };
            let mut piece = frame(DATA, run.start, run.end - run.start);
            piece.resize(FRAME_LEN + (run.end - run.start) as usize, 0);
            self.image.read_at(run.start, &mut piece[FRAME_LEN..])?;
            if self.image.next_needed(run.end..chunk.end, 0).is_none() {
                piece.extend(frame(CHUNK, number, digest));
            }
            self.offset = Some(run.end);
            return Ok(piece);
        }
        self.offset = Some(u64::MAX);
        Ok(frame(END, 0, 0))
    }
}

impl Iterator for SnapshotSender {
    type Item = bolt::Result<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.offset {
            None => {
                self.offset = Some(0);
                Some(Ok(frame(BEGIN, self.image.size_bytes(), self.chunk_bytes)))
            }
            Some(u64::MAX) => None,
            Some(offset) => Some(self.next_data(offset)),
        }
    }
}
