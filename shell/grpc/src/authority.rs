//! Rewrites invalid `:authority` headers, which Go's servers accept and `h2` rejects.
//!
//! gRPC's C core sends all addresses that it was given, `10.0.0.1:2379,10.0.0.2:2379`, Go's client 3.5.0 sends
//! `#initially=[...]`, and jetcd sends an empty value when it has found the server through DNS. `h2` has no option to
//! accept these. The server does not use the value, so it is replaced before `h2` sees it, by one with the same decoded
//! and encoded lengths. No frame then changes its length, and the HPACK dynamic tables of both ends stay in step (RFC
//! 7541, section 4).
//!
//! Where plain HTTP is served too, the bytes of `:path` that Go takes and h2 does not are percent-encoded, as for HTTP/1.

use std::ops::Range;
use std::sync::LazyLock;

use http::uri::Authority;

use crate::scanner::{HEADER_BYTES, kind};

/// Inspects the first request of a connection, and all later ones if the first has an invalid `:authority`.
#[derive(Debug, Default)]
pub(crate) struct HeaderRewriter {
    /// Bytes read from the socket and not yet passed to `h2`.
    held: Vec<u8>,
    /// How many bytes of `held` are ready for `h2`.
    checked: usize,
    /// The remaining bytes of the current frame, which need no inspection.
    passing: usize,
    /// Whether the first request had an invalid `:authority`; `None` before it arrives.
    is_odd: Option<bool>,
    /// Whether paths are escaped. Ends if the first request is gRPC.
    escapes_paths: bool,
}

impl HeaderRewriter {
    /// Enables the escaping of `:path`, for a connection that also serves plain HTTP.
    pub(crate) fn escape_paths(&mut self) {
        self.escapes_paths = true;
    }

    fn is_looking(&self) -> bool {
        self.is_odd != Some(false) || self.escapes_paths
    }

    /// Whether inspection has ended and no bytes are buffered.
    pub(crate) fn is_done(&self) -> bool {
        !self.is_looking() && self.held.is_empty()
    }

    /// Buffers and rewrites bytes from the socket. An empty slice means EOF.
    pub(crate) fn take(&mut self, bytes: &[u8]) {
        self.held.extend_from_slice(bytes);
        while self.is_looking() && self.checked < self.held.len() {
            let left = &mut self.held[self.checked..];
            if self.passing == 0 {
                let Some([l0, l1, l2, frame_kind, flags]) = left.first_chunk() else { break };
                let payload_bytes = u32::from_be_bytes([0, *l0, *l1, *l2]) as usize;
                self.passing = HEADER_BYTES + payload_bytes;
                // `h2` rejects longer frames anyway.
                if *frame_kind == kind::HEADERS && payload_bytes <= PAYLOAD_BYTES_MAX {
                    let flags = *flags;
                    let Some(frame) = left.get_mut(..self.passing) else {
                        self.passing = 0;
                        break;
                    };
                    let is_odd = block_of(&mut frame[HEADER_BYTES..], flags).is_some_and(amend);
                    let path = self.escapes_paths.then(|| Path::of(frame)).flatten();
                    if self.is_odd.is_none() && path.as_ref().is_some_and(Path::is_rpc) {
                        self.escapes_paths = false;
                    }
                    self.is_odd.get_or_insert(is_odd);
                    if let Some(escaped) = path.and_then(|path| path.escape_in(frame)) {
                        let replaced = self.checked..self.checked + self.passing;
                        self.passing = escaped.len();
                        self.held.splice(replaced, escaped);
                    }
                }
            }
            let passed = self.passing.min(self.held.len() - self.checked);
            self.passing -= passed;
            self.checked += passed;
        }
        if bytes.is_empty() || !self.is_looking() {
            self.checked = self.held.len();
        }
    }

    /// Passes up to `room` checked bytes to `put`.
    pub(crate) fn give(&mut self, room: usize, put: impl FnOnce(&[u8])) {
        let given = self.checked.min(room);
        put(&self.held[..given]);
        self.held.drain(..given);
        self.checked -= given;
        if self.held.is_empty() {
            // An idle connection holds no memory.
            self.held = Vec::new();
        }
    }

