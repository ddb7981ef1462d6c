//! Tells a frame header that was overwritten from one that a crash has left unfinished.
//!
//! A wrong length makes the records seem to end there, and the repair would then drop those that follow.

use crate::bit_flip::{HEADER_LEN_MAX, Header};
use crate::frame::{SECTOR_LEN, WORD_LEN};
use crate::record::{CRC_TAG, TYPE_TAG};

/// The length word, the type, and the CRC and the data's length as tagged varints.
const LONGEST_HEADER_LEN: usize = WORD_LEN + 2 + 6 + 6;

/// Whether a crash can leave `bytes`, the start of the frame at `offset`: a sector's worth, or up to the end of the file.
///
/// A crash leaves each sector as written or zero, and may cut the file short.
pub(crate) fn can_be_unfinished(offset: u64, bytes: &[u8]) -> bool {
    let is_zero = |piece: &[u8]| piece.iter().all(|&byte| byte == 0);
    // Only releases before 3.0 wrote length words that cross sectors.
    let Some(header) =
        bytes.get(..HEADER_LEN_MAX as usize).filter(|_| offset.is_multiple_of(WORD_LEN as u64))
    else {
        return true;
    };
    if is_zero(&header[..WORD_LEN]) {
        let left_in_sector = (SECTOR_LEN - offset % SECTOR_LEN) as usize;
        return is_zero(&bytes[..left_in_sector.min(bytes.len())]);
    }
    Header::is_at_start_of(header) || is_zero(&header[LONGEST_HEADER_LEN..])
}

/// Whether a record starts right after the length word of `frame`, whatever that word says.
pub(crate) fn has_record(frame: &[u8]) -> bool {
    matches!(frame.get(WORD_LEN..), Some([TYPE_TAG, 1..=5, CRC_TAG, ..]))
}

/// The position of the first frame in `bytes` whose two lengths agree.
pub(crate) fn find_frame(bytes: &[u8]) -> Option<usize> {
    (0..bytes.len()).step_by(WORD_LEN).find(|at| Header::is_at_start_of(&bytes[*at..]))
}
