//! The filter that replaces an `:authority` which h2 would reject, on raw bytes and in front of h2 itself; and the
//! filters that escape request targets in HTTP/2 and HTTP/1.
//!
//! They are private to `shell/grpc` and `shell/net`, so their files are compiled in here.
#![no_main]

#[path = "../../shell/grpc/src/authority.rs"]
mod authority;
#[path = "../../shell/grpc/src/scanner.rs"]
#[allow(dead_code, reason = "the filter uses a part of it")]
mod scanner;
#[path = "../../shell/net/src/targets.rs"]
#[allow(dead_code, reason = "timeouts are not fuzzed")]
mod targets;

use authority::HeaderRewriter;
use fuzz::{Input, Outcome};
use scanner::{HEADER_BYTES, Scanner, kind};
use std::collections::BTreeMap;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

fuzz::target!(run, seeds);

fn run(bytes: &[u8]) -> Outcome {
    let mut input = Input::new(bytes);
    match input.byte() % 5 {
        0 => raw(1 + usize::from(input.byte()), input.rest()),
        1 => header_blocks(&mut input),
        2 => any_authority(input.byte(), input.rest()),
        3 => http2_paths(1 + usize::from(input.byte()), input.rest()),
        _ => http1_targets(1 + usize::from(input.byte()), input.byte(), input.rest()),
    }
}

/// However the bytes are cut, all come out, and only the payloads of HEADERS frames differ.
fn raw(step: usize, bytes: &[u8]) -> Outcome {
    let whole = filter(bytes, usize::MAX);
    assert_eq!(filter(bytes, step), whole, "cut or whole it is the same");
    assert_eq!(whole.len(), bytes.len());
    let (mut scanner, mut rest, mut restored) = (Scanner::default(), bytes, whole.clone());
    while let Some(frame) = scanner.next_in(&mut rest) {
        let start = bytes.len() - rest.len();
        let payload = start..bytes.len().min(start + frame.payload_bytes);
        if frame.kind == kind::HEADERS {
            restored[payload.clone()].copy_from_slice(&bytes[payload]);
        }
    }
    assert_eq!(restored, bytes, "other bytes are unchanged");
    Outcome::of(whole != bytes)
}

/// A request that h2 accepts without the filter is the same with it.
fn header_blocks(input: &mut Input<'_>) -> Outcome {
    let mut frames = Vec::new();
    for stream in [1, 3, 5] {
        let flags = input.byte() & (PADDED | PRIORITY);
        frames.extend(headers_frame(stream, flags, input.short_bytes()));
    }
    let filtered = requests(&filter(&frames, usize::MAX));
    for (stream, request) in requests(&frames) {
        assert_eq!(filtered.get(&stream), Some(&request), "stream {stream}");
    }
    Outcome::of(!filtered.is_empty())
}

/// Any uncompressed `:authority` is accepted, and so is a second request that refers to the HPACK entries of the first.
fn any_authority(form: u8, value: &[u8]) -> Outcome {
    let value = &value[..value.len().min(126)];
    let length = [value.len() as u8];
    let (first, again): (Vec<u8>, &[u8]) = match form % 3 {
        // Encoders take the empty value from the static table.
        _ if value.is_empty() => (vec![0x81], b"\x81"),
        0 => ([b"\x41", &length[..], value].concat(), b"\xbf"),
        1 => ([b"\x40\x0a:authority", &length[..], value].concat(), b"\xbf"),
        _ => ([b"\x11", &length[..], value].concat(), b"\x01\x03a#b"),
    };
    let frames = [
        headers_frame(1, 0, &[POST, &first, b"\x40\x01x\x01y"].concat()),
        headers_frame(3, 0, &[POST, again, b"\xbe"].concat()),
    ];
    let accepted = requests(&filter(&frames.concat(), usize::MAX));
    // After a valid first one, the filter stops looking.
    let is_valid = http::uri::Authority::try_from(value).is_ok();
    assert_eq!(accepted.len(), if is_valid && form % 3 == 2 { 1 } else { 2 });
    assert!(accepted.values().all(|(_, uri, headers)| uri.path() == "/" && headers["x"] == "y"));
    Outcome::Accepted
}

/// However the bytes are cut, the same comes out, and h2 accepts any path of visible or non-ASCII bytes.
fn http2_paths(step: usize, bytes: &[u8]) -> Outcome {
    let escape = |bytes: &[u8], step: usize| {
        let mut names = HeaderRewriter::default();
        names.escape_paths();
        filter_with(names, bytes, step)
    };
    let whole = escape(bytes, usize::MAX);
    assert_eq!(escape(bytes, step), whole, "cut or whole it is the same");
    let visible = bytes.iter().copied().filter(|byte| *byte > b' ' && *byte != 0x7f);
    let path: Vec<u8> = b"/v2/".iter().copied().chain(visible).take(126).collect();
    let block = [&[0x82, 0x87, 0x04, path.len() as u8][..], &path, b"\x01\x01a"].concat();
    let accepted = requests(&escape(&headers_frame(1, 0, &block), step));
    let target = accepted[&1].1.path_and_query().expect("it has a path").as_str();
    let escapes = path.iter().filter(|byte| net::must_escape_in_target(**byte)).count();
    assert_eq!(target.len(), path.len() + 2 * escapes, "nothing is cut off");
    Outcome::of(whole != bytes)
}

