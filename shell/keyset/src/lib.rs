//! The keys under a prefix as a unit: what `etcdctl export`, `import`, `diff` and `ls` share with `etcdutl backup export`
//! and `recover`.
//!
//! Layer: shell, above `client` and `cli`. All calls block, and memory does not grow with the number of keys.
//!
//! A cluster ([`Connection`]), an export file ([`ExportFile`]) and a database ([`Stream::paged`]) each yield a sorted
//! [`Stream`]. [`merge()`] compares two streams, [`export()`] writes one to a file, and [`write()`] writes one to a
//! cluster. Only RPCs that Go etcd has are used. The file format is in `docs/internals/formats/export.md`.

mod connection;
mod export;
mod file;
pub mod flags;
pub mod format;
mod merge;
mod output;
mod pages;
mod rejection;
mod sorter;
mod stream;
mod write;

pub use connection::Connection;
pub use export::export;
pub use file::{ExportFile, FileKeys};
pub use merge::{Pair, merge};
pub use output::Output;
pub use pages::At;
pub use stream::Stream;
pub use write::{Leases, Outcome, Policy, Purpose, Report, write};

/// `1 key`, or `N keys`.
pub fn keys_text(count: u64) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}
