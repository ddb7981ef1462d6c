//! TLS on a listener, beside plain connections and instead of them.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::common::{Fixture, connected, connected_by, listen, put, services, start};
use bytes::Bytes;
use grpc::{Limits, Security};
use tls::{
    Allowed, Client, ClientAuthentication, ClientOptions, ClientStream, Parameters, Protocol, Role,
    ServerOptions, Trust, self_signed,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Certificates in a directory that is removed at the end.
pub struct Certificates(PathBuf);

impl Certificates {
    pub fn new(name: &str) -> Self {
        Certificates(std::env::temp_dir().join(format!("grpc-tls-{}-{name}", std::process::id())))
    }

    pub fn server(&self, role: Role) -> Arc<tls::Server> {
        let identity = self_signed::identity(&self.0, &["127.0.0.1".to_owned()], 1).unwrap();
        let server = tls::Server::new(ServerOptions {
            role,
            identity,
            client_authentication: ClientAuthentication::None,
            allowed: Allowed::All,
            revoked: None,
            parameters: Parameters::default(),
        });
        Arc::new(server.unwrap())
    }
}

impl Drop for Certificates {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

pub async fn dial(address: SocketAddr, protocol: Option<Protocol>) -> ClientStream<tokio::net::TcpStream> {
    let options = ClientOptions { trust: Trust::Anybody, protocol, ..ClientOptions::default() };
    let socket = tokio::net::TcpStream::connect(address).await.unwrap();
    Client::new(options).unwrap().connect(socket, "127.0.0.1").await.unwrap()
}

/// What a server answers to a request for `/version`.
fn ask(address: SocketAddr, protocol: Option<Protocol>) -> String {
    let asking = async {
        let mut stream = dial(address, protocol).await;
        stream.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    };
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(asking)
}

fn serve(fixture: &Fixture, security: Security) -> (grpc::Server, SocketAddr) {
    let (listener, address) = listen();
    let listener = listener.secured(security);
    let server = fixture.pool.serve(vec![listener], Limits::default(), |_| Rc::new(services())).unwrap();
    (server, address)
}

#[test]
fn one_port_serves_grpc_and_http_with_and_without_tls() {
    let certificates = Certificates::new("either");
    let fixture = start(Limits::default());
    let (_, address) = serve(&fixture, Security::Either(certificates.server(Role::Clients)));
    for protocol in [None, Some(Protocol::Http1)] {
        assert!(ask(address, protocol).starts_with("HTTP/1.1 200 OK\r\n"));
    }
    connected_by(dial(address, Some(Protocol::Http2)), async |client| {
        assert_eq!(put(&client, "k", Bytes::new()).await.status().0, 0);
    });
    connected(address, async |client| {
        assert_eq!(put(&client, "k", Bytes::new()).await.status().0, 0);
    });
}

#[test]
fn a_port_with_tls_alone_closes_plain_connections() {
    let certificates = Certificates::new("only");
    let fixture = start(Limits::default());
    let (_, address) =
        serve(&fixture, Security::Tls(certificates.server(Role::Peers { checks_address: true })));
    assert!(ask(address, None).starts_with("HTTP/1.1 200 OK\r\n"));
    let mut plain = TcpStream::connect(address).unwrap();
    plain.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut answer = Vec::new();
    // A reset is a refusal as well.
    let _ = plain.read_to_end(&mut answer);
    assert!(!answer.starts_with(b"HTTP"), "{answer:?}");
}

#[test]
fn a_server_that_stops_waits_for_no_handshake() {
    let certificates = Certificates::new("stop");
    let fixture = start(Limits::default());
    let (server, address) = serve(&fixture, Security::Tls(certificates.server(Role::Clients)));
    let _silent = TcpStream::connect(address).unwrap();
    while server.counters().open.load(Ordering::Relaxed) == 0 {
        std::thread::yield_now();
    }
    server.shutdown(Duration::from_secs(60 * 60)).wait();
}
