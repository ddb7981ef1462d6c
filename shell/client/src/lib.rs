//! An async etcd v3 client: the RPCs, watches and lease keep-alives that survive lost connections, locks and elections.
//!
//! Layer: shell, above `proto`. Runs on any tokio runtime, a single-threaded one included.
//!
//! A [`Client`] connects at its first RPC. It has one connection to each endpoint and uses them in turn, but skips a member
//! that is slow, has no leader or is a learner while another one is healthy. Reads, lease grants and revocations are retried
//! after any failure of the connection; a write only if it was certainly not processed. With [`Credentials`] it logs in
//! first, and again when the server rejects its token.
//!
//! A [`Watcher`] resumes where it left off after a lost connection. A [`KeepAlive`] renews a lease, a [`Session`] does so in a
//! background task, and a [`Lock`] or a [`Candidate`] lasts as long as its session.

mod auth;
mod client;
mod credentials;
mod diagnosis;
mod election;
mod endpoint;
mod error;
mod forward;
mod incoming;
mod lease;
mod lock;
mod member_facts;
mod method;
mod metrics;
mod password_file;
mod pool;
mod prefix;
mod probes;
mod queue;
mod renewals;
mod retry;
mod rpc;
mod session;
mod snapshot;
mod standby;
mod stream;
mod survey;
mod transport;
mod usage_report;
mod watch;

pub use client::{Client, Config};
pub use credentials::Credentials;
pub use election::{Candidate, Observer};
pub use endpoint::Endpoint;
pub use error::{Error, Result, code_name};
pub use forward::Raw;
pub use incoming::Incoming;
pub use lease::KeepAlive;
pub use lock::Lock;
pub use password_file::PasswordFile;
pub use prefix::prefix_end;
#[doc(hidden)]
pub use probes::Probes;
pub use renewals::Renewals;
pub use session::Session;
pub use snapshot::Snapshot;
pub use stream::{Answers, Exchange, Sender};
pub use survey::Survey;
/// The status codes of gRPC, as [`Error::Status`] carries them.
pub use tonic::Code;
#[doc(hidden)]
pub use transport::fuzz_response;
pub use types::ServerError;
pub use watch::{Watcher, WithoutLeader};
