//! The same calls over a websocket, which pages in browsers can keep open.
//!
//! Each text message of the client is one JSON value of the request, each line of the answer one text message.

use std::rc::Rc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::{FutureExt, SinkExt, StreamExt};
use grpc::{Body, HttpConnection, HttpResponse, Upgraded, text_error};
use http::header::{
    AUTHORIZATION, CONNECTION, COOKIE, HeaderName, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, HeaderValue, Method, StatusCode, request};
use http_body_util::BodyExt;
use http_body_util::channel::Channel;
use sha1::{Digest, Sha1};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use crate::call;
use crate::dialect::Dialect;
use crate::requests::Gone;

/// Whether the client asks for a websocket.
pub(crate) fn is_asked_for(headers: &HeaderMap) -> bool {
    has_word(headers, CONNECTION, "upgrade") && has_word(headers, UPGRADE, "websocket")
}

fn has_word(headers: &HeaderMap, name: HeaderName, word: &str) -> bool {
    words(headers, name).any(|known| known.eq_ignore_ascii_case(word))
}

/// The words of a list that may go over several headers.
fn words(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(name).into_iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

/// Answers the handshake; the call of `path` begins when the response has left.
///
/// Source: RFC 6455, section 4.2.
pub(crate) fn accept(
    path: String,
    mut head: request::Parts,
    connection: &HttpConnection,
    dialect: Dialect,
) -> HttpResponse {
    let version = head.headers.get(SEC_WEBSOCKET_VERSION).map(HeaderValue::as_bytes);
    let Some(key) = head.headers.get(SEC_WEBSOCKET_KEY).filter(|_| version == Some(b"13")) else {
        let mut refusal = text_error(400, "Bad Request");
        refusal.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static("13"));
        return refusal;
    };
    if head.method != Method::GET {
        return text_error(405, "Method Not Allowed");
    }
    let accepted = STANDARD.encode(Sha1::new().chain_update(key).chain_update(KEY_SUFFIX).finalize());
    let accepted = HeaderValue::from_str(&accepted).expect("base64 is a header value");
    let mut response = HttpResponse::default();
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(SEC_WEBSOCKET_ACCEPT, accepted);
    if words(&head.headers, SEC_WEBSOCKET_PROTOCOL).next() == Some("Bearer") {
        headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    if let Some(authorization) = authorization(&head.headers) {
        head.headers.insert(AUTHORIZATION, authorization);
    }
    head.method = Method::POST;
    connection.upgrade(move |io, connection| serve(io, path, head, connection, dialect));
    response
}

/// Pages cannot set headers: their token comes as a subprotocol behind `Bearer`, or as a cookie.
fn authorization(headers: &HeaderMap) -> Option<HeaderValue> {
    let mut protocols = words(headers, SEC_WEBSOCKET_PROTOCOL);
    let of_protocol = protocols.next().filter(|first| *first == "Bearer").and(protocols.next());
    let cookies = headers.get_all(COOKIE).into_iter().filter_map(|list| list.to_str().ok());
    let mut cookies = cookies.flat_map(|list| list.split(';')).filter_map(|pair| pair.trim().split_once('='));
    let token = of_protocol.or_else(|| cookies.find(|(name, _)| *name == "token").map(|(_, token)| token))?;
    HeaderValue::from_str(&format!("Bearer {token}")).ok()
}

/// Carries one call, to its end or until the client leaves.
async fn serve(
    io: Upgraded,
    path: String,
    head: request::Parts,
    connection: Rc<HttpConnection>,
    dialect: Dialect,
) {
    let bytes_max = Some(connection.message_received_max());
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .write_buffer_size(WRITE_BUFFER_BYTES)
        .max_message_size(bytes_max)
        .max_frame_size(bytes_max);
    let socket = WebSocketStream::from_raw_socket(io, Role::Server, Some(config)).await;
    let (mut outgoing, mut incoming) = socket.split();
    let (mut sender, body) = Channel::<Bytes, Gone>::new(1);
    let reading = async {
        while let Some(Ok(message)) = incoming.next().await {
            if message.is_text() || message.is_binary() {
                // Nobody takes what comes behind the one request of a call; the client may still leave.
                let _ignored = sender.send_data(message.into_data()).await;
            }
        }
    };
    let answering = async {
        // The library's write buffer never shrinks.
        let mut write_buffer = admission::Charge::intake(connection.account(&head.headers), 0);
        let response = call::answer(&path, &head, body.boxed_unsync(), connection, dialect).await;
        let mut lines = Lines { body: response.into_body(), held: Vec::new() };
        while let Some(line) = lines.next().await {
            let mut bytes = line.len();
            outgoing.feed(Message::text(line)).await?;
            // Short lines that are ready share a socket write. A line's memory is reserved only until the next is requested.
            while bytes < WRITE_BUFFER_BYTES
                && let Some(Some(line)) = lines.next().now_or_never()
            {
                bytes += line.len();
                outgoing.feed(Message::text(line)).await?;
            }
            write_buffer.set(write_buffer.bytes().max(bytes as u64));
            outgoing.flush().await?;
        }
        outgoing.close().await
    };
    let mut reading = std::pin::pin!(reading);
    tokio::select! {
        () = &mut reading => {}
        // An error means that the client is gone.
        ended = answering => if ended.is_ok() {
            // Closing while bytes are unread would take back the last ones that we sent.
            let _late = tokio::time::timeout(CLOSE_TIMEOUT, reading).await;
        }
    }
}

/// A body by lines.
struct Lines {
    body: Body,
    held: Vec<u8>,
}

impl Lines {
    /// The next line without its end; `None` at the end, also if the body was cut off.
    async fn next(&mut self) -> Option<String> {
        let mut searched = 0;
        loop {
            if let Some(end) = self.held[searched..].iter().position(|byte| *byte == b'\n') {
                let rest = self.held.split_off(searched + end + 1);
                let mut line = std::mem::replace(&mut self.held, rest);
                line.pop();
                return String::from_utf8(line).ok();
            }
            searched = self.held.len();
            match self.body.frame().await {
                Some(Ok(frame)) => self.held.extend_from_slice(&frame.into_data().unwrap_or_default()),
                Some(Err(_)) => {
                    self.held.clear();
                    return None;
                }
                None if self.held.is_empty() => return None,
                None => return String::from_utf8(std::mem::take(&mut self.held)).ok(),
            }
        }
    }
}

/// What the server adds to a client's key. Source: RFC 6455, section 1.3.
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Most messages of a client are short, and there may be many clients.
const READ_BUFFER_BYTES: usize = 4 << 10;
const WRITE_BUFFER_BYTES: usize = 8 << 10;
/// How long a client may take to close its side.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(HeaderName, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), HeaderValue::from_str(value).unwrap())).collect()
    }

    #[test]
    fn a_websocket_is_asked_for_in_two_headers() {
        for (connection, upgrade, expected) in [
            ("Upgrade", "websocket", true),
            ("keep-alive, upgrade", "WebSocket", true),
            ("keep-alive", "websocket", false),
            ("upgrade", "h2c", false),
        ] {
            let headers = headers(&[(CONNECTION, connection), (UPGRADE, upgrade)]);
            assert_eq!(is_asked_for(&headers), expected, "{connection} {upgrade}");
        }
    }

    #[test]
    fn a_token_comes_as_a_subprotocol_or_a_cookie() {
        for (name, value, expected) in [
            (SEC_WEBSOCKET_PROTOCOL, "Bearer, abc.1", Some("Bearer abc.1")),
            (SEC_WEBSOCKET_PROTOCOL, "Bearer", None),
            (SEC_WEBSOCKET_PROTOCOL, "chat, abc.1", None),
            (COOKIE, "a=b; token=abc.1", Some("Bearer abc.1")),
            (COOKIE, "tokens=abc.1", None),
        ] {
            let found = authorization(&headers(&[(name, value)]));
            assert_eq!(found.as_ref().map(|found| found.to_str().unwrap()), expected, "{value}");
        }
    }

    #[tokio::test]
    async fn lines_are_the_same_however_the_body_is_cut() {
        for step in 1..12 {
            let body = Body::written(move |writer| async move {
                for piece in b"first\n\nthird\nrest".chunks(step) {
                    writer.write(Bytes::copy_from_slice(piece)).await;
                }
                Ok(())
            });
            let (mut lines, mut read) = (Lines { body, held: Vec::new() }, Vec::new());
            while let Some(line) = lines.next().await {
                read.push(line);
            }
            assert_eq!(read, ["first", "", "third", "rest"], "pieces of {step}");
        }
    }
}
