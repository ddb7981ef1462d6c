//! End-to-end tests of `etcd`, `etcdctl` and `etcdutl`, which Cargo builds for them. `tests/interop` has the long ones.

mod data_files;
mod hosts;
mod lock_command;
mod manual;
mod walkthrough;