    /// Whether checked bytes are available.
    pub(crate) fn has_some(&self) -> bool {
        self.checked > 0
    }
}

/// The header block in the payload of a HEADERS frame, unless it continues in another frame. Source: RFC 9113, section
/// 6.2.
fn block_of(payload: &mut [u8], flags: u8) -> Option<&mut [u8]> {
    let range = block_range(payload, flags)?;
    payload.get_mut(range)
}

fn block_range(payload: &[u8], flags: u8) -> Option<Range<usize>> {
    if flags & 0x4 == 0 {
        return None;
    }
    let is_padded = flags & 0x8 != 0;
    let padding = if is_padded { usize::from(*payload.first()?) } else { 0 };
    let start = usize::from(is_padded) + if flags & 0x20 != 0 { 5 } else { 0 };
    let end = payload.len().checked_sub(padding)?;
    Some(start..end)
}

/// A `:path` with a literal value in a HEADERS frame.
struct Path {
    text: Vec<u8>,
    /// Where its length and bytes are in the frame.
    range: Range<usize>,
    /// Whether both ends add it to their HPACK dynamic tables.
    is_indexed: bool,
}

impl Path {
    fn of(frame: &[u8]) -> Option<Self> {
        let block = block_range(&frame[HEADER_BYTES..], frame[4])?;
        let (mut at, frame) = (HEADER_BYTES + block.start, &frame[..HEADER_BYTES + block.end]);
        let read = |(start, end, is_compressed): Text| {
            if is_compressed { decompress(&frame[start..end]) } else { Some(frame[start..end].to_vec()) }
        };
        loop {
            let first = *frame.get(at)?;
            let (prefix_bits, has_value) = representation(first);
            let name = number(frame, &mut at, prefix_bits)?;
            if !has_value {
                continue;
            }
            // Two entries of the HPACK static table have this name.
            let is_path = match name {
                0 => read(text(frame, &mut at)?)? == b":path",
                _ => name == usize::from(PATH) || name == usize::from(PATH + 1),
            };
            let (start, value) = (at, text(frame, &mut at)?);
            if is_path {
                return Some(Self { text: read(value)?, range: start..at, is_indexed: first >= 0x40 });
            }
        }
    }

    /// Whether it begins like `/package.Service/`.
    fn is_rpc(&self) -> bool {
        self.text.split(|byte| b"/?".contains(byte)).nth(1).is_some_and(|first| first.contains(&b'.'))
    }

    /// `frame` with this path escaped; `None` if it stays as it is.
    fn escape_in(&self, frame: &[u8]) -> Option<Vec<u8>> {
        // Escaping lengthens an indexed path, so the server's dynamic table would evict entries before the client's
        // does, which can fail the connection later. It is better that `h2` rejects the request. `#` is the exception:
        // there `h2` would silently truncate the path.
        let must_escape = |byte: u8| net::must_escape_in_target(byte) && (!self.is_indexed || byte == b'#');
        if !self.text.iter().copied().any(must_escape) {
            return None;
        }
        let mut text = Vec::new();
        for &byte in &self.text {
            if must_escape(byte) {
                text.extend(format!("%{byte:02X}").bytes());
            } else {
                text.push(byte);
            }
        }
        // Source: RFC 7541, section 5.1.
        let mut length = vec![text.len().min(0x7f) as u8];
        let mut rest = text.len().checked_sub(0x7f);
        while let Some(value) = rest {
            rest = Some(value >> 7).filter(|rest| *rest > 0);
            length.push((value & 0x7f) as u8 | u8::from(rest.is_some()) << 7);
        }
        let mut escaped = [&frame[..self.range.start], &length, &text, &frame[self.range.end..]].concat();
        let payload_bytes = Some(escaped.len() - HEADER_BYTES).filter(|bytes| *bytes <= PAYLOAD_BYTES_MAX)?;
        escaped[..3].copy_from_slice(&u32::try_from(payload_bytes).ok()?.to_be_bytes()[1..]);
        Some(escaped)
    }
}

/// For the first byte of a header field: the prefix bits of its HPACK integer, and whether a value follows. Source: RFC
/// 7541, section 6.
fn representation(first: u8) -> (u32, bool) {
    match first {
        0x80.. => (7, false),
        0x40.. => (6, true),
        0x20.. => (5, false),
        _ => (4, true),
    }
}

