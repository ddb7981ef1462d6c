//! Messages on the two kinds of streams.
//!
//! On a stream of kind *message* each one is its length and its bytes. On one of kind *msgapp* both ends know the place in
//! the log that the last message has led to; entries that go on from there need no message around them.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message as _;
use proto::raftpb::{Entry, Message, MessageType};
use types::MemberId;

/// The largest message that is read, as in etcd. Memory grows with what has arrived, not with what was announced.
pub(crate) const MESSAGE_BYTES_MAX: u64 = 512 << 20;

/// What is said on an idle stream, so that the other end does not take it for dead.
const HEARTBEAT: u8 = 0;
/// Entries that go on where the last message has ended, and a commit index.
const ENTRIES: u8 = 1;
/// A whole message.
const WHOLE: u8 = 2;

/// A stream that does not follow the format.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FrameError {
    /// Longer than any message.
    #[error("message length of {0} bytes exceeds the limit")]
    TooLarge(u64),
    /// No such frame.
    #[error("unknown frame type {0}")]
    Type(u8),
    /// The bytes of a message or entry.
    #[error("malformed message: {0}")]
    Malformed(#[from] prost::DecodeError),
}

/// Which kind of stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Entries for followers.
    App,
    /// Everything else.
    Message,
}

impl Kind {
    /// Its name in paths, and in etcd's log.
    pub fn name(self) -> &'static str {
        match self {
            Self::App => "msgapp",
            Self::Message => "message",
        }
    }

    /// Its name in etcd's log.
    pub fn log_name(self) -> &'static str {
        match self {
            Self::App => "stream MsgApp v2",
            Self::Message => "stream Message",
        }
    }
}

/// The place in the log that both ends of a msgapp stream have come to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct StreamPosition {
    term: u64,
    index: u64,
}

/// Writes messages as one end of a stream.
#[derive(Debug)]
pub(crate) struct Encoder {
    kind: Kind,
    place: StreamPosition,
}

impl Encoder {
    /// For a new stream.
    pub fn new(kind: Kind) -> Self {
        Self { kind, place: StreamPosition::default() }
    }

    /// Appends a sign of life.
    pub fn heartbeat(&self, out: &mut BytesMut) {
        match self.kind {
            Kind::App => out.put_u8(HEARTBEAT),
            Kind::Message => {
                // A heartbeat from nobody to nobody.
                let bytes = [8, MessageType::MsgHeartbeat as u8];
                out.put_u64(bytes.len() as u64);
                out.put_slice(&bytes);
            }
        }
    }

    /// Appends a message; on a msgapp stream an append it has to be.
    pub fn message(&mut self, message: &Message, out: &mut BytesMut) {
        if self.kind == Kind::Message {
            return put_sized(message, out);
        }
        let goes_on = message.index == self.place.index
            && message.log_term == self.place.term
            && message.term == self.place.term;
        if goes_on {
            out.put_u8(ENTRIES);
            out.put_u64(message.entries.len() as u64);
            message.entries.iter().for_each(|entry| put_sized(entry, out));
            out.put_u64(message.commit);
            self.place.index = self.place.index.saturating_add(message.entries.len() as u64);
        } else {
            out.put_u8(WHOLE);
            put_sized(message, out);
            self.place = place_behind(message);
        }
    }
}

fn put_sized(message: &impl prost::Message, out: &mut BytesMut) {
    let len = message.encoded_len();
    out.reserve(8 + len);
    out.put_u64(len as u64);
    message.encode_raw(out);
}

fn place_behind(message: &Message) -> StreamPosition {
    let last = message.entries.last().map_or(message.index, |entry| entry.index);
    StreamPosition { term: message.term, index: last }
}

/// Reads messages as the other end of a stream.
#[derive(Debug)]
pub(crate) struct Decoder {
    kind: Kind,
    own: MemberId,
    peer: MemberId,
    place: StreamPosition,
    buffer: BytesMut,
    /// Entries of a frame that is not complete.
    entries: Option<PartialEntries>,
}

#[derive(Debug)]
struct PartialEntries {
    left: u64,
    read: Vec<Entry>,
    bytes: u64,
}

impl Decoder {
    /// For a new stream from `peer` to `own`.
    pub fn new(kind: Kind, own: MemberId, peer: MemberId) -> Self {
        Self { kind, own, peer, place: StreamPosition::default(), buffer: BytesMut::new(), entries: None }
    }

