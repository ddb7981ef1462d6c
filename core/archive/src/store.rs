//! What is built on any [`Store`]: a check of the target, and retries.

pub(crate) mod check;
pub(crate) mod retrying;

pub use vfs::archive_store::{Store, StoreError, StoreResult};
