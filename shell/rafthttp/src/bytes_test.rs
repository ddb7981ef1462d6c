//! The byte counters of messages that bypass the streams.

use prost::Message as _;
use proto::raftpb::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::{LocalSet, spawn_local};

use crate::pipeline;
use crate::stalls_test::{call, listen};
use crate::transport::Transport;
use crate::transport::tests::transport_to;

/// The ID, the bytes sent and the bytes received of each peer that has any.
fn counted(transport: &Transport) -> Vec<(u64, u64, u64)> {
    let peers = transport.settings.stats.iter();
    let counts = peers.map(|(id, peer)| (id.0, peer.sent_bytes.get(), peer.received_bytes.get()));
    counts.filter(|(_, sent, received)| sent + received > 0).collect()
}

#[tokio::test]
async fn a_received_post_is_counted() {
    let test = async {
        let (transport, _told) = transport_to(Vec::new());
        let body = Message { from: 2, to: 1, ..Message::default() }.encode_to_vec();
        let (mut socket, _connection) = call(&transport, "POST /raft", body.len()).await;
        socket.write_all(&body).await.unwrap();
        let mut status = [0; 12];
        socket.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 204");
        assert_eq!(counted(&transport), [(2, 0, body.len() as u64)]);
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn a_sent_post_is_counted_if_it_is_accepted() {
    let test = async {
        let message = Message { from: 1, to: 2, ..Message::default() };
        for (status, expected) in [(204, vec![(2, message.encoded_len() as u64, 0)]), (500, Vec::new())] {
            let ((transport, _told), (listener, url)) = (transport_to(Vec::new()), listen().await);
            let peer = spawn_local(async move {
                let (mut socket, _) = listener.accept().await.unwrap();
                socket.read_u8().await.unwrap();
                let response = format!("HTTP/1.1 {status} X\r\nContent-Length: 0\r\n\r\n");
                socket.write_all(response.as_bytes()).await.unwrap();
                socket
            });
            assert_eq!(pipeline::post(&transport, &url, &message).await.is_ok(), status == 204);
            assert_eq!(counted(&transport), expected);
            peer.await.unwrap();
        }
    };
    LocalSet::new().run_until(test).await;
}
