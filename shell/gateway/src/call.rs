//! From a request to its response.

use std::convert::Infallible;
use std::future::{Future, pending};
use std::pin::Pin;
use std::rc::Rc;

use admission::{Account, Charge, Rejection, Reservation};
use bytes::Bytes;
use grpc::{Body, BodyWriter, CallAnswers, CallRequests, Code, HttpConnection, HttpResponse, Status};
use http::{HeaderMap, Method, header, request};
use proto::schema::Message;

use crate::dialect::Dialect;
use crate::from_json;
use crate::metadata;
use crate::reply::{empty_stream, error, last_line, method_not_allowed, not_found, stream_error, success};
use crate::requests::{RequestBody, Requests, invalid};
use crate::routes::{Flow, Route};
use crate::to_json::{JsonWriter, Malformed};

/// Answers a request with `head` and `body`, which came by `connection`, for the path `path`.
pub(crate) async fn answer(
    path: &str,
    head: &request::Parts,
    body: RequestBody,
    connection: Rc<HttpConnection>,
    dialect: Dialect,
) -> HttpResponse {
    let Some(route) = Route::of_path(path) else {
        connection.count_failure(
            &head.headers,
            path,
            &Status::new(Code::NotFound, "the JSON gateway has no such path"),
        );
        return not_found(dialect);
    };
    if !is_post(head) {
        connection.count_failure(
            &head.headers,
            path,
            &Status::new(Code::Unimplemented, "the JSON gateway takes only POST"),
        );
        return method_not_allowed(dialect);
    }
    let bytes = if route.flow == Flow::Unary { REQUEST_BYTES } else { STREAM_BYTES };
    let charge = Charge::intake(connection.account(&head.headers), bytes);
    match route.method().path {
        // The RPC would be rejected too, but only after its pipe was built. Watchers reconnect by the thousand.
        path @ "/etcdserverpb.Watch/Watch" if charge.account().is_flooding() => {
            let status =
                Status { code: Code::Unavailable, ..connection.reject(charge.account(), Rejection::Memory) };
            connection.count_rejected(path, &status);
            connection.count_failure(&head.headers, path, &status);
            return stream_error(&status, dialect);
        }
        "/etcdserverpb.Watch/Watch" => connection.yield_when_stalled(charge.account(), grpc::WATCH_GRACE),
        "/etcdserverpb.KV/Range" => connection.yield_when_stalled(charge.account(), grpc::READ_GRACE),
        _ => {}
    }
    // As in etcd, a client that closes its side has cancelled the request.
    connection.end_with_client();
    let requests = Requests::new(body, connection.clone());
    let answered = match route.flow {
        Flow::Unary => unary(route, &head.headers, requests, &connection, charge, dialect).await,
        Flow::Answers | Flow::Both => {
            stream(route, &head.headers, requests, &connection, charge, dialect).await
        }
    };
    answered.unwrap_or_else(|status| {
        connection.count_failure(&head.headers, route.method().path, &status);
        error(&status, dialect)
    })
}

/// Forms may name another method than the one that they are sent with.
fn is_post(head: &request::Parts) -> bool {
    let value = |name| head.headers.get(name).map(|value: &http::HeaderValue| value.as_bytes());
    let is_form = value(header::CONTENT_TYPE.as_str()) == Some(b"application/x-www-form-urlencoded");
    let other = value("x-http-method-override").filter(|other| is_form && !other.is_empty());
    head.method == Method::POST && other.is_none_or(|other| other.eq_ignore_ascii_case(b"POST"))
}

/// Sends the one message of `requests`, an empty one if there is none.
async fn send_one(
    route: &Route,
    headers: &HeaderMap,
    mut requests: Requests,
    connection: &HttpConnection,
    dialect: Dialect,
) -> Result<CallAnswers, Status> {
    let json = requests.next().await.inspect_err(|status| {
        if requests.was_rejected() {
            connection.count_rejected(route.method().path, status);
        }
    })?;
    let message = json.map(|json| encode(&json, route.method().request, dialect)).transpose()?;
    let (sending, answers) = connection.call(route.method().path, metadata::of_request(headers)?).await?;
    sending.send_only(&message.unwrap_or_default())?;
    Ok(answers)
}

