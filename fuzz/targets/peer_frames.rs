//! The bytes of a peer's `message` or `msgapp` stream, cut into pieces as a connection may bring them.
//!
//! The codec is private to `shell/rafthttp`, so its file is compiled in here.
#![no_main]

#[path = "../../shell/rafthttp/src/frames.rs"]
#[allow(dead_code, reason = "the names of the streams are not under test")]
mod frames;

use bytes::BytesMut;
use frames::{Decoder, Encoder, FrameError, Kind};
use fuzz::{Input, Outcome};
use proto::raftpb::{Entry, Message, MessageType};
use types::MemberId;

fuzz::target!(run, seeds);

const OWN: MemberId = MemberId(1);
const PEER: MemberId = MemberId(2);

fn run(bytes: &[u8]) -> Outcome {
    let mut input = Input::new(bytes);
    let kind = if input.byte().is_multiple_of(2) { Kind::App } else { Kind::Message };
    let (step, stream) = (1 + usize::from(input.byte()), input.rest());
    let whole = decode(kind, stream, usize::MAX);
    assert_eq!(decode(kind, stream, step), whole, "cut or whole it is the same");
    let (mut messages, error) = whole;
    if kind == Kind::App {
        messages = messages.into_iter().map(as_append).collect();
    }
    let outcome = Outcome::of(error.is_none() && !messages.is_empty());
    assert_eq!(decode(kind, &encode(kind, &messages), step), (messages, None), "sent again it is the same");
    outcome
}

/// The messages, and the error that ended them.
fn decode(kind: Kind, stream: &[u8], step: usize) -> (Vec<Message>, Option<FrameError>) {
    let (mut decoder, mut messages) = (Decoder::new(kind, OWN, PEER), Vec::new());
    for piece in stream.chunks(step) {
        decoder.feed(piece);
        while let Some(next) = decoder.next().transpose() {
            match next {
                Ok(message) => messages.push(message),
                Err(error) => return (messages, Some(error)),
            }
        }
    }
    (messages, None)
}

fn encode(kind: Kind, messages: &[Message]) -> BytesMut {
    let (mut encoder, mut stream) = (Encoder::new(kind), BytesMut::new());
    for message in messages {
        encoder.heartbeat(&mut stream);
        encoder.message(message, &mut stream);
    }
    stream
}

/// Keeps the fields that a `msgapp` stream carries.
fn as_append(Message { term, log_term, index, entries, commit, .. }: Message) -> Message {
    let r#type = MessageType::MsgApp as i32;
    Message { r#type, from: PEER.0, to: OWN.0, term, log_term, index, entries, commit, ..Message::default() }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let append = |log_term, index: u64| {
        let entry =
            Entry { term: 2, index: index.saturating_add(1), data: Some("put".into()), ..Entry::default() };
        as_append(Message { term: 2, log_term, index, entries: vec![entry], commit: 3, ..Message::default() })
    };
    // The second append continues the first, so a `msgapp` stream has only its entries.
    let seed = |kind, index| {
        let stream = encode(kind, &[append(1, index), append(2, index + 1)]);
        [&[u8::from(kind == Kind::Message), 6][..], &stream].concat()
    };
    vec![
        ("msgapp".into(), seed(Kind::App, 3)),
        ("msgapp-last-index".into(), seed(Kind::App, u64::MAX - 2)),
        ("message".into(), seed(Kind::Message, 3)),
    ]
}
