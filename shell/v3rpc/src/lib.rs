//! The gRPC services: each method is a thin `async fn` over `api`.
//!
//! Layer: shell, above `grpc`, `api` and `node`. A handler decodes nothing itself and decides nothing: it asks
//! [`api::check`], proposes through its `Caller`, or reads the newest [`node::View`], and encodes the answer. Reads go on in
//! bounded steps and give way to others in between (contract C9).
//!
//! [`Member`] is what all threads share; [`Local`] is one net thread's access to it.

#[cfg(test)]
mod advisories_test;
mod auth;
mod caller;
mod cluster;
mod downgrade;
mod election;
pub mod fail_points;
#[cfg(test)]
mod harness;
mod health;
mod interceptor;
mod kv;
mod leader;
mod lease;
mod local;
mod lock;
mod logins;
mod long_range;
mod long_watch;
mod maintenance;
mod member;
mod queue;
mod range_stream;
mod reading;
mod register;
mod snapshot;
pub mod stats;
mod watch;
mod watches;

pub use kv::ReadKind;
pub use lease::{lifetime as lease_lifetime, renew as renew_lease};
pub use local::{Local, ToNet, error_of};
pub use logins::{LoginSettings, Logins, TokenKind};
pub use member::{Clock, Limits, Member, Memory, Proposer, ToNode};
pub use register::register;