fn encode(json: &[u8], message: &'static Message, dialect: Dialect) -> Result<Vec<u8>, Status> {
    from_json::encode_in(json, message, dialect).map_err(|error| invalid(error.to_string()))
}

async fn unary(
    route: &Route,
    headers: &HeaderMap,
    requests: Requests,
    connection: &HttpConnection,
    charge: Charge,
    dialect: Dialect,
) -> Result<HttpResponse, Status> {
    let mut answers = send_one(route, headers, requests, connection, dialect).await?;
    let metadata = answers.head().await?;
    let Some(length) = answers.message().await? else {
        return Err(Status::new(Code::Internal, "the RPC ended without a response"));
    };
    // A write is applied by now, so this cannot be rejected. Its handler has reserved as much.
    let buffers =
        Charge::new(charge.account().clone(), charge.account().in_transit(length.min(BUFFERED_BYTES)));
    let mut json = JsonWriter::new(route.method().response, length);
    while json.written_bytes() < PIECE_BYTES {
        let bytes = answers.bytes().await?;
        if bytes.is_empty() {
            answers.message().await?;
            return Ok(success(&metadata, Body::from(json.finish().map_err(broken)?)));
        }
        json.push(&bytes).map_err(broken)?;
    }
    let rest = move |writer: BodyWriter| async move {
        let last = write_message(&mut answers, json, &writer).await?;
        answers.message().await?;
        writer.write_all(last).await;
        drop((charge, buffers));
        Ok(())
    };
    Ok(success(&metadata, Body::written(rest)))
}

/// Writes the rest of a message but for the last piece, which it returns.
async fn write_message(
    answers: &mut CallAnswers,
    mut json: JsonWriter,
    writer: &BodyWriter,
) -> Result<Bytes, Status> {
    loop {
        if json.written_bytes() >= PIECE_BYTES {
            writer.write_all(json.take()).await;
        }
        let bytes = answers.bytes().await?;
        if bytes.is_empty() {
            return json.finish().map_err(broken);
        }
        json.push(&bytes).map_err(broken)?;
    }
}

/// Sends requests while answers are awaited; never ends.
type Sending = Pin<Box<dyn Future<Output = Infallible>>>;

async fn stream(
    route: &Route,
    headers: &HeaderMap,
    mut requests: Requests,
    connection: &Rc<HttpConnection>,
    charge: Charge,
    dialect: Dialect,
) -> Result<HttpResponse, Status> {
    let (mut sending, mut answers): (Sending, _) = match route.flow {
        Flow::Both => {
            let (metadata, message) = (metadata::of_request(headers)?, route.method().request);
            let first = match dialect {
                Dialect::V3_5 => first_request(&mut requests, message).await?,
                Dialect::V3_7 => None,
            };
            let (sending, answers) = connection.call(route.method().path, metadata).await?;
            (Box::pin(send_all(first, requests, message, sending, dialect)), answers)
        }
        _ => (Box::pin(pending()), send_one(route, headers, requests, connection, dialect).await?),
    };
    let metadata = match beside(&mut sending, answers.head()).await {
        Ok(metadata) => metadata,
        Err(status) => return Ok(stream_error(&status, dialect)),
    };
    if answers.has_ended() {
        return Ok(empty_stream(dialect));
    }
    let (response, connection) = (route.method().response, connection.clone());
    let body = move |writer: BodyWriter| async move {
        let lines = write_lines(answers, response, writer, &connection, charge.account(), dialect);
        beside(&mut sending, lines).await
    };
    Ok(success(&metadata, Body::written(body)))
}

async fn beside<T>(sending: &mut Sending, receiving: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        received = receiving => received,
        never = sending => match never {},
    }
}