/// However the bytes are cut, all come out, some of them escaped. Each body has `length` bytes, or chunks if that is 255.
fn http1_targets(step: usize, length: u8, bytes: &[u8]) -> Outcome {
    let escape = |step: usize| {
        let (mut position, mut passed, mut room) = (targets::Position::default(), Vec::new(), vec![0; step]);
        for mut piece in bytes.chunks(step) {
            while !piece.is_empty() {
                let (read, written) = position.copy(piece, &mut room);
                assert!(written > 0, "nothing would mean the end of the connection");
                passed.extend_from_slice(&room[..written]);
                piece = &piece[read..];
                if position == targets::Position::HeadEnd {
                    position.begin_body((length < 255).then_some(length.into()));
                }
            }
        }
        passed
    };
    let whole = escape(4096);
    assert_eq!(escape(step), whole, "cut or whole it is the same");
    let mut rest = &whole[..];
    for byte in bytes {
        let escaped = || rest.strip_prefix(format!("%{byte:02X}").as_bytes());
        rest = rest.strip_prefix(&[*byte]).or_else(escaped).expect("it is kept or escaped");
    }
    assert!(rest.is_empty());
    Outcome::of(whole != bytes)
}

/// What the filter gives for `bytes`, which arrive and leave `step` at a time.
fn filter(bytes: &[u8], step: usize) -> Vec<u8> {
    filter_with(HeaderRewriter::default(), bytes, step)
}

fn filter_with(mut names: HeaderRewriter, bytes: &[u8], step: usize) -> Vec<u8> {
    let mut passed = Vec::new();
    for piece in bytes.chunks(step).chain([&[][..]]) {
        if names.is_done() {
            passed.extend_from_slice(piece);
            continue;
        }
        names.take(piece);
        while names.has_some() {
            names.give(step, |bytes| passed.extend_from_slice(bytes));
        }
    }
    passed
}

fn headers_frame(stream: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let [high, low] = (payload.len() as u16).to_be_bytes();
    let header: [u8; HEADER_BYTES] = [0, high, low, kind::HEADERS, flags | END_HEADERS, 0, 0, 0, stream];
    [&header, payload].concat()
}

/// The requests that h2 finds in `frames`, by stream.
fn requests(frames: &[u8]) -> BTreeMap<u32, (http::Method, http::Uri, http::HeaderMap)> {
    let cx = &mut Context::from_waker(Waker::noop());
    let Poll::Ready(Ok(mut connection)) = pin!(h2::server::handshake(Client(PREFACE, frames))).poll(cx)
    else {
        panic!("the preface is valid");
    };
    let (mut accepted, mut open) = (BTreeMap::new(), Vec::new());
    while let Poll::Ready(Some(Ok((request, respond)))) = connection.poll_accept(cx) {
        let (head, body) = request.into_parts();
        accepted.insert(respond.stream_id().as_u32(), (head.method, head.uri, head.headers));
        open.push((body, respond));
    }
    accepted
}

/// Sends a preface and frames, then stays silent.
struct Client<'a>(&'a [u8], &'a [u8]);

impl AsyncRead for Client<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let left = if self.0.is_empty() { &mut self.1 } else { &mut self.0 };
        if left.is_empty() {
            return Poll::Pending;
        }
        let (piece, rest) = left.split_at(left.len().min(buffer.remaining()));
        buffer.put_slice(piece);
        *left = rest;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Client<'_> {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// With an empty SETTINGS frame.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// `:method: POST`, `:scheme: http` and `:path: /` from the static table.
const POST: &[u8] = b"\x83\x86\x84";
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

fn seeds() -> Vec<(String, Vec<u8>)> {
    let authorities: [(&str, &[u8]); 3] = [
        ("plain", b"\x41\x07a:1,b:2"),
        ("empty", b"\x81"),
        // "Mon, 21 Oct 2013 20:13:21 GMT" with Huffman codes. Source: RFC 7541, appendix C.6.1.
        ("compressed", b"\x41\x96\xd0\x7a\xbe\x94\x10\x54\xd4\x44\xa8\x20\x05\x95\x04\x0b\x81\x66\xe0\x82\xa6\x2d\x1b\xff"),
    ];
    let mut seeds = vec![("any".to_owned(), b"\x02\x00#initially=[a:1;b:2]".to_vec())];
    let call = headers_frame(1, 0, b"\x82\x87\x04\x05/a?\"#\x01\x01a");
    seeds.push(("path".to_owned(), [&[3, 2][..], &call].concat()));
    let chunked = b"\x04\x02\xffPUT /# HTTP/1.1\r\nA: b\r\n\r\n1;x\r\n#\r\n0\r\n\r\nGET /\" HTTP/1.1\n\n";
    seeds.push(("targets".to_owned(), chunked.to_vec()));
    for (name, authority) in authorities {
        let block = [POST, authority, b"\x40\x01x\x01y"].concat();
        seeds.push((format!("raw-{name}"), [&[0, 3][..], &headers_frame(1, 0, &block)].concat()));
        let valid = b"\x00\x07\x83\x86\x84\x01\x01a\xbe";
        seeds.push((
            format!("blocks-{name}"),
            [&[1, 0, block.len() as u8][..], &block, valid, valid].concat(),
        ));
    }
    seeds
}
