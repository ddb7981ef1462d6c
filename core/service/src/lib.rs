//! The request path: what happens to a decoded request until its response can be encoded.
//!
//! Layer: core, above `node` and `api`. Each RPC is an `async fn` that decides on authorization, quota, read index,
//! forwarding, retries and timeouts. It reaches clock, Raft and peers only through a [`Host`], which the server implements
//! on its network threads and the simulator in virtual time (decision 11).
//!
//! A write whose outcome is unknown fails with one of etcd's timeout errors. Every error that invites a retry, such as
//! `no leader` or `too many requests`, means that the write is not in the Raft log (contract C26).

mod admit;
pub mod api;
pub mod audit;
pub mod auth;
mod caller;
pub mod cluster;
pub mod corruption;
mod credentials;
pub mod downgrade;
mod early_read;
pub mod election;
mod error;
mod event;
mod forecast;
mod forward;
mod host;
pub mod interceptor;
pub mod join;
pub mod keep_alive;
mod kubernetes;
pub mod kv;
pub mod lease;
pub mod lock;
pub mod maintenance;
mod metered;
pub mod observe;
pub mod overload;
pub mod peer;
mod place;
mod promote;
pub mod propose;
pub mod queue;
pub mod quota;
pub mod range_stream;
pub mod read;
pub mod root_user;
mod scan;
pub mod seal;
pub mod standby;
pub mod stateful_set;
pub mod streamed;
pub mod switchover;
mod tenant;
pub mod usage;
pub mod v2;
pub mod wait;
pub mod watch;

pub use caller::Caller;
pub use credentials::{Credentials, Login};
pub use error::{Error, Result};
pub use event::{Detail, Event};
pub use host::{Authenticator, Clock, Host, Settings, TokenKind};