    /// Takes what has arrived.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The next message; `None` if it is not there yet. Signs of life are left out.
    ///
    /// # Errors
    /// The stream is of no use any more.
    pub fn next(&mut self) -> Result<Option<Message>, FrameError> {
        loop {
            if self.entries.is_some() {
                return self.next_entries();
            }
            match self.kind {
                Kind::Message => {
                    let Some(bytes) = self.take_sized(0)? else { return Ok(None) };
                    let message = Message::decode(bytes)?;
                    let is_heartbeat = message.r#type == MessageType::MsgHeartbeat as i32;
                    if !(is_heartbeat && message.from == 0 && message.to == 0) {
                        return Ok(Some(message));
                    }
                }
                Kind::App => match self.buffer.first() {
                    None => return Ok(None),
                    Some(&HEARTBEAT) => self.buffer.advance(1),
                    Some(&ENTRIES) => {
                        let Some(count) = self.peek_u64(1) else { return Ok(None) };
                        self.buffer.advance(9);
                        self.entries = Some(PartialEntries { left: count, read: Vec::new(), bytes: 0 });
                    }
                    Some(&WHOLE) => {
                        let Some(bytes) = self.take_sized(1)? else { return Ok(None) };
                        let message = Message::decode(bytes)?;
                        self.place = place_behind(&message);
                        return Ok(Some(message));
                    }
                    Some(other) => return Err(FrameError::Type(*other)),
                },
            }
        }
    }

    fn next_entries(&mut self) -> Result<Option<Message>, FrameError> {
        while self.entries.as_ref().is_some_and(|entries| entries.left > 0) {
            let Some(bytes) = self.take_sized(0)? else { return Ok(None) };
            if let Some(entries) = &mut self.entries {
                entries.left -= 1;
                // Empty entries take memory too.
                entries.bytes += (size_of::<Entry>() + bytes.len()) as u64;
                if entries.bytes > MESSAGE_BYTES_MAX {
                    return Err(FrameError::TooLarge(entries.bytes));
                }
                entries.read.push(Entry::decode(bytes)?);
            }
        }
        let Some(commit) = self.peek_u64(0) else { return Ok(None) };
        self.buffer.advance(8);
        let entries = self.entries.take().map(|entries| entries.read).unwrap_or_default();
        let StreamPosition { term, index } = self.place;
        self.place.index = index.saturating_add(entries.len() as u64);
        Ok(Some(Message {
            r#type: MessageType::MsgApp as i32,
            from: self.peer.0,
            to: self.own.0,
            term,
            log_term: term,
            index,
            entries,
            commit,
            ..Message::default()
        }))
    }

