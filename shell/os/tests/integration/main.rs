//! The real disk, memory and process through their public interface.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

#[cfg(feature = "jemalloc")]
mod allocator;
mod disk_contract;
mod limits;
mod lookups;
mod own_process;
mod pinned_pages;
mod process;
mod space;
