//! Streaming calls as clients see them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use crate::common::raw::{self, Piped, piped_with};
use crate::common::{KV, encode, receive, request};
use bytes::{Buf, Bytes, BytesMut};
use grpc::{Code, Context, Frame, Limits, LongMessage, Phase, Replies, Requests, Services, Status};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use net::Waiters;
use prost::Message;
use proto::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse, ResponseHeader};
use tokio::io::AsyncWriteExt as _;

fn put_response(revision: usize) -> PutResponse {
    let header = ResponseHeader { revision: revision.try_into().unwrap(), ..Default::default() };
    PutResponse { header: Some(header), prev_kv: None }
}

/// * `Echo` answers each Put with the length of its value, and the key `fail` with an error.
/// * `Together` sends three messages at once.
/// * `Idle` and `Finite` wait for ever, and look at no message.
/// * `Late` waits until it is let go, then answers with the number of messages.
/// * `Source` sends `limit` messages of 10,000 bytes as the client takes them, all from one piece of memory.
/// * `Burst` does not wait for the client.
/// * `Among` sends what `Long` answers, and a message before and one meanwhile.
/// * `Long` is unary: its answer has a value of `limit` bytes, made in pieces of 50,000. With a `revision` it fails there.
fn services(waiters: &Waiters<()>, produced: &Rc<Cell<usize>>) -> Services {
    let mut services = Services::new();
    services.stream(KV, "Echo", async |mut requests: Requests<PutRequest>, replies: Replies, _: Context| {
        while let Some(request) = requests.next().await? {
            if request.key == "fail" {
                return Err(Status::new(Code::OutOfRange, "enough"));
            }
            replies.send(put_response(request.value.len()))?;
        }
        Ok(())
    });
    services.stream(KV, "Together", async |_: Requests<PutRequest>, replies: Replies, _: Context| {
        let frame = |revision| Frame::of_parts(&[], vec![put_response(revision).encode_to_vec().into()]);
        replies.send_together(vec![frame(1)?, frame(2)?, frame(3)?])
    });
    let idle = |waiters: &Waiters<()>| {
        let waiters = waiters.clone();
        move |_: Requests<PutRequest>, _: Replies, _: Context| {
            let waiting = waiters.register().1;
            async {
                waiting.await;
                Ok(())
            }
        }
    };
    services.stream(KV, "Idle", idle(waiters));
    services.stream_finite(KV, "Finite", idle(waiters));
    let late = waiters.clone();
    services.stream(KV, "Late", move |mut requests: Requests<PutRequest>, replies: Replies, _: Context| {
        let waiting = late.register().1;
        async move {
            waiting.await;
            let mut count = 0;
            while requests.next().await?.is_some() {
                count += 1;
            }
            replies.send(put_response(count))
        }
    });
    for (method, waits) in [("Source", true), ("Burst", false)] {
        let produced = produced.clone();
        let source = move |mut requests: Requests<RangeRequest>, replies: Replies, _: Context| {
            let produced = produced.clone();
            async move {
                let request = requests.next().await?.unwrap();
                let value = RangeResponse { count: 1, ..Default::default() }.encode_to_vec();
                let kv = proto::mvccpb::KeyValue { value: vec![7; 10_000].into(), ..Default::default() };
                let kvs = RangeResponse { kvs: vec![kv], ..Default::default() }.encode_to_vec();
                let shared = Bytes::from(kvs);
                for _ in 0..request.limit {
                    if waits {
                        replies.ready().await;
                    }
                    replies.send(Frame::of_parts(&value, vec![shared.clone()])?)?;
                    produced.set(produced.get() + 1);
                }
                Ok(())
            }
        };
        services.stream(KV, method, source);
    }
    let among = produced.clone();
    services.stream(
        KV,
        "Among",
        move |mut requests: Requests<RangeRequest>, replies: Replies, _: Context| {
            let produced = among.clone();
            async move {
                let request = requests.next().await?.unwrap();
                replies.send(put_response(1))?;
                let message = long_answer(&request, produced.clone())?;
                let meanwhile = async {
                    while produced.get() < 2 {
                        tokio::task::yield_now().await;
                    }
                    replies.send(put_response(2))
                };
                tokio::try_join!(replies.send_long(message), meanwhile).map(drop)
            }
        },
    );
    let produced = produced.clone();
    services.unary(KV, "Long", move |request: RangeRequest, _| {
        let produced = produced.clone();
        async move { long_answer(&request, produced).map(grpc::Reply::Long) }
    });
    services.unary(KV, "LongWrite", async |request: RangeRequest, _| {
        long_answer(&request, Rc::default()).map(|message| grpc::Reply::Long(message.of_write()))
    });
    services
}

