//! The backup archive.

mod store;

pub use store::{Store, StoreError, StoreResult};
