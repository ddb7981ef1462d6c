//! The gRPC handlers: each decodes its request, awaits the matching function of [`service`], and encodes the response.
//!
//! [`crate::shared::LocalMember`] is what all threads share; [`Local`] is one net thread's access to it.

mod accounting;
#[cfg(test)]
mod advisories_test;
pub mod audited;
mod auth;
mod caller;
mod client_policy;
mod cluster;
mod downgrade;
mod election;
mod events;
pub(crate) mod facts;
pub mod fail_points;
mod forward_limit;
mod handlers;
#[cfg(test)]
mod harness;
mod health;
mod host;
mod interceptor;
mod kv;
mod lease;
mod local;
mod lock;
mod long_range;
mod maintenance;
#[cfg(test)]
mod overload_test;
mod range_stream;
#[cfg(test)]
mod reading_test;
mod register;
mod rejections;
mod request_log;
mod request_stats;
mod snapshot;
mod standby;
pub mod usage;
mod v2_host;
mod v2v3_kv;
mod watch;
mod watch_responses;
mod watches;

pub(crate) use events::{log_transfer_finished, log_transfer_started};
pub(crate) use local::error_of;
pub use local::{Local, ToNet};
pub use register::register;
pub use service::kv::ReadKind;
pub use standby::{SEAL_SUPPORT_PATH, seal_support_text};
pub use v2v3_kv::AnonymousKv;
