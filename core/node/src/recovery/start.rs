//! How a member starts.

pub mod recorded;
pub(crate) mod rejoin;
