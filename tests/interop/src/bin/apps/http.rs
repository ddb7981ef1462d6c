//! An HTTP/1.0 client. A process of curl for each request would be too slow for a burst.

use serde_json::Value;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

/// Sends `request`, which is a method and a path, and returns the status and the body. Each of `headers` ends with CRLF.
pub fn send(address: &str, request: &str, headers: &str, body: &str) -> Result<(u16, String), String> {
    let head = format!("{request} HTTP/1.0\r\nHost: {address}\r\n{headers}Content-Length: {}", body.len());
    let mut response = String::new();
    let exchanged = TcpStream::connect(address).and_then(|mut stream| {
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
        stream.read_to_string(&mut response)
    });
    exchanged.map_err(|error| format!("{request} at {address}: {error}"))?;
    let status = response.split(' ').nth(1).and_then(|status| status.parse().ok());
    let body = response.split_once("\r\n\r\n").map(|(_, body)| body.to_owned());
    status.zip(body).ok_or_else(|| format!("{request} at {address}: malformed response {response:?}"))
}

/// As [`send`], with JSON bodies. Any status but 200 and 204 is an error.
pub fn json(address: &str, request: &str, headers: &str, body: &Value) -> Result<Value, String> {
    match send(address, request, headers, &body.to_string())? {
        (200, body) => serde_json::from_str(&body).map_err(|error| format!("{request}: {error} in {body:?}")),
        (204, _) => Ok(Value::Null),
        (status, body) => Err(format!("{request} at {address}: {status} {body}")),
    }
}
