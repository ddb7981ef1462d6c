//! The time of leases: when each one ends, unless it is renewed.
//!
//! Which leases exist is replicated state and lives in `apply`, which also keeps their
//! [`LeaseKeys`]. The deadlines are what only the leader knows and no log holds. The [`Lessor`] decides nothing for the group: it says
//! which leases have run out, and the member proposes that they be revoked.
//!
//! It is one of the few objects that threads share (contract C19): network threads renew leases in it directly, so that
//! keep-alives wait for neither log nor apply (contract C24). It has no clock; times are those of the caller's
//! monotonic one.

mod keys;
mod lessor;

pub use keys::LeaseKeys;
pub use lessor::{Due, Lessor, Lifetime, NotPrimary, Renewal};
