//! Users, roles and permissions: who is known, what each may do, and the tokens that show who somebody is.
//!
//! [`Auth`] is stored in the buckets `auth`, `authUsers` and `authRoles`, and is replicated state: changed by entries alone,
//! and part of every view (contract C14). [`Tokens`] is what each member remembers by itself, shared between threads like
//! the time of leases. What a request needs, operation by operation, is decided in `apply`. Source:
//! `docs/internals/formats/auth.md`.

mod accounts;
mod digest;
mod grants;
mod interval_tree;
pub mod name;
mod password;
mod permission_order;
mod ranges;
mod refusal;
mod reliance;
mod tokens;
mod user_record;

pub use accounts::{Auth, Identity, Kind, ROOT};
pub use password::{COST_MAX, COST_MIN, LENGTH_MAX, TooLong, hash, is_right};
pub use refusal::Refusal;
pub use reliance::Reliance;
pub use tokens::Tokens;
