//! A scripted gRPC server that stands for a member, or for a load balancer before one.

use bytes::Bytes;
use client::{Client, Config};
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::HeaderMap;
use parking_lot::Mutex;
use prost::Message;
use proto::etcdserverpb as pb;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

pub const NO_LEADER: Act = Act::Status(14, "etcdserver:%20no%20leader");
pub const LEARNER: Act = Act::Status(9, "etcdserver: rpc not supported for learner");

/// What the server does with an RPC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// Responds to each request after this delay: to a keep-alive with this TTL, otherwise with an empty message.
    Serve(Duration, i64),
    /// Responds to the first request of a stream only.
    ServeFirst(i64),
    /// Sends so many empty messages, each after this delay, and then hangs.
    Trickle(usize, Duration),
    Status(u8, &'static str),
    Http(u16),
    Reset(Reason),
    /// Begins a response, then resets the stream.
    ResetMidway(Reason),
    Disconnect,
    Hang,
}

pub const SERVE: Act = Act::Serve(Duration::ZERO, 60);

#[derive(Clone, Debug)]
pub struct Rpc {
    pub method: String,
    pub requires_leader: bool,
    /// How many RPCs of this method came before it.
    pub number: usize,
    /// How many connections came before its own.
    pub connection: usize,
}

type Script = Arc<dyn Fn(&Rpc) -> Act + Send + Sync>;

#[derive(Clone)]
pub struct ScriptedMember {
    pub endpoint: String,
    log: Arc<Mutex<Vec<(Rpc, Act)>>>,
    script: Arc<Mutex<Script>>,
}

impl ScriptedMember {
    pub async fn start(script: impl Fn(&Rpc) -> Act + Send + Sync + 'static) -> Self {
        Self::start_after(0, script).await
    }

    /// The first `goaways` connections get a GOAWAY that excludes their first RPC.
    pub async fn start_after(goaways: usize, script: impl Fn(&Rpc) -> Act + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let member = Self { endpoint, log: Arc::default(), script: Arc::new(Mutex::new(Arc::new(script))) };
        let serving = member.clone();
        tokio::spawn(async move {
            for number in 0..usize::MAX {
                let (socket, _) = listener.accept().await.unwrap();
                socket.set_nodelay(true).unwrap();
                if number < goaways {
                    tokio::spawn(go_away(socket));
                } else {
                    tokio::spawn(serving.clone().serve(socket, number));
                }
            }
        });
        member
    }

    pub fn follow(&self, script: impl Fn(&Rpc) -> Act + Send + Sync + 'static) {
        *self.script.lock() = Arc::new(script);
    }

    /// What it did with the RPCs of `method`.
    pub fn acts(&self, method: &str) -> Vec<Act> {
        self.log.lock().iter().filter(|(rpc, _)| rpc.method == method).map(|(_, act)| *act).collect()
    }

    async fn serve(self, socket: TcpStream, number: usize) -> Option<()> {
        let (mut connection, disconnect) =
            (h2::server::handshake(socket).await.ok()?, Arc::new(Notify::new()));
        loop {
            let (request, respond) = tokio::select! {
                accepted = connection.accept() => accepted?.ok()?,
                () = disconnect.notified() => return None,
            };
            let method = request.uri().path().rsplit('/').next()?.to_owned();
            let requires_leader = request.headers().contains_key("hasleader");
            let rpc = Rpc { number: self.acts(&method).len(), method, requires_leader, connection: number };
            let act = self.script.lock()(&rpc);
            self.log.lock().push((rpc.clone(), act));
            tokio::spawn(perform(rpc, act, request.into_body(), respond, disconnect.clone()));
        }
    }
}

async fn perform(
    rpc: Rpc,
    act: Act,
    mut body: RecvStream,
    mut respond: SendResponse<Bytes>,
    disconnect: Arc<Notify>,
) -> Option<()> {
    let grpc = || http::Response::builder().header("content-type", "application/grpc");
    match act {
        Act::Serve(..) | Act::ServeFirst(_) => {
            let (delay, ttl) = match act {
                Act::Serve(delay, ttl) => (delay, ttl),
                Act::ServeFirst(ttl) => (Duration::ZERO, ttl),
                _ => unreachable!(),
            };
            let mut stream = None;
            while let Some(request) = body.data().await?.ok().filter(|request| !request.is_empty()) {
                tokio::time::sleep(delay).await;
                if stream.is_none() {
                    stream = respond.send_response(grpc().body(()).ok()?, false).ok();
                } else if act == Act::ServeFirst(ttl) {
                    continue;
                }
                if rpc.method != "LeaseKeepAlive" {
                    stream.as_mut()?.send_data(vec![0; 5].into(), false).ok()?;
                    break;
                }
                let id = pb::LeaseKeepAliveRequest::decode(&request[5..]).ok()?.id;
                let message =
                    pb::LeaseKeepAliveResponse { id, ttl, header: None }.encode_length_delimited_to_vec();
                stream.as_mut()?.send_data([&[0; 4][..], &message].concat().into(), false).ok()?;
            }
            let trailers = HeaderMap::from_iter([("grpc-status".parse().ok()?, 0.into())]);
            stream?.send_trailers(trailers).ok()?;
        }
        Act::Trickle(count, delay) => {
            let mut stream = respond.send_response(grpc().body(()).ok()?, false).ok()?;
            for _ in 0..count {
                tokio::time::sleep(delay).await;
                stream.send_data(vec![0; 5].into(), false).ok()?;
            }
            std::future::pending().await
        }
        Act::Status(code, message) => {
            let head = grpc().header("grpc-status", u16::from(code)).header("grpc-message", message);
            respond.send_response(head.body(()).ok()?, true).ok()?;
        }
        Act::Http(status) => {
            let head = http::Response::builder().status(status).header("content-type", "text/html");
            respond.send_response(head.body(()).ok()?, false).ok()?.send_data("<html>".into(), true).ok()?;
        }
        Act::Reset(reason) => respond.send_reset(reason),
        Act::ResetMidway(reason) => {
            let mut stream = respond.send_response(grpc().body(()).ok()?, false).ok()?;
            stream.send_data(vec![0, 0, 0, 0, 9].into(), false).ok()?;
            // A reset discards what is still queued.
            tokio::time::sleep(Duration::from_millis(20)).await;
            stream.send_reset(reason);
        }
        Act::Disconnect => {
            disconnect.notify_one();
            std::future::pending().await
        }
        Act::Hang => std::future::pending().await,
    }
    Some(())
}

async fn go_away(mut socket: TcpStream) -> std::io::Result<()> {
    const HEADERS: u8 = 1;
    socket.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await?;
    socket.read_exact(&mut [0; 24]).await?;
    let mut head = [0; 9];
    while head[3] != HEADERS {
        socket.read_exact(&mut head).await?;
        socket.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))]).await?;
    }
    socket.write_all(&[0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]).await?;
    socket.read_to_end(&mut Vec::new()).await.map(drop)
}

pub fn config(members: &[&ScriptedMember]) -> Config {
    let endpoints = members.iter().map(|member| member.endpoint.clone()).collect();
    Config {
        endpoints,
        call_timeout: Some(Duration::from_secs(30)),
        dial_timeout: Duration::from_secs(30),
        ..Config::default()
    }
}

/// A client that is connected to all of `members`, which must serve Status.
pub async fn connected(members: &[&ScriptedMember]) -> Client {
    let client = Client::new(config(members)).unwrap();
    while members.iter().any(|member| member.acts("Status").is_empty()) {
        client.status().await.unwrap();
    }
    client
}
