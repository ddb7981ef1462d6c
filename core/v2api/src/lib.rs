//! The v2 API without I/O.

mod backend;

pub use backend::{Backend, Member, MemberError, Pending, Status, Watch};
