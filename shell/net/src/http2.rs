//! Serving one HTTP/2 stream with an HTTP handler. The caller drives the connection, which other protocols may share.

use std::convert::Infallible;
use std::error::Error;
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::time::{Duration, SystemTime};

use bytes::{Buf, Bytes};
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http::{HeaderValue, Method, Request, Response, StatusCode, header, request};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::mpsc;

use crate::body::Body;
use crate::http1::{HttpRequest, HttpResponse};

const PIPE_BYTES: usize = 16 << 10;
/// How long a client may keep sending a request that already has its response.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);
/// Forbidden in HTTP/2. Source: RFC 9113, section 8.2.2.
const CONNECTION_HEADERS: [&str; 5] =
    ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"];

/// Responds to `request` with what `handler` returns. The handler and its response body are dropped when the client resets
/// the stream or disconnects. `buffer` wraps each piece of the body for the connection.
pub async fn serve_http2_stream<B: Buf>(
    request: Request<RecvStream>,
    mut stream: SendResponse<B>,
    buffer: impl Fn(Bytes) -> B,
    handler: impl AsyncFnOnce(HttpRequest) -> HttpResponse,
) {
    let (head, mut data) = request.into_parts();
    let (sender, mut receiver) = mpsc::channel(1);
    let responding = async {
        let Some(body) = receiver.recv().await else { return Ok(()) };
        let is_head = head.method == Method::HEAD;
        let response = tokio::select! {
            biased;
            reset = poll_fn(|cx| stream.poll_reset(cx)) => return Err(reset?.into()),
            response = handler(Request::from_parts(origin_form(head), body)) => response,
        };
        let (head, body) = split(response, is_head);
        let sending = stream.send_response(head, body.is_end_stream())?;
        send_body(body, sending, buffer).await
    };
    tokio::select! {
        biased;
        never = convert_body(&mut data, sender) => match never {},
        result = responding => if let Err(error) = result {
            tracing::debug!(%error, "http2 stream ended");
        },
    }
    // Dropping an unfinished request resets the stream, and curl then discards the response.
    let discarding = async {
        while let Some(Ok(piece)) = data.data().await {
            let _closed = data.flow_control().release_capacity(piece.len());
        }
    };
    let _expired = tokio::time::timeout(DISCARD_TIMEOUT, discarding).await;
}

/// Moves the authority to `Host`, where handlers find it with HTTP/1.
fn origin_form(mut head: request::Parts) -> request::Parts {
    if let Some(Ok(host)) = head.uri.authority().map(|authority| authority.as_str().parse()) {
        head.headers.insert(header::HOST, host);
    }
    if let Some(target) = head.uri.path_and_query() {
        head.uri = target.clone().into();
    }
    head
}

/// Sends `data` to `sender` as an [`Incoming`], and feeds that as fast as it is read.
///
/// [`HttpRequest`] has this type of body, which only a hyper connection can construct. So the data passes through one, in
/// memory.
async fn convert_body(data: &mut RecvStream, sender: mpsc::Sender<Incoming>) -> Infallible {
    let (near, far) = duplex(PIPE_BYTES);
    let service = service_fn(move |request: HttpRequest| {
        drop(sender.try_send(request.into_body()));
        pending::<Result<HttpResponse, Infallible>>()
    });
    let reading = http1::Builder::new().half_close(true).serve_connection(TokioIo::new(far), service);
    // After a failure the last chunk is missing, which the handler sees as an error of the body.
    let _failed = tokio::join!(async { write_chunked(data, near).await.is_err() }, reading);
    pending().await
}

async fn write_chunked(data: &mut RecvStream, mut pipe: DuplexStream) -> Result<(), Box<dyn Error>> {
    if data.is_end_stream() {
        return Ok(pipe.write_all(b"POST / HTTP/1.1\r\n\r\n").await?);
    }
    pipe.write_all(b"POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n").await?;
    while let Some(piece) = data.data().await.transpose()? {
        data.flow_control().release_capacity(piece.len())?;
        if !piece.is_empty() {
            for part in [format!("{:x}\r\n", piece.len()).as_bytes(), &piece, b"\r\n"] {
                pipe.write_all(part).await?;
            }
        }
    }
    Ok(pipe.write_all(b"0\r\n\r\n").await?)
}

/// The head to send, with the headers that hyper adds for HTTP/1, and the body to send.
fn split(response: HttpResponse, is_head: bool) -> (Response<()>, Body) {
    let (mut head, body) = response.into_parts();
    for name in CONNECTION_HEADERS {
        head.headers.remove(name);
    }
    if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(SystemTime::now())) {
        head.headers.entry(header::DATE).or_insert(now);
    }
    let has_content = !matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    if let Some(length) = body.size_hint().exact().filter(|_| has_content) {
        head.headers.entry(header::CONTENT_LENGTH).or_insert(length.into());
    }
    (Response::from_parts(head, ()), if has_content && !is_head { body } else { Body::default() })
}

/// Sends `body`, at most one piece ahead of the client's flow-control window.
async fn send_body<B: Buf>(
    mut body: Body,
    mut stream: SendStream<B>,
    buffer: impl Fn(Bytes) -> B,
) -> Result<(), h2::Error> {
    while !body.is_end_stream() {
        let next = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx));
        let frame = tokio::select! {
            biased;
            reset = poll_fn(|cx| stream.poll_reset(cx)) => return Err(reset?.into()),
            frame = next => frame,
        };
        let piece = match frame {
            Some(Ok(frame)) => buffer(frame.into_data().unwrap_or_default()),
            Some(Err(_)) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(());
            }
            None => return stream.send_data(buffer(Bytes::new()), true),
        };
        stream.reserve_capacity(1);
        while stream.capacity() == 0 {
            poll_fn(|cx| stream.poll_capacity(cx)).await.ok_or(Reason::CANCEL)??;
        }
        stream.send_data(piece, body.is_end_stream())?;
    }
    Ok(())
}
