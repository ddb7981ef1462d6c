//! End-to-end tests of `etcd`, `etcdctl` and `etcdutl`. `tests/interop` has the long ones.
//!
//! They run the programs of `./build`, or those in `OXETCD_BIN`. This crate depends on none of the server's, so `cargo test`
//! does not compile the server a second time.

mod data_files;
mod hosts;
mod lock_command;
mod manual;
mod walkthrough;