/// The first request of a stream, encoded. If it is invalid, etcd 3.5 responds with UNKNOWN, where 3.7 stays silent.
async fn first_request(
    requests: &mut Requests,
    message: &'static Message,
) -> Result<Option<Vec<u8>>, Status> {
    let json = requests.next().await;
    let first = json.and_then(|json| json.map(|json| encode(&json, message, Dialect::V3_5)).transpose());
    first.map_err(|status| match status.code {
        Code::InvalidArgument => Status { code: Code::Unknown, ..status },
        _ => status,
    })
}

/// Sends `first`, then `requests` up to an invalid one: after that, the next cannot be found.
async fn send_all(
    mut first: Option<Vec<u8>>,
    mut requests: Requests,
    message: &'static Message,
    mut sending: CallRequests,
    dialect: Dialect,
) -> Infallible {
    loop {
        let encoded = if let Some(first) = first.take() {
            first
        } else {
            let Ok(Some(json)) = requests.next().await else { break };
            let Ok(encoded) = encode(&json, message, dialect) else { break };
            encoded
        };
        if !matches!(sending.send(encoded).await, Ok(true)) {
            break;
        }
    }
    sending.end();
    pending().await
}

/// Writes a line for each message and one for the error that ends them.
async fn write_lines(
    mut answers: CallAnswers,
    message: &'static Message,
    writer: BodyWriter,
    connection: &HttpConnection,
    account: &Rc<Account>,
    dialect: Dialect,
) -> Result<(), Status> {
    let mut pipe = Reservation::intake(account);
    loop {
        let mut memory = Reservation::new(account);
        let reserve = async |length| {
            if length > PIPE_FILLING_BYTES {
                let retryable =
                    |rejection| Status { code: Code::Unavailable, ..connection.reject(account, rejection) };
                pipe.try_cover(FILLED_PIPE_BYTES).map_err(retryable)?;
            }
            let reserved = memory.wait_for(account.in_transit(length)).await;
            reserved.map_err(|rejection| connection.reject(account, rejection))
        };
        match next_line(&mut answers, message, reserve).await {
            Ok(None) => return Ok(()),
            Ok(Some(line)) => writer.write_all(line).await,
            Err(status) => {
                writer.write(last_line(&status, dialect).into()).await;
                return Ok(());
            }
        }
    }
}

/// The next message as one line. It is built whole because it must be one HTTP chunk: clients such as etcd3gw parse each
/// chunk as JSON.
async fn next_line(
    answers: &mut CallAnswers,
    message: &'static Message,
    reserve: impl AsyncFnOnce(usize) -> Result<(), Status>,
) -> Result<Option<Bytes>, Status> {
    let Some(length) = answers.message().await? else { return Ok(None) };
    reserve(length).await?;
    let mut json = JsonWriter::with_prefix(b"{\"result\":", message, length);
    loop {
        let bytes = answers.bytes().await?;
        if bytes.is_empty() {
            let mut line = Vec::from(json.finish().map_err(broken)?);
            line.extend_from_slice(b"}\n");
            return Ok(Some(line.into()));
        }
        json.push(&bytes).map_err(broken)?;
    }
}

fn broken(malformed: Malformed) -> Status {
    Status::new(Code::Internal, malformed.to_string())
}

/// The state of a request and of its pipe to the gRPC server.
const REQUEST_BYTES: u64 = 48 << 10;
/// The same for a stream, which also keeps its tasks and buffers in both directions.
const STREAM_BYTES: u64 = 64 << 10;
/// A message that makes the pipe's buffers grow, and what they then keep until the stream ends.
const PIPE_FILLING_BYTES: usize = 16 << 10;
const FILLED_PIPE_BYTES: u64 = 80 << 10;
/// The part of a long response whose JSON the HTTP connection buffers.
const BUFFERED_BYTES: usize = 256 << 10;
/// JSON that is collected before it is written; a shorter answer has a `Content-Length`.
const PIECE_BYTES: usize = 64 << 10;
