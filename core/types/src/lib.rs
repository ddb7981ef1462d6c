//! Identities and counters as types of their own, revisions, versions, member URLs, the dialect of a cluster, and the
//! gRPC codes and error texts that servers and clients share.
//!
//! Layer: directly above `stdx` and `gostd`. Holds no behaviour but parsing, printing, ordering and counting quorums.

mod advice;
mod code;
mod dialect;
mod health;
mod ids;
mod restore_notice;
mod revision;
mod server_error;
mod url;
mod version;
mod voters;

pub use code::Code;
pub use dialect::Dialect;
pub use health::{HealthReason, ProbeLine};
pub use ids::{ClusterId, LeaseId, LogIndex, MemberId, RequestId, RequestIds, Term};
pub use restore_notice::RestoreNotice;
pub use revision::{REVISION_KEY_LEN, REVISIONS_ADDED, Revision, TOMBSTONE_KEY_LEN, revisions_in};
pub use server_error::{ServerError, StatusAlarm};
pub use url::{Scheme, Url, join_urls};
pub use version::{ParseVersionError, Version};
pub use voters::Voters;

/// The release of etcd whose behaviour this is, and what peers and clients are told.
pub const ETCD_VERSION: Version = Version::new(3, 7, 5);
/// The error of a suspended member. Its status lists it too, and has no field for it but that text.
#[doc(hidden)]
pub const SUSPENDED_ERROR: &str = ServerError::Suspended.text();
/// The member ID of the CORRUPT alarm that a cluster raises when it lacks writes that its continuous backup holds.
pub const ROLLBACK_ALARM_ID: MemberId = MemberId(0xbac0_0000_0000_0001);
/// The release of this program itself.
pub const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");