fn long_answer(request: &RangeRequest, produced: Rc<Cell<usize>>) -> Result<LongMessage, Status> {
    let value = Bytes::from(vec![7; usize::try_from(request.limit).unwrap()]);
    let kv = proto::mvccpb::KeyValue { value, ..Default::default() };
    let mut left = Bytes::from(RangeResponse { kvs: vec![kv], ..Default::default() }.encode_to_vec());
    let fails_at = usize::try_from(request.revision).unwrap();
    LongMessage::new(left.len(), move || {
        produced.set(produced.get() + 1);
        if produced.get() == fails_at {
            return Err(Status::new(Code::Unavailable, "no more"));
        }
        Ok(left.split_to(left.len().min(50_000)))
    })
}

/// Runs `test` beside the server and a client whose streams have small windows; the last argument counts messages of `Source`.
fn streaming<F: Future<Output = ()>>(test: impl FnOnce(SendRequest<Bytes>, Server, Rc<Cell<usize>>) -> F) {
    let produced = Rc::<Cell<usize>>::default();
    piped_with(
        Limits { message_received_max: 100_000, ..Limits::default() },
        |waiters| services(waiters, &produced),
        async |Piped { pipe, server, services, waiters, drain }| {
            let (client, connection) = h2::client::Builder::new()
                .initial_max_send_streams(100_000)
                // As with Go's clients, a stream that is not read holds up itself alone.
                .initial_connection_window_size(1 << 30)
                .handshake(pipe)
                .await
                .unwrap();
            let connection = tokio::task::spawn_local(connection);
            test(client, Server { server, services, waiters, drain, connection }, produced.clone()).await;
        },
    );
}

struct Server {
    server: tokio::task::JoinHandle<()>,
    services: Rc<Services>,
    waiters: Waiters<()>,
    drain: grpc::Drain,
    /// Of the client.
    connection: tokio::task::JoinHandle<Result<(), h2::Error>>,
}

async fn open(
    client: &SendRequest<Bytes>,
    call: http::request::Builder,
) -> (ResponseFuture, SendStream<Bytes>) {
    let mut client = client.clone().ready().await.unwrap();
    client.send_request(call.body(()).unwrap(), false).unwrap()
}

fn put(value: usize) -> Bytes {
    encode(&PutRequest { key: "k".into(), value: vec![7; value].into(), ..Default::default() })
}

/// Reads messages from the body of an answer.
struct Reader {
    body: RecvStream,
    held: BytesMut,
}

impl Reader {
    async fn of(response: ResponseFuture) -> Reader {
        Reader { body: response.await.unwrap().into_body(), held: BytesMut::new() }
    }

    /// The next message and its format byte.
    async fn next_raw(&mut self) -> Option<(u8, Bytes)> {
        loop {
            if self.held.len() >= 5 {
                let end = 5 + usize::try_from((&self.held[1..5]).get_u32()).unwrap();
                if self.held.len() >= end {
                    let frame = self.held.split_to(end).freeze();
                    return Some((frame[0], frame.slice(5..)));
                }
            }
            let Some(piece) = self.body.data().await else {
                assert!(self.held.is_empty());
                return None;
            };
            let piece = piece.unwrap();
            self.body.flow_control().release_capacity(piece.len()).unwrap();
            self.held.extend_from_slice(&piece);
        }
    }

