//! Receive windows, and the PINGs with which clients size theirs.

use crate::common::raw::{self, piped};
use crate::common::{encode, range};
use grpc::Limits;
use proto::etcdserverpb::PutRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[test]
fn a_large_request_widens_the_stream_window_to_the_message_limit() {
    piped(Limits { message_received_max: 10 << 20, ..Limits::default() }, async |mut client| {
        client.pipe.write_all(raw::GREETING).await.unwrap();
        client.read_frames().await;
        client.pipe.write_all(&raw::frame(raw::SETTINGS, raw::ACK, 0, b"")).await.unwrap();
        let wide = (raw::SETTINGS, 0, [&[0, 4][..], &(10_u32 << 20).to_be_bytes()].concat());
        for (stream, bytes, widens) in [(1, 100_000, false), (3, 900_000, true), (5, 900_000, false)] {
            let put = PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..Default::default() };
            client.pipe.write_all(&raw::headers(stream, "Put")).await.unwrap();
            for piece in encode(&put).chunks(16_384) {
                client.pipe.write_all(&raw::frame(raw::DATA, 0, stream, piece)).await.unwrap();
            }
            assert_eq!(client.read_frames().await.contains(&wide), widens, "stream {stream}");
        }
    });
}

#[test]
fn a_delayed_bdp_ack_arrives_although_the_connection_falls_idle() {
    piped(Limits::default(), async |mut client| {
        let probe = |flags| raw::frame(raw::PING, flags, 0, &[2, 4, 16, 16, 9, 14, 7, 7]);
        client.pipe.write_all(raw::GREETING).await.unwrap();
        let mut delayed = 0;
        for stream in (1..).step_by(2) {
            client.pipe.write_all(&raw::call(stream, "Range", &range("ready", 1))).await.unwrap();
            client.read_frames().await;
            client.pipe.write_all(&probe(0)).await.unwrap();
            if client.read_frames().await.is_empty() {
                let mut ack = [0; 17];
                client.pipe.read_exact(&mut ack).await.unwrap();
                assert_eq!(ack[..], probe(raw::ACK));
                delayed += 1;
            }
            if delayed == 2 {
                break;
            }
        }
    });
}
