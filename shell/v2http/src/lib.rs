//! The v2 API over HTTP.

pub use v2api::{Backend, Member, MemberError, Pending, Status, Watch};
