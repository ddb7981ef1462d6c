//! Plain HTTP requests to a server at `host:port`. They use HTTP/1.0, so that no response is chunked.
//!
//! Each function panics if the server does not accept the connection, or does not respond within a minute.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// A complete response.
#[derive(Debug)]
pub struct Response {
    /// The status code, such as `200`.
    pub status: String,
    /// By name, as the server spelled it.
    pub headers: BTreeMap<String, String>,
    /// Invalid UTF-8 is replaced.
    pub body: String,
}

/// Gets `path`.
pub fn get(address: &str, path: &str) -> Response {
    get_over(connect(address), path, &[HOST])
}

/// Gets `path` over an open connection, with exactly these header lines.
pub fn get_over(connection: impl Read + Write, path: &str, headers: &[&str]) -> Response {
    exchange(connection, &format!("GET {path} HTTP/1.0\r\n{}\r\n\r\n", headers.join("\r\n")))
}

/// Sends a request with a body. `line` has the method and the path.
pub fn send(address: &str, line: &str, headers: &[&str], body: &str) -> Response {
    let headers = [&[HOST], headers].concat().join("\r\n");
    let request = format!("{line} HTTP/1.0\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    exchange(connect(address), &request)
}

/// Opens a connection whose reads time out.
pub fn connect(address: &str) -> TcpStream {
    let connection = TcpStream::connect(address).expect("the port is bound");
    connection.set_read_timeout(Some(READ_TIMEOUT)).expect("a timeout can be set");
    connection
}

fn exchange(mut connection: impl Read + Write, request: &str) -> Response {
    connection.write_all(request.as_bytes()).expect("the server reads the request");
    let mut bytes = Vec::new();
    connection.read_to_end(&mut bytes).expect("the server responds");
    let text = String::from_utf8_lossy(&bytes);
    let (head, body) = text.split_once("\r\n\r\n").expect("a response has a head");
    let mut lines = head.lines();
    let status = lines.next().and_then(|line| line.split(' ').nth(1)).expect("there is a status").to_owned();
    let headers = lines
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_owned(), value.to_owned()));
    Response { status, headers: headers.collect(), body: body.to_owned() }
}

const HOST: &str = "Host: localhost";
const READ_TIMEOUT: Duration = Duration::from_secs(60);
