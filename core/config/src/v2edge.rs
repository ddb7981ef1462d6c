//! The decisions of the v2 proxy and of URL discovery (docs/v2.md).
//!
//! The I/O is in `shell/etcdhttp/src/v2proxy` and `shell/etcdhttp/src/v2discovery`.

pub mod discovery;
mod endpoints;

pub use endpoints::Endpoints;
