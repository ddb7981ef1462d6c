//! Routes through scripted proxies on loopback.

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

/// Shows on the wire where a handshake happens, and for which name.
struct Marker;

impl Tls for Marker {
    fn handshake<'a>(&'a self, mut io: Stream, host: &'a str) -> Handshake<'a> {
        Box::pin(async move { io.write_all(format!("<TLS {host}>").as_bytes()).await.map(|()| io) })
    }
}

/// What the proxy expects and replies on one connection.
type Script<'a> = &'a [(&'a str, &'a str)];

/// Connects to `m.test:7` by `kind`; returns what the connection yields.
async fn run(kind: &str, prefix: &str, scripts: &[Script<'_>]) -> io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("{prefix}{}", listener.local_addr()?);
    let proxy = async move {
        for script in scripts {
            let (mut socket, _) = listener.accept().await.unwrap();
            for (expected, reply) in *script {
                let mut seen = vec![0; expected.len()];
                socket.read_exact(&mut seen).await.unwrap();
                assert_eq!(String::from_utf8_lossy(&seen), *expected);
                socket.write_all(reply.as_bytes()).await.unwrap();
            }
        }
    };
    let client = async {
        let mut text = String::new();
        route(kind, &url)
            .await
            .connect(SocketOptions::default(), &Marker)
            .await?
            .read_to_string(&mut text)
            .await?;
        Ok(text)
    };
    tokio::time::timeout(Duration::from_secs(30), async { tokio::join!(proxy, client).1 }).await.unwrap()
}

async fn route(kind: &str, proxy: &str) -> Route {
    let (to, proxies) = (Address::parse("m.test:7", None).unwrap(), Proxies::new(proxy, proxy, ""));
    match kind {
        "grpc" => Route::grpc(&to, false, &proxies).await.unwrap(),
        _ => Route::http(&to, kind == "https", &proxies).await.unwrap(),
    }
}

const CONNECT: &str = "CONNECT m.test:7 HTTP/1.1\r\nHost: m.test:7\r\n";
const TLS: (&str, &str) = ("<TLS m.test>", "hello");

#[tokio::test]
async fn a_tunnel_keeps_bytes_that_arrive_with_the_response() {
    let script =
        [(CONNECT, ""), ("Proxy-Authorization: Basic dTpwQA==\r\n\r\n", "HTTP/1.0 200 OK\r\n\r\nearly")];
    assert_eq!(run("grpc", "https://u:p%40@", &[&script]).await.unwrap(), "early");
}

#[tokio::test]
async fn an_https_proxy_and_the_server_are_each_verified_by_their_name() {
    let response = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
    let script = [("<TLS 127.0.0.1>", ""), (CONNECT, ""), ("\r\n", response), TLS];
    assert_eq!(run("https", "https://", &[&script]).await.unwrap(), "hello");
}

#[tokio::test]
async fn a_failure_of_the_proxy_is_not_taken_for_one_of_the_server() {
    let error = run("https", "", &[&[(CONNECT, ""), ("\r\n", "HTTP/1.1 407 No\r\n\r\n")]]).await.unwrap_err();
    assert!(error.to_string().contains("407 Proxy Authentication Required"), "{error}");
    let error = run("https", "u:secret@", &[]).await.unwrap_err();
    assert!(
        error.to_string().contains("connection refused") && !error.to_string().contains("secret"),
        "{error}"
    );
    assert_ne!(error.kind(), io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn socks5_authenticates_if_the_proxy_wants_it() {
    let request = ("\x05\x01\0\x03\x06m.test\0\x07", "\x05\0\0\x01\0\0\0\0\0\0");
    let login = [("\x05\x01\x02", "\x05\x02"), ("\x01\x01u\x01p", "\x01\0"), request, TLS];
    assert_eq!(run("https", "socks5://u:p@", &[&login]).await.unwrap(), "hello");
    let open: [Script; 2] = [&[("\x05\x01\x02", "\x05\0")], &[("\x05\x01\0", "\x05\0"), request]];
    run("http", "socks5h://u:p@", &open).await.unwrap();
}

#[tokio::test]
async fn only_a_forwarding_proxy_gets_absolute_urls_and_credentials() {
    for (kind, proxy, uri) in
        [("http", "http", "http://m.test:7/a?b"), ("https", "http", "/a?b"), ("http", "socks5", "/a?b")]
    {
        let mut request = Request::get("/a?b").body(()).unwrap();
        route(kind, &format!("{proxy}://u:p@127.0.0.1")).await.request_target().apply(&mut request);
        assert_eq!(request.uri(), uri);
        assert_eq!(request.headers()[HOST], "m.test:7");
        assert_eq!(request.headers().contains_key(PROXY_AUTHORIZATION), uri != "/a?b");
    }
}
