//! A server that responds to every RPC without decoding it, to measure the load generator alone.

use std::net::SocketAddr;

use anyhow::ensure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::harness::frames::{self, Event};
use crate::harness::target::runtime;

/// Answers every call with an empty message, and looks at nothing.
pub(crate) fn serve(address: SocketAddr) -> anyhow::Result<()> {
    runtime()?.block_on(async {
        let listener = TcpListener::bind(address).await?;
        loop {
            let (socket, _) = listener.accept().await?;
            // A connection that breaks off is somebody else's trouble.
            tokio::task::spawn_local(async { drop(swallow(socket).await) });
        }
    })
}

async fn swallow(mut socket: TcpStream) -> anyhow::Result<()> {
    socket.set_nodelay(true)?;
    let mut input = Vec::with_capacity(64 * 1024);
    while input.len() < frames::PREFACE.len() {
        ensure!(socket.read_buf(&mut input).await? > 0, "no preface");
    }
    input.drain(..frames::PREFACE.len());
    let (mut out, mut received_bytes) = (Vec::new(), 0);
    frames::settings(&mut out);
    loop {
        let mut taken = 0;
        while let Some((length, event)) = frames::next(&input[taken..], &mut out)? {
            taken += length;
            if let Event::Data { stream_id, bytes, is_end } = event {
                received_bytes += bytes;
                if is_end {
                    frames::answer(&mut out, stream_id);
                }
            }
        }
        input.drain(..taken);
        if received_bytes > 0 {
            frames::window_update(&mut out, 0, std::mem::take(&mut received_bytes));
        }
        socket.write_all(&out).await?;
        out.clear();
        if socket.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
    }
}