    async fn next<M: Message + Default>(&mut self) -> Option<M> {
        self.next_raw().await.map(|(_, message)| M::decode(message).unwrap())
    }

    async fn revision(&mut self) -> Option<i64> {
        self.next::<PutResponse>().await.map(|response| response.header.unwrap().revision)
    }

    async fn status(mut self) -> (u32, String) {
        assert_eq!(self.next_raw().await, None);
        let trailers = self.body.trailers().await.unwrap().unwrap();
        let text = |name| trailers.get(name).map_or("", |value| value.to_str().unwrap());
        (text("grpc-status").parse().unwrap(), text("grpc-message").to_owned())
    }
}

#[test]
fn messages_sent_together_share_a_data_frame() {
    streaming(async |client, _server, _| {
        let (response, _stream) = open(&client, request("Together")).await;
        let data = response.await.unwrap().into_body().data().await.unwrap().unwrap();
        assert_eq!(data, [1, 2, 3].map(|revision| encode(&put_response(revision))).concat());
    });
}

#[test]
fn messages_go_back_and_forth_until_the_client_has_said_all() {
    streaming(async |client, server, _| {
        let (response, mut stream) = open(&client, request("Echo")).await;
        stream.send_data(put(5), false).unwrap();
        let mut answers = Reader::of(response).await;
        assert_eq!(answers.revision().await, Some(5));
        // Two in one frame, then one in many.
        stream.send_data([put(6), put(7)].concat().into(), false).unwrap();
        assert_eq!((answers.revision().await, answers.revision().await), (Some(6), Some(7)));
        for piece in put(50_000).chunks(777) {
            stream.send_data(Bytes::copy_from_slice(piece), false).unwrap();
        }
        assert_eq!(answers.revision().await, Some(50_000));
        stream.send_data(put(8), true).unwrap();
        assert_eq!(answers.revision().await, Some(8));
        assert_eq!(answers.status().await, (0, String::new()));
        assert_eq!(raw::handled(&server.services, "Echo", Code::Ok), 1);
    });
}

#[test]
fn call_without_a_message_is_answered_by_headers_alone() {
    streaming(async |client, _, _| {
        let (response, mut stream) = open(&client, request("Echo")).await;
        stream.send_data(Bytes::new(), true).unwrap();
        let answer = receive(response).await.unwrap();
        assert_eq!((answer.status(), answer.trailers), ((0, String::new()), None));
        let fail = encode(&PutRequest { key: "fail".into(), ..Default::default() });
        let (response, mut stream) = open(&client, request("Echo")).await;
        stream.send_data(fail.clone(), false).unwrap();
        let answer = receive(response).await.unwrap();
        assert_eq!((answer.status(), answer.trailers), ((11, "enough".to_owned()), None));
        // After a message the same error comes in trailers.
        let (response, mut stream) = open(&client, request("Echo")).await;
        stream.send_data([put(1), fail].concat().into(), false).unwrap();
        let mut answers = Reader::of(response).await;
        assert_eq!(answers.revision().await, Some(1));
        assert_eq!(answers.status().await, (11, "enough".to_owned()));
    });
}

#[test]
fn message_that_cannot_be_taken_ends_the_call() {
    streaming(async |client, _, _| {
        let broken =
            "grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data";
        for (body, code, text) in [
            (&b"\0\0\0\0\x02\x0a\xff"[..], 13, broken),
            (b"\0\0\x01\x86\xa1", 8, "grpc: received message larger than max (100001 vs. 100000)"),
            (b"\x07\0\0\0\0", 13, "grpc: received unexpected payload format 7"),
            (b"\0\0\0\0\x02a", 2, "unexpected EOF"),
        ] {
            let (response, mut stream) = open(&client, request("Echo")).await;
            stream.send_data([put(1), body.into()].concat().into(), true).unwrap();
            let mut answers = Reader::of(response).await;
            assert_eq!(answers.revision().await, Some(1));
            assert_eq!(answers.status().await, (code, text.to_owned()));
        }
    });
}

