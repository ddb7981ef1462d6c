//! Listeners, network threads and HTTP serving.
//!
//! Layer: shell, below `grpc`, `rafthttp` and `etcdhttp`. What a connection is served with is a `Handler`.
//!
//! * [`NetPool`]: N threads, each with a single-threaded runtime. A connection belongs to one thread for its life, so
//!   nothing on the way of a request is shared or locked (contract C12). Sockets are handed out in turn.
//! * A [`Listener`] accepts with or without TLS ([`Security`]). The first bytes of a [`Connection`] tell its HTTP version.
//! * [`serve_http1`] runs an HTTP handler, which may stream its response ([`Body`]) or take the connection over.
//!   [`serve_http2_stream`] runs the same handler for one stream of an HTTP/2 connection.
//! * [`Outbox`] collects what the handlers of a thread send to another one, [`Mailbox`] takes it there with one lock and
//!   one wake-up and brings completions back likewise, [`Waiters`] gives each to its handler.
//! * [`client`] sends HTTP/1.1 requests from such a thread.
//!
//! Nothing here may block a network thread.

mod body;
pub mod client;
mod connection;
mod connection_limit;
mod cors;
mod drain;
mod error;
mod handshake_limit;
mod http1;
mod http2;
mod listen;
mod mailbox;
mod outbox;
mod paths;
mod pool;
mod request_reader;
mod secure;
mod short_reads;
mod socket_buffers;
mod socket_file;
mod status;
mod stream;
mod targets;
mod waiters;
mod write_timeout;

pub use body::{Body, BodyWriter};
pub use connection::{Connection, PREFACE, Peer, Version};
pub use connection_limit::{ConnectionLimit, Reserve};
pub use cors::Cors;
pub use drain::{Drain, Follower, Phase};
pub use error::Error;
pub use http1::{
    ByteStream, HttpConnection, HttpRequest, HttpResponse, Upgraded, count_http_rejection, serve_http1,
    text_error,
};
pub use http2::serve_http2_stream;
pub use listen::{Listener, Security, SocketOptions};
pub use mailbox::{Mailbox, MailboxReceiver, Received, mailbox};
pub use outbox::Outbox;
pub use paths::normalize_path;
pub use pool::{AcceptLimits, Counters, Draining, NetPool, Server};
pub use socket_buffers::SocketBuffers;
pub use socket_file::SocketFile;
pub use status::Status;
pub use targets::must_escape_in_target;
pub use types::Code;
pub use waiters::{Ticket, Waiters, Waiting};
pub(crate) use write_timeout::WriteTimeout;

/// A future that stays on its thread.
pub type LocalFuture<T> = std::pin::Pin<Box<dyn Future<Output = T>>>;
