//! The server side of gRPC and HTTP/1 on one port, on threads that share nothing.
//!
//! Layer: shell. It moves bytes and decides nothing: what a method does is a closure in [`Services`].
//!
//! * [`NetPool`]: N threads, each with a single-threaded runtime. A connection belongs to one thread for its life, so
//!   nothing on the way of a request is shared or locked (contract C12). Sockets are handed out in turn.
//! * One port (contract C25): the first 24 bytes decide. The HTTP/2 preface means gRPC, anything else HTTP/1; where a
//!   listener takes connections with and without TLS ([`Security`]), the very first byte tells which it is.
//! * A unary call whose handler does not wait is answered inside the poll that read it; one that waits becomes one task.
//!   Responses of one poll leave in one write (`wire`).
//! * A unary answer that is too large to be kept for one client is made while it is taken ([`LongMessage`]).
//! * A streaming call is one task for its life. [`Requests`] takes from the connection what its handler asks for,
//!   [`Replies`] tells it when the client has taken enough for the next message.
//! * An HTTP handler may call the methods of its own server, by a pipe in memory ([`HttpConnection::call`]), write its
//!   answer while the client takes it ([`Body`]), and take the connection over ([`HttpConnection::upgrade`]).
//! * [`Outbox`] collects what the handlers of a thread send to another one, [`Mailbox`] takes it there with one lock and
//!   one wake-up and brings completions back likewise, [`Waiters`] gives each to its handler.
//! * Floods are bounded by rate (contract C11): `meter` reads the frame headers that pass by.
//!
//! The framing is gRPC over HTTP/2; codes, texts and header rules are those that grpc-go 1.83 sends, because clients
//! compare them. A request that is compressed with gzip is answered with gzip.
//!
//! It must never block a net thread, and never allocate what a peer merely announces.

mod activity;
mod authority;
mod backpressure;
mod body;
mod call;
mod connection;
mod connection_limit;
mod drain;
mod error;
mod frame;
mod gzip;
mod handshake_limit;
mod headers;
mod http1;
mod http2;
mod keepalive;
mod listen;
mod loopback;
mod mailbox;
mod meter;
mod outbox;
mod pool;
mod replies;
mod reply;
mod requests;
mod scanner;
mod secure;
mod services;
mod socket_file;
mod stats;
mod status;
mod stream;
mod timeout;
mod waiters;
mod wire;
mod write_timeout;

pub use activity::Partial;
pub use body::{Body, BodyWriter};
pub use connection::{Limits, Protocols, serve_connection};
pub use connection_limit::{ConnectionLimit, Reserve};
pub use drain::{Drain, Phase};
pub use error::Error;
pub use frame::{Frame, Response};
pub use http1::{ByteStream, HttpConnection, HttpRequest, HttpResponse, Upgraded, text_error};
pub use listen::{Listener, Security, SocketOptions, prepare_connection};
pub use loopback::{CallAnswers, CallRequests};
pub use mailbox::{Mailbox, MailboxReceiver, Received, mailbox};
pub use outbox::Outbox;
pub use pool::{Counters, Draining, NetPool, Server};
pub use replies::Replies;
pub use reply::{Answer, LongMessage, Reply};
pub use requests::Requests;
pub use services::{BeginSpan, Context, EndSpan, LocalFuture, Peer, Services};
pub use socket_file::SocketFile;
pub use stats::{MethodStats, Traffic};
pub use status::{Code, Status};
pub use waiters::{Ticket, Waiters, Waiting};
pub use write_timeout::WriteTimeout;