#[test]
fn producer_makes_what_the_client_takes() {
    streaming(async |client, _, produced| {
        let (response, mut stream) = open(&client, request("Source")).await;
        let all = 2_000;
        stream.send_data(encode(&RangeRequest { limit: 2_000, ..Default::default() }), true).unwrap();
        let mut answers = Reader::of(response).await;
        raw::settle().await;
        // The window of 64 KiB, 256 KiB behind it, and what is on its way.
        assert!((20..60).contains(&produced.get()), "{} were made", produced.get());
        for _ in 0..all {
            let message: RangeResponse = answers.next().await.unwrap();
            assert_eq!((message.count, message.kvs[0].value.len()), (1, 10_000));
        }
        assert_eq!(answers.status().await, (0, String::new()));
        assert_eq!(produced.get(), all);
    });
}

#[test]
fn long_answer_is_made_as_the_client_takes_it() {
    streaming(async |client, server, produced| {
        let long = |limit, revision| encode(&RangeRequest { limit, revision, ..Default::default() });
        let (response, mut stream) = open(&client, request("Long")).await;
        stream.send_data(long(50_000_000, 0), true).unwrap();
        let response = response.await.unwrap();
        raw::settle().await;
        assert!((2..12).contains(&produced.get()), "{} pieces were made", produced.get());
        assert_eq!(raw::in_flight(&server.services), 1);
        let mut answer = Reader { body: response.into_body(), held: BytesMut::new() };
        let message: RangeResponse = answer.next().await.unwrap();
        assert_eq!(message.kvs[0].value.len(), 50_000_000);
        assert_eq!(answer.status().await.0, 0);
        assert_eq!((produced.get(), raw::handled(&server.services, "Long", Code::Ok)), (1001, 1));
        // Compressed it has to be there before its length is known.
        produced.set(0);
        let (response, mut stream) = open(&client, request("Long").header("grpc-encoding", "gzip")).await;
        stream.send_data(long(10_000_000, 0), true).unwrap();
        let mut answer = Reader::of(response).await;
        let (format, message) = answer.next_raw().await.unwrap();
        assert!(format == 1 && message.len() < 100_000);
        assert_eq!(answer.status().await.0, 0);
    });
}

/// Asks for 5 MB, behind `others`, with windows that hold up nothing.
async fn ask_long(client: &mut Piped, others: &[u8]) {
    let windows = [
        raw::frame(raw::SETTINGS, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff]),
        raw::frame(raw::WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes()),
    ];
    let long = encode(&RangeRequest { limit: 5_000_000, ..Default::default() });
    let greeting = [raw::GREETING, &windows.concat(), others, &raw::call(3, "Long", &long)].concat();
    client.pipe.write_all(&greeting).await.unwrap();
}

fn data_bytes(frames: &[(u8, u8, Vec<u8>)]) -> usize {
    frames.iter().filter(|(kind, ..)| *kind == raw::DATA).map(|(.., payload)| payload.len()).sum()
}

/// What another call is told would stand behind all that the client has not read.
#[test]
fn long_answer_beside_others_does_not_run_ahead_of_a_client_that_reads() {
    let produced = Rc::<Cell<usize>>::default();
    piped_with(
        Limits::default(),
        |waiters| services(waiters, &produced),
        async |mut client: Piped| {
            ask_long(&mut client, &raw::headers(1, "Idle")).await;
            let mut received = 0;
            while received < 5_000_000 {
                let frames = client.read_frames().await;
                let bytes = data_bytes(&frames);
                // Later it may turn out that more is better.
                assert!(bytes > 0 && (bytes < 800_000 || received > 0), "{bytes} bytes at once");
                received += bytes;
                for (.., payload) in
                    frames.iter().filter(|(kind, flags, _)| (*kind, *flags) == (raw::PING, 0))
                {
                    client.pipe.write_all(&raw::frame(raw::PING, raw::ACK, 0, payload)).await.unwrap();
                }
            }
        },
    );
}

