//! Tells a flipped bit from a torn write, and a flipped record type from the real one.
//!
//! The format has no commit marker, and its CRC covers neither length nor type. But a frame states its length twice, a
//! CRC-32C locates a single flipped bit, and each record type has its own shape.

use crate::frame::{Length, SECTOR_LEN, WORD_LEN};
use crate::record::{CRC_TAG, DATA_TAG, Kind, TYPE_TAG};
use prost::Message as _;
use prost::encoding::decode_varint;
use proto::raftpb::{Entry, HardState};

/// Enough for a length word and the fields before a record's data.
pub(crate) const HEADER_LEN_MAX: u64 = 32;
/// CRC-32C, reflected.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// Three tagged varints.
const STATE_LEN_MAX: usize = 33;
/// A torn record of n bits passes for a flip with probability n / 2^32. These two bounds keep that negligible for a bit
/// that is restored, and for a write that a kill cut short.
const RESTORED_PIECE_LEN_MAX: usize = 64;
const SMALL_FRAME_LEN: usize = 4096;

/// The start of a frame whose two lengths agree.
pub(crate) struct Header {
    /// The bit of the frame that had to be flipped for that.
    flipped: Option<usize>,
    pub(crate) kind: Kind,
    pub(crate) crc: u32,
    data_start: usize,
    length: Length,
}

impl Header {
    /// The valid headers that differ from `bytes` in at most one bit.
    pub(crate) fn candidates(bytes: &[u8]) -> Vec<Self> {
        let mut bytes = bytes.to_vec();
        let mut found = Vec::from_iter(Self::parse(&bytes, None));
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            found.extend(Self::parse(&bytes, Some(bit)).filter(|header| bit / 8 < header.data_start));
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        found
    }

    pub(crate) fn is_at_start_of(bytes: &[u8]) -> bool {
        Self::of(bytes).is_some()
    }

    /// The header at the start of `bytes`.
    pub(crate) fn of(bytes: &[u8]) -> Option<Self> {
        Self::parse(bytes, None)
    }

    /// As much of the record's data as `frame` has.
    pub(crate) fn data<'a>(&self, frame: &'a [u8]) -> &'a [u8] {
        frame
            .get(self.data_start..frame.len().min(WORD_LEN + self.length.record as usize))
            .unwrap_or_default()
    }

    fn parse(bytes: &[u8], flipped: Option<usize>) -> Option<Self> {
        let (word, record) = bytes.split_first_chunk::<WORD_LEN>()?;
        let ([TYPE_TAG, kind, CRC_TAG], mut rest) = record.split_first_chunk()? else { return None };
        let kind = Kind::from_number((*kind).into())?;
        let crc = u32::try_from(decode_varint(&mut rest).ok()?).ok()?;
        rest = rest.strip_prefix(&[DATA_TAG])?;
        let data_len = u32::try_from(decode_varint(&mut rest).ok()?).ok()?;
        let length = Length::of(record.len() - rest.len() + data_len as usize);
        (length.word() == *word).then_some(Self {
            flipped,
            kind,
            crc,
            data_start: bytes.len() - rest.len(),
            length,
        })
    }

    pub(crate) fn frame_len(&self) -> u64 {
        WORD_LEN as u64 + self.length.body()
    }

    /// The one bit by which `frame` differs from a valid frame with this header, after the `running` CRC.
    pub(crate) fn flipped_bit(&self, frame: &[u8], running: u32) -> Option<usize> {
        let data = self.data_start..WORD_LEN + self.length.record as usize;
        let syndrome = crc32c::crc32c_append(running, &frame[data.clone()]) ^ self.crc;
        if self.flipped.is_some() {
            return self.flipped.filter(|_| syndrome == 0);
        }
        let mut of_bit = 1;
        (data.start * 8..data.end * 8).rev().find(|_| {
            of_bit = (of_bit >> 1) ^ ((of_bit & 1) * POLYNOMIAL);
            of_bit == syndrome
        })
    }
}

/// Why a frame of the last segment is one bit away from valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Flip,
    TornWrite,
    /// The bit was the only one set in its part of a sector, so a flip and a torn write leave the same bytes. Restoring it is right for
    /// both.
    Either,
}

/// Judges `frame`, read at `offset`, whose `byte` has the wrong bit. `is_last` if only zeros follow.
pub(crate) fn cause(offset: u64, frame: &[u8], byte: usize, is_last: bool) -> Cause {
    let zero_piece_len = |byte: usize| {
        let in_sector = ((offset + byte as u64) % SECTOR_LEN) as usize;
        let sector_end = byte + SECTOR_LEN as usize - in_sector;
        let piece = &frame[byte.saturating_sub(in_sector)..sector_end.min(frame.len())];
        piece.iter().all(|&byte| byte == 0).then_some(piece.len())
    };
    match zero_piece_len(byte) {
        Some(..=RESTORED_PIECE_LEN_MAX) => Cause::Either,
        Some(_) if is_last => Cause::TornWrite,
        None if is_last
            && byte >= HEADER_LEN_MAX as usize
            && frame.len() > SMALL_FRAME_LEN
            && zero_piece_len(frame.len() - 1).is_some() =>
        {
            Cause::TornWrite
        }
        _ => Cause::Flip,
    }
}

/// Whether a record of this `kind` can have this `data` and position. `has_head` after the segment's METADATA.
pub(crate) fn has_plausible_type(kind: Kind, data: &[u8], has_head: bool) -> bool {
    match kind {
        Kind::Crc => data.is_empty(),
        Kind::Metadata => !has_head,
        _ if !has_head => false,
        // An entry read as a hard state has a fourth field, or a vote in term 0.
        Kind::State => HardState::decode(data)
            .is_ok_and(|state| data.len() <= state.encoded_len() && (state.term > 0 || state.vote == 0)),
        // A hard state read as an entry has its term as the type, no data, and a member ID or zero as the term.
        Kind::Entry if data.len() <= STATE_LEN_MAX => Entry::decode(data).is_ok_and(|entry| {
            let has_plausible_term = (1..1 << 32).contains(&entry.term);
            entry.r#type == 0 || entry.data.is_some() || entry.r#type <= 2 && has_plausible_term
        }),
        Kind::Entry | Kind::Snapshot => true,
    }
}
