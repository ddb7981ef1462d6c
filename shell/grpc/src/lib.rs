//! The server side of gRPC, on the listeners and threads of [`net`]. It re-exports the types of `net` that its API has.
//!
//! Layer: shell. It moves bytes and decides nothing: what a method does is a closure in [`Services`].
//!
//! * One port (contract C25): HTTP/1 is plain HTTP and cleartext HTTP/2 is gRPC. With `h2` over TLS the content type of
//!   each request decides.
//! * A unary RPC whose handler does not wait completes inside the poll that read it; one that waits gets a task.
//!   The responses of one poll are sent in one write (`wire`).
//! * A large unary response is built piece by piece as the client reads it ([`LongMessage`]).
//! * A streaming RPC is one task. Its handler reads from [`Requests`] and writes to [`Replies`], both with backpressure.
//! * An HTTP handler may call the methods of its own server over an in-memory pipe ([`HttpConnection::call`]), stream its
//!   response ([`Body`]), and take the connection over ([`HttpConnection::upgrade`]).
//! * With an [`Admission`], what a connection holds is charged to its client, and the parts of long responses are made in
//!   the client's [`turn`]s (contract C29).
//! * Floods are bounded by rate (contract C11): `meter` reads the frame headers that pass by.
//!
//! The framing is gRPC over HTTP/2. Status codes, messages and header rules are those of grpc-go 1.83, because clients
//! compare them. A gzip request gets a gzip response.
//!
//! It must never block a net thread, and never allocate what a peer merely announces.

mod accounts;
mod activity;
mod authority;
mod backpressure;
mod bdp_ack;
mod call;
mod connection;
mod decode;
mod eviction;
mod frame;
mod gzip;
mod headers;
mod http2;
mod http_connection;
mod http_streams;
mod keepalive;
mod loopback;
mod meter;
mod moved;
mod pool;
mod prometheus;
mod replies;
mod reply;
mod requests;
mod scanner;
mod services;
mod stats;
mod status;
mod stream;
mod timeout;
mod turns;
mod wire;
mod wrapper;

pub use accounts::Admission;
pub use activity::Partial;
pub use connection::{Limits, Protocols, serve_connection};
pub use decode::{Decoded, decode_flat, decode_sized};
pub use eviction::{READ_GRACE, WATCH_GRACE};
pub use frame::{Frame, Response};
pub use http_connection::HttpConnection;
pub use loopback::{CallAnswers, CallRequests};
pub use moved::{Move, MovePolicy};
pub use net::{
    Body, BodyWriter, Code, Drain, Error, HttpRequest, HttpResponse, Listener, LocalFuture, Peer, Phase,
    Security, Server, SocketOptions, Status, Upgraded, text_error,
};
pub use pool::NetPool;
#[doc(hidden)]
pub use prometheus::write_metrics;
pub use replies::Replies;
pub use reply::{Answer, LongMessage, Reply};
pub use requests::Requests;
pub use services::{Admitted, BeginSpan, Context, EndSpan, Services};
pub use stats::{MethodStats, Traffic};
pub use turns::{quick_turn, turn};
pub use wrapper::{Handling, Wrapper};
