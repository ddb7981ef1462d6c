//! The client library: a connection to a cluster, its calls, and what is made of them: watches and leases that survive
//! lost connections, locks, elections.
//!
//! Layer: shell, above `proto`. Runs on any tokio runtime, a single-threaded one included.
//!
//! A [`Client`] connects when the first call is made: it dials every endpoint at once and keeps the first that answers,
//! trying again until the call's time is up. Reads, grants and revocations are sent again when the server becomes
//! unreachable; other writes only as long as nothing was sent. With [`Credentials`] it logs in before, and again when the
//! server refuses its token.
//!
//! A [`Watcher`] goes on where it was when the connection is lost. A [`KeepAlive`] renews a lease, a [`Session`] does so
//! beside other work, and a [`Lock`] or a [`Candidate`] lasts as long as its session.

mod auth;
mod client;
mod connections;
mod credentials;
mod diagnosis;
mod election;
mod endpoint;
mod error;
mod first_ack;
mod forward;
mod lease;
mod lock;
mod metrics;
mod password_file;
mod preface;
mod prefix;
mod queue;
mod session;
mod snapshot;
mod standby;
mod stream;
mod survey;
mod usage_report;
mod watch;

pub use client::{Client, Config};
pub use credentials::Credentials;
pub use election::{Candidate, Observer};
pub use endpoint::Endpoint;
pub use error::{Error, Result, code_name};
pub use forward::Raw;
pub use lease::KeepAlive;
pub use lock::Lock;
pub use password_file::PasswordFile;
pub use prefix::prefix_end;
pub use session::Session;
pub use snapshot::Snapshot;
pub use stream::{Answers, Exchange, Sender};
pub use survey::Survey;
/// The status codes of gRPC, as [`Error::Status`] carries them.
pub use tonic::Code;
pub use watch::{Watcher, WithoutLeader};
