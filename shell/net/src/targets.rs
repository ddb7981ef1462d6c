//! Percent-encodes the bytes of HTTP/1 request targets that Go takes literally, while hyper rejects them or, at `#`, cuts
//! the target short.
//!
//! To find the targets it follows the framing of the requests. hyper alone decides whether a request is valid and how
//! long its body is. If the two ever disagree on where a head ends, the rest of the connection passes unchanged.

/// Whether `byte` must be percent-encoded before a request target is parsed as an [`http::Uri`].
pub fn must_escape_in_target(byte: u8) -> bool {
    matches!(byte, b'"' | b'#' | b'<' | b'>' | b'`' | 0x80..)
}

/// The position in the requests of one connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Position {
    /// Between two requests.
    #[default]
    Idle,
    Method,
    /// `written` counts what has been written of the next byte's escape.
    Target {
        written: u8,
    },
    /// In the lines that an empty one ends.
    Fields {
        is_line_empty: bool,
        are_trailers: bool,
    },
    /// Waits for [`Position::begin_body`].
    HeadEnd,
    Data {
        left: u64,
        is_chunk: bool,
    },
    ChunkLine {
        size: u64,
        is_in_size: bool,
    },
    /// After an upgrade or a disagreement.
    Opaque,
}

impl Position {
    const CHUNK: Self = Self::ChunkLine { size: 0, is_in_size: true };

    /// Tells the length of the body after the head that was copied last: `None` if it is chunked.
    pub(crate) fn begin_body(&mut self, length: Option<u64>) {
        *self = match length {
            _ if *self != Self::HeadEnd => Self::Opaque,
            Some(0) => Self::Idle,
            Some(left) => Self::Data { left, is_chunk: false },
            None => Self::CHUNK,
        };
    }

    pub(crate) fn is_in_head(self) -> bool {
        matches!(self, Self::Method | Self::Target { .. } | Self::Fields { are_trailers: false, .. })
    }

    /// How many of the next bytes, up to `most`, need no inspection.
    pub(crate) fn opaque_bytes(self, most: usize) -> usize {
        match self {
            Self::Data { left, .. } => usize::try_from(left).map_or(most, |left| left.min(most)),
            Self::Opaque => most,
            _ => 0,
        }
    }

    /// Moves past `count` of the [`Position::opaque_bytes`].
    pub(crate) fn skip(&mut self, count: usize) {
        if let Self::Data { left, is_chunk } = self {
            *left -= count as u64;
            if *left == 0 {
                *self = if *is_chunk { Self::CHUNK } else { Self::Idle };
            }
        }
    }

    /// Copies up to the end of a head or body, and returns how many bytes it has read and written. It writes at least
    /// one unless `input` or `output` is empty.
    pub(crate) fn copy(&mut self, input: &[u8], output: &mut [u8]) -> (usize, usize) {
        if *self == Self::HeadEnd {
            *self = Self::Opaque;
        }
        let (mut read, mut written) = (0, 0);
        while read < input.len() && written < output.len() {
            let count = self.opaque_bytes((input.len() - read).min(output.len() - written));
            if count > 0 {
                output[written..][..count].copy_from_slice(&input[read..][..count]);
                self.skip(count);
                (read, written) = (read + count, written + count);
            } else {
                (output[written], *self) = self.step(input[read]);
                written += 1;
                read += usize::from(!matches!(self, Self::Target { written: 1.. }));
            }
            if matches!(self, Self::Idle | Self::HeadEnd) {
                break;
            }
        }
        (read, written)
    }

    /// The byte to write for `byte`, and the next position.
    fn step(self, byte: u8) -> (u8, Self) {
        let next = match (self, byte) {
            (Self::Target { written }, _) if must_escape_in_target(byte) => {
                let digit = |value: u8| b"0123456789ABCDEF"[usize::from(value)];
                let escape = [b'%', digit(byte >> 4), digit(byte & 0xf)];
                return (escape[usize::from(written)], Self::Target { written: (written + 1) % 3 });
            }
            (Self::Idle | Self::Method, b' ') => Self::Target { written: 0 },
            (Self::Idle, _) => Self::Method,
            (Self::Target { .. }, b' ') => Self::Fields { is_line_empty: false, are_trailers: false },
            (Self::Fields { is_line_empty: true, are_trailers: false }, b'\n') => Self::HeadEnd,
            (Self::Fields { is_line_empty: true, are_trailers: true }, b'\n') => Self::Idle,
            (Self::Fields { are_trailers, .. }, _) if byte != b'\r' => {
                Self::Fields { is_line_empty: byte == b'\n', are_trailers }
            }
            (Self::ChunkLine { size: 0, .. }, b'\n') => {
                Self::Fields { is_line_empty: true, are_trailers: true }
            }
            // CRLF follows the data.
            (Self::ChunkLine { size, .. }, b'\n') => {
                Self::Data { left: size.saturating_add(2), is_chunk: true }
            }
            (Self::ChunkLine { size, is_in_size: true }, _) => match char::from(byte).to_digit(16) {
                Some(digit) => {
                    Self::ChunkLine { size: size.saturating_mul(16) | u64::from(digit), is_in_size: true }
                }
                None => Self::ChunkLine { size, is_in_size: false },
            },
            _ => self,
        };
        (byte, next)
    }
}