/// Replaces an invalid `:authority` in a header block; returns whether it did.
fn amend(block: &mut [u8]) -> bool {
    let (start, end, is_compressed) = match find_authority(block) {
        None => return false,
        Some(Found::Empty { at }) => {
            // Replace this one-byte field with an empty `accept-charset`, at the end because pseudo-headers must come
            // first.
            block[at..].rotate_left(1);
            *block.last_mut().expect("it has that byte") = 0x80 | ACCEPT_CHARSET;
            return true;
        }
        Some(Found::Value(value)) => value,
    };
    let value = &mut block[start..end];
    if !is_compressed {
        let is_odd = Authority::try_from(&*value).is_err();
        if is_odd {
            value.fill(b'a');
        }
        return is_odd;
    }
    let Some(text) = decompress(value) else { return false };
    Authority::try_from(&text[..]).is_err() && fill(value, &text)
}

/// How `:authority` is written.
enum Found {
    /// As the static table's entry, whose value is empty.
    Empty {
        at: usize,
    },
    Value(Text),
}

/// The start and end of an HPACK string, and whether it is Huffman-coded.
type Text = (usize, usize, bool);

/// Finds `:authority`, unless it is a reference into the dynamic table. Source: RFC 7541, section 6.
fn find_authority(block: &[u8]) -> Option<Found> {
    let mut at = 0;
    while let Some(first) = block.get(at) {
        if *first == 0x80 | AUTHORITY {
            return Some(Found::Empty { at });
        }
        let (prefix_bits, has_value) = representation(*first);
        let name = number(block, &mut at, prefix_bits)?;
        if !has_value {
            continue;
        }
        let mut is_authority = name == usize::from(AUTHORITY);
        if name == 0 {
            let (start, end, _) = text(block, &mut at)?;
            is_authority = &block[start..end] == b":authority";
        }
        let value = text(block, &mut at)?;
        if is_authority {
            return Some(Found::Value(value));
        }
    }
    None
}