#[test]
fn large_response_to_a_distant_client_waits_for_no_ping() {
    let produced = Rc::<Cell<usize>>::default();
    piped_with(
        Limits::default(),
        |waiters| services(waiters, &produced),
        async |mut client: Piped| {
            ask_long(&mut client, &raw::headers(1, "Idle")).await;
            let first = data_bytes(&client.read_frames().await);
            let rtt = Duration::from_millis(20);
            tokio::time::sleep(rtt).await;
            client.pipe.write_all(&raw::frame(raw::SETTINGS, raw::ACK, 0, b"")).await.unwrap();
            assert!(first + data_bytes(&client.read_frames().await) > 5_000_000);
        },
    );
}

#[test]
fn long_answer_that_is_alone_waits_for_no_ping() {
    let produced = Rc::<Cell<usize>>::default();
    piped_with(
        Limits::default(),
        |waiters| services(waiters, &produced),
        async |mut client: Piped| {
            ask_long(&mut client, b"").await;
            assert!(data_bytes(&client.read_frames().await) > 5_000_000);
        },
    );
}

#[test]
fn the_reset_of_a_writes_long_response_invites_no_retry() {
    streaming(async |client, _, _| {
        let (response, mut stream) = open(&client, request("LongWrite")).await;
        let failing = RangeRequest { limit: 1_000_000, revision: 3, ..Default::default() };
        stream.send_data(encode(&failing), true).unwrap();
        assert_eq!(receive(response).await.unwrap_err().reason(), Some(h2::Reason::INTERNAL_ERROR));
    });
}

#[test]
fn long_answer_that_cannot_go_on_is_reset() {
    streaming(async |client, server, _| {
        let (response, mut stream) = open(&client, request("Long")).await;
        let failing = RangeRequest { limit: 1_000_000, revision: 3, ..Default::default() };
        stream.send_data(encode(&failing), true).unwrap();
        let error = receive(response).await.unwrap_err();
        assert_eq!(error.reason(), Some(h2::Reason::REFUSED_STREAM));
        assert_eq!(raw::handled(&server.services, "Long", Code::Unavailable), 1);
        // An error before the first piece is an answer.
        let (response, mut stream) = open(&client, request("Long")).await;
        stream.send_data(encode(&RangeRequest { revision: 4, ..failing }), true).unwrap();
        assert_eq!(receive(response).await.unwrap().status(), (14, "no more".to_owned()));
    });
}

#[test]
fn what_is_sent_while_a_long_message_is_made_follows_it() {
    streaming(async |client, _, _| {
        let (response, mut stream) = open(&client, request("Among")).await;
        stream.send_data(encode(&RangeRequest { limit: 1_000_000, ..Default::default() }), true).unwrap();
        let mut answers = Reader::of(response).await;
        assert_eq!(answers.revision().await, Some(1));
        assert_eq!(answers.next::<RangeResponse>().await.unwrap().kvs[0].value.len(), 1_000_000);
        assert_eq!(answers.revision().await, Some(2));
        assert_eq!(answers.status().await.0, 0);
    });
}

#[test]
fn streams_that_nobody_reads_do_not_stop_the_others() {
    streaming(async |client, _, _| {
        let mut unread = Vec::new();
        for _ in 0..400 {
            let (response, mut stream) = open(&client, request("Source")).await;
            stream.send_data(encode(&RangeRequest { limit: 1_000, ..Default::default() }), true).unwrap();
            unread.push((response.await.unwrap(), stream));
        }
        raw::settle().await;
        let (response, mut stream) = open(&client, request("Echo")).await;
        stream.send_data(put(3), true).unwrap();
        let mut answers = Reader::of(response).await;
        assert_eq!(answers.revision().await, Some(3));
        assert_eq!(answers.status().await.0, 0);
    });
}