    fn peek_u64(&self, at: usize) -> Option<u64> {
        let bytes = self.buffer.get(at..at + 8)?;
        Some(bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    /// Takes `skipped` bytes, a length, and so many bytes behind it, if all of them are there.
    fn take_sized(&mut self, skipped: usize) -> Result<Option<Bytes>, FrameError> {
        let Some(len) = self.peek_u64(skipped) else { return Ok(None) };
        if len > MESSAGE_BYTES_MAX {
            return Err(FrameError::TooLarge(len));
        }
        let (start, len) = (skipped + 8, len as usize);
        if self.buffer.len() < start + len {
            return Ok(None);
        }
        self.buffer.advance(start);
        Ok(Some(self.buffer.split_to(len).freeze()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(text: &str) -> Vec<u8> {
        let digits: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
        digits.chunks(2).map(|pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
    }

    fn decoder(kind: Kind) -> Decoder {
        Decoder::new(kind, MemberId(1), MemberId(2))
    }

    fn app(term: u64, log_term: u64, index: u64, entries: u64, commit: u64) -> Message {
        let entry = |offset| Entry {
            term,
            index: index + 1 + offset,
            data: Some(vec![7; offset as usize].into()),
            ..Entry::default()
        };
        Message {
            r#type: MessageType::MsgApp as i32,
            from: 2,
            to: 1,
            term,
            log_term,
            index,
            entries: (0..entries).map(entry).collect(),
            commit,
            ..Message::default()
        }
    }

    #[test]
    fn appends_are_read_as_they_were_written_however_they_are_cut() {
        let messages = [
            app(2, 1, 3, 1, 3),
            app(2, 2, 4, 0, 4),
            app(2, 2, 4, 3, 4),
            app(2, 2, 7, 0, 7),
            // Sent again, and in another term.
            app(2, 2, 4, 3, 7),
            app(3, 2, 7, 2, 7),
            app(3, 3, 9, 1, 9),
        ];
        let mut encoder = Encoder::new(Kind::App);
        let mut bytes = BytesMut::new();
        for message in &messages {
            encoder.heartbeat(&mut bytes);
            encoder.message(message, &mut bytes);
        }
        for size in [1, 7, 64, bytes.len()] {
            let mut decoder = decoder(Kind::App);
            let mut read = Vec::new();
            for part in bytes.chunks(size) {
                decoder.feed(part);
                while let Some(message) = decoder.next().unwrap() {
                    read.push(message);
                }
            }
            assert_eq!(read, messages, "in parts of {size}");
        }
    }

    #[test]
    fn both_ends_stop_counting_at_the_highest_index() {
        let last = Message { entries: vec![Entry::default()], ..app(2, 2, u64::MAX, 0, 0) };
        let (mut encoder, mut decoder) = (Encoder::new(Kind::App), decoder(Kind::App));
        for message in [app(2, 1, u64::MAX, 0, 0), last.clone(), last] {
            let mut bytes = BytesMut::new();
            encoder.message(&message, &mut bytes);
            decoder.feed(&bytes);
            assert_eq!(decoder.next(), Ok(Some(message)));
        }
    }

    #[test]
    fn frames_are_those_of_go() {
        // A commit alone, at the place that the whole message before has led to.
        let whole = hex("02 0000000000000014 0803 1001 1802 2002 2801 3003 3a0410021804 4003");
        let commit = hex("01 0000000000000000 0000000000000005");
        let mut decoder = decoder(Kind::App);
        decoder.feed(&whole);
        decoder.feed(&commit);
        let first = decoder.next().unwrap().unwrap();
        assert_eq!((first.term, first.log_term, first.index, first.entries.len()), (2, 1, 3, 1));
        let second = decoder.next().unwrap().unwrap();
        assert_eq!((second.term, second.log_term, second.index, second.commit), (2, 2, 4, 5));
        assert_eq!(decoder.next(), Ok(None));

        let mut encoder = Encoder::new(Kind::App);
        let mut out = BytesMut::new();
        encoder.message(&first, &mut out);
        let behind = out.len();
        encoder.message(&second, &mut out);
        assert_eq!(out[behind..], commit);
    }

    #[test]
    fn signs_of_life_of_every_release_are_no_messages() {
        let mut decoder = decoder(Kind::Message);
        decoder.feed(&hex("0000000000000002 0808"));
        decoder.feed(&hex("0000000000000014 0808 1000 1800 2000 2800 3000 4000 5000 5800 6800"));
        decoder.feed(&hex(
            "000000000000001e 0808 1000 1800 2000 2800 3000 4000 4a0a12080a0228001000 1800 5000 5800",
        ));
        assert_eq!(decoder.next(), Ok(None));
        let mut out = BytesMut::new();
        Encoder::new(Kind::Message).heartbeat(&mut out);
        assert_eq!(out, hex("0000000000000002 0808"));
    }

    #[test]
    fn nonsense_ends_the_stream_without_memory_for_it() {
        let error = |kind, text: &str| {
            let mut decoder = decoder(kind);
            decoder.feed(&hex(text));
            decoder.next().unwrap_err()
        };
        assert_eq!(error(Kind::App, "03"), FrameError::Type(3));
        assert_eq!(error(Kind::App, "02 ffffffffffffffff"), FrameError::TooLarge(u64::MAX));
        assert_eq!(
            error(Kind::App, "01 ffffffffffffffff 7fffffffffffffff"),
            FrameError::TooLarge(u64::MAX >> 1)
        );
        assert!(matches!(error(Kind::Message, "0000000000000001 ff"), FrameError::Malformed(_)));
        let mut endless = decoder(Kind::App);
        endless.feed(&hex("01 ffffffffffffffff"));
        endless.feed(&[0; 800]);
        assert_eq!(endless.next(), Ok(None), "entries without content, and more to come");
    }
}