/// Decodes an HPACK integer, and advances `at` past it. Source: RFC 7541, section 5.1.
fn number(block: &[u8], at: &mut usize, prefix_bits: u32) -> Option<usize> {
    let most = (1 << prefix_bits) - 1;
    let mut value = usize::from(*block.get(*at)?) & most;
    *at += 1;
    if value < most {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = usize::from(*block.get(*at)?);
        *at += 1;
        value += (byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

/// Locates an HPACK string, and advances `at` past it.
fn text(block: &[u8], at: &mut usize) -> Option<Text> {
    let is_compressed = block.get(*at)? & 0x80 != 0;
    let length = number(block, at, 7)?;
    let start = *at;
    *at = start.checked_add(length).filter(|end| *end <= block.len())?;
    Some((start, *at, is_compressed))
}

/// The Huffman code of one byte.
#[derive(Clone, Copy)]
struct LetterCode {
    letter: u8,
    bits: u32,
    code: u32,
}

/// Decodes a Huffman-coded string; `None` if it is malformed.
fn decompress(bytes: &[u8]) -> Option<Vec<u8>> {
    let (mut text, mut held, mut held_bits) = (Vec::new(), 0_u64, 0);
    for byte in bytes {
        held = held << 8 | u64::from(*byte);
        held_bits += 8;
        while let Some(found) = CODES
            .iter()
            .take_while(|one| one.bits <= held_bits)
            .find(|one| held >> (held_bits - one.bits) == u64::from(one.code))
        {
            text.push(found.letter);
            held_bits -= found.bits;
            held &= (1 << held_bits) - 1;
        }
        if held_bits > CODE_BITS_MAX {
            return None;
        }
    }
    // The rest of the last byte is filled with ones.
    (held_bits < 8 && held == (1 << held_bits) - 1).then_some(text)
}

/// Overwrites `bytes`, the Huffman coding of `text`, with that of a valid host name of the same decoded and encoded
/// lengths. Returns false if it finds no such name.
fn fill(bytes: &mut [u8], text: &[u8]) -> bool {
    let code_of = |letter: u8| CODES.iter().find(|one| one.letter == letter).expect("it has one");
    let taken: u32 = text.iter().map(|letter| code_of(*letter).bits).sum();
    // These letters take 5, 6, 7 and 8 bits.
    let letters = b"abkX".map(code_of);
    let Ok(count) = u32::try_from(text.len()) else { return false };
    let mut more = taken - 5 * count;
    if more > 3 * count {
        return false;
    }
    let (mut held, mut held_bits, mut at) = (0_u32, 0, 0);
    for _ in text {
        let extra = more.min(3);
        more -= extra;
        let one = letters[extra as usize];
        held = held << one.bits | one.code;
        held_bits += one.bits;
        while held_bits >= 8 {
            held_bits -= 8;
            bytes[at] = (held >> held_bits) as u8;
            held &= (1 << held_bits) - 1;
            at += 1;
        }
    }
    if held_bits > 0 {
        bytes[at] = (held << (8 - held_bits)) as u8 | (0xff >> held_bits);
    }
    true
}

/// The Huffman codes of all bytes, shortest first.
///
/// Source: RFC 7541, appendix B. The code is canonical, so it follows from the lengths alone.
static CODES: LazyLock<Vec<LetterCode>> = LazyLock::new(|| {
    let (mut codes, mut code) = (Vec::new(), 0);
    for bits in 5..=CODE_BITS_MAX {
        for letter in (0..=u8::MAX).filter(|letter| u32::from(CODE_BITS[usize::from(*letter)]) == bits) {
            codes.push(LetterCode { letter, bits, code });
            code += 1;
        }
        code <<= 1;
    }
    codes
});

/// How long the code of each byte is. Source: RFC 7541, appendix B.
const CODE_BITS: [u8; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28,
    28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6,
    6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7,
    8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7,
    15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24,
    23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23,
    23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26,
    26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20,
    21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27,
    27, 27, 26,
];
const CODE_BITS_MAX: u32 = 30;
/// Indexes in the HPACK static table. Source: RFC 7541, appendix A.
const AUTHORITY: u8 = 1;
const PATH: u8 = 4;
const ACCEPT_CHARSET: u8 = 15;
/// The default maximum frame size, which the server does not raise. Source: RFC 9113, section 6.5.2.
const PAYLOAD_BYTES_MAX: usize = 16_384;

#[cfg(test)]
mod tests {
    use super::*;

    fn compressed(text: &str) -> Vec<u8> {
        let codes = text.bytes().map(|letter| CODES.iter().find(|one| one.letter == letter).unwrap());
        let bits: String =
            codes.map(|one| format!("{:0width$b}", one.code, width = one.bits as usize)).collect();
        let bits = bits.as_bytes().chunks(8).map(|byte| format!("{:1<8}", str::from_utf8(byte).unwrap()));
        bits.map(|byte| u8::from_str_radix(&byte, 2).unwrap()).collect()
    }

    #[test]
    fn texts_are_compressed_as_in_the_standard() {
        // Examples of RFC 7541, appendix C.4.1 and C.6.1.
        assert_eq!(compressed("www.example.com"), b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff");
        assert_eq!(compressed("Mon, 21 Oct 2013 20:13:21 GMT")[..6], *b"\xd0\x7a\xbe\x94\x10\x54");
        assert_eq!(
            decompress(b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff").unwrap(),
            b"www.example.com"
        );
        assert_eq!(decompress(b"\xff\xff\xff\xff"), None);
    }

    #[test]
    fn an_odd_name_gets_as_many_letters_in_as_many_bytes() {
        for (name, is_odd) in [
            ("localhost:2379", false),
            ("[::1]:2379", false),
            ("10.0.0.1:2379,10.0.0.2:2379", true),
            ("#initially=[https://10.0.0.1:2379;unix:/a]", true),
            ("a,b:1:2", true),
        ] {
            for is_compressed in [false, true] {
                let value = if is_compressed { compressed(name) } else { name.as_bytes().to_vec() };
                let length = u8::try_from(value.len()).unwrap() | u8::from(is_compressed) << 7;
                // Method, a header of which nothing is known, the name, and one more.
                let mut block = [&b"\x83\x40\x01x\x01y\x41"[..], &[length], &value, b"\x86"].concat();
                let before = block.clone();
                assert_eq!(amend(&mut block), is_odd, "{name}");
                assert_eq!((block == before, block.len()), (!is_odd, before.len()));
                let Some(Found::Value((start, end, _))) = find_authority(&block) else { panic!("{name}") };
                let now = &block[start..end];
                let now = if is_compressed { decompress(now).unwrap() } else { now.to_vec() };
                assert_eq!(now.len(), name.len());
                Authority::try_from(&now[..]).unwrap();
            }
        }
    }

    #[test]
    fn an_empty_name_is_no_header_any_more() {
        let mut block = *b"\x81\x83\x40\x01x\x01y\x86";
        assert!(amend(&mut block));
        assert_eq!(block, *b"\x83\x40\x01x\x01y\x86\x8f");
    }

    #[test]
    fn anything_passes_however_it_is_cut() {
        let odd = b"\0\0\x06\x01\x04\0\0\0\x01\x83\x41\x03a#b";
        let stream =
            [&b"\0\0\0\x04\0\0\0\0\0"[..], odd, b"\0\0\x02\0\x01\0\0\0\x01xy", odd, b"\0\0"].concat();
        let expected: Vec<u8> =
            stream.iter().map(|byte| if b"#b".contains(byte) { b'a' } else { *byte }).collect();
        for size in 1..stream.len() {
            let (mut names, mut passed) = (HeaderRewriter::default(), Vec::new());
            for part in stream.chunks(size).chain([&b""[..]]) {
                names.take(part);
                while names.has_some() {
                    names.give(7, |bytes| passed.extend_from_slice(bytes));
                }
            }
            assert_eq!(passed, expected, "in parts of {size}");
        }
    }

    /// A HEADERS frame with a method, this `:path`, and a scheme.
    fn call(first: u8, path: &str, is_compressed: bool) -> Vec<u8> {
        let path = if is_compressed { compressed(path) } else { path.into() };
        let length = u8::try_from(path.len()).unwrap();
        let flag = u8::from(is_compressed) << 7;
        let length = if length < 127 { vec![flag | length] } else { vec![flag | 127, length - 127] };
        let block = [&[0x82, first], &length[..], &path, b"\x87"].concat();
        [&[0, 0, u8::try_from(block.len()).unwrap(), 1, 4, 0, 0, 0, 1][..], &block].concat()
    }

    fn with_escaped_paths(calls: &[u8]) -> Vec<u8> {
        let (mut names, mut passed) = (HeaderRewriter::default(), Vec::new());
        names.escape_paths();
        for piece in calls.chunks(5) {
            names.take(piece);
            names.give(usize::MAX, |bytes| passed.extend_from_slice(bytes));
        }
        passed
    }

    #[test]
    fn paths_are_escaped_unless_the_first_call_is_an_rpc() {
        let (raw, escaped) = ("/a?\\é#\"".repeat(8), "/a?\\%C3%A9%23%22".repeat(8));
        for is_compressed in [false, true] {
            let (page, odd) = (call(4, "/version", is_compressed), call(4, &raw, is_compressed));
            let passed = with_escaped_paths(&[page.clone(), odd.clone()].concat());
            assert_eq!(passed, [page, call(4, &escaped, false)].concat());
            let calls = [call(4, "/etcdserverpb.KV/Put", is_compressed), odd].concat();
            assert_eq!(with_escaped_paths(&calls), calls);
        }
    }

    #[test]
    fn an_indexed_path_grows_only_rather_than_being_cut_short() {
        assert_eq!(with_escaped_paths(&call(0x44, "/a?\"", false)), call(0x44, "/a?\"", false));
        assert_eq!(with_escaped_paths(&call(0x44, "/a#b", false)), call(0x44, "/a%23b", false));
    }

    #[test]
    fn a_connection_with_a_good_name_is_left_alone() {
        let mut names = HeaderRewriter::default();
        names.take(b"\0\0\x04\x01\x04\0\0\0\x01\x83\x41\x01a and more");
        assert!(names.has_some() && !names.is_done());
        names.give(usize::MAX, |bytes| assert!(bytes.ends_with(b"and more")));
        assert!(names.is_done());
    }
}