#[test]
fn twenty_thousand_unread_messages_are_honest() {
    streaming(async |client, server, _| {
        let (response, mut stream) = open(&client, request("Late")).await;
        for _ in 0..20_000 {
            stream.send_data(put(0), false).unwrap();
        }
        stream.send_data(Bytes::new(), true).unwrap();
        raw::settle().await;
        // Others are served meanwhile.
        let (other, mut stream) = open(&client, request("Echo")).await;
        stream.send_data(put(3), true).unwrap();
        assert_eq!(Reader::of(other).await.revision().await, Some(3));
        server.waiters.complete_all(|| ());
        assert_eq!(Reader::of(response).await.revision().await, Some(20_000));
    });
}

#[test]
fn compressed_call_is_answered_compressed_and_in_order() {
    streaming(async |client, _, _| {
        let (response, mut stream) = open(&client, request("Burst").header("grpc-encoding", "gzip")).await;
        stream.send_data(encode(&RangeRequest { limit: 30, ..Default::default() }), true).unwrap();
        let response = response.await.unwrap();
        assert_eq!(response.headers()["grpc-encoding"], "gzip");
        let mut answers = Reader { body: response.into_body(), held: BytesMut::new() };
        for _ in 0..30 {
            let (format, message) = answers.next_raw().await.unwrap();
            assert_eq!(format, 1);
            let mut plain = Vec::new();
            std::io::Read::read_to_end(&mut flate2::read::GzDecoder::new(&message[..]), &mut plain).unwrap();
            assert_eq!(RangeResponse::decode(&plain[..]).unwrap().kvs[0].value.len(), 10_000);
        }
        assert_eq!(answers.status().await.0, 0);
    });
}

/// What becomes of a streaming call that would go on for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Deadline,
    Cancel,
    Disconnect,
    Drain,
}

#[test]
fn handler_is_dropped_and_counted_once_however_the_call_ends() {
    for end in [End::Deadline, End::Cancel, End::Disconnect, End::Drain] {
        streaming(async |client, server, _| {
            let mut call = request("Idle");
            if end == End::Deadline {
                call = call.header("grpc-timeout", "50m");
            }
            let (response, mut stream) = open(&client, call).await;
            raw::settle().await;
            assert_eq!((server.waiters.len(), raw::in_flight(&server.services)), (1, 1), "{end:?}");
            let code = match end {
                End::Deadline => {
                    assert_eq!(receive(response).await.unwrap().status().0, 4);
                    Code::DeadlineExceeded
                }
                End::Cancel => {
                    stream.send_reset(h2::Reason::CANCEL);
                    Code::Cancelled
                }
                End::Disconnect => {
                    server.connection.abort();
                    server.server.await.unwrap();
                    Code::Cancelled
                }
                End::Drain => {
                    server.drain.advance(Phase::Draining);
                    let stopped = (14, "etcdserver: server stopped".to_owned());
                    assert_eq!(receive(response).await.unwrap().status(), stopped);
                    drop((client, stream));
                    server.server.await.unwrap();
                    Code::Unavailable
                }
            };
            raw::settle().await;
            assert_eq!((server.waiters.len(), raw::in_flight(&server.services)), (0, 0), "{end:?}");
            assert_eq!(raw::handled(&server.services, "Idle", code), 1, "{end:?}");
        });
    }
}

#[test]
fn server_that_stops_waits_for_a_finite_stream() {
    streaming(async |client, server, _| {
        let (response, _stream) = open(&client, request("Finite")).await;
        raw::settle().await;
        server.drain.advance(Phase::Draining);
        raw::settle().await;
        assert_eq!(server.waiters.len(), 1);
        server.waiters.complete_all(|| ());
        assert_eq!(receive(response).await.unwrap().status().0, 0);
        drop(client);
        tokio::time::timeout(Duration::from_secs(10), server.server).await.unwrap().unwrap();
    });
}
