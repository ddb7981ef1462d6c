//! What the black-box tests stand on: programs found, started, asked and ended.
//!
//! Layer: above everything. It knows our programs by their command lines, ports and files only; no crate of ours is
//! linked. `cargo xtask interop` builds what the tests start. A test whose programs are missing says so on standard
//! error and passes, unless the variable `CI` is `true`: then it fails.
//!
//! A test takes its helpers from here, and keeps only those that add its own flags or checks:
//!
//! | To | Use |
//! |---|---|
//! | find programs, or skip the test | [`Programs::find`] |
//! | start one member | [`MemberSlot::start`]; the slot has its name, directory and ports |
//! | start a cluster | [`Cluster::start`], or [`Cluster::with_slots`] and [`Cluster::begin`] for flags per member |
//! | stop, restart, add or restore members, or find the leader | the other methods of [`Cluster`] |
//! | join slots by hand | [`initial_cluster_flag`] |
//! | run etcdctl | [`Programs::etcdctl`] or [`Programs::go_etcdctl`], then [`Etcdctl::ok`] or [`Etcdctl::run`] |
//! | run a bash script on fixed ports | [`isolated_script`] |
//! | send an HTTP request, or read a metric | [`http`], [`metric`] |
//! | wait | [`wait_until`], [`wait_for`], [`eventually`]; for a line of the server log, [`Server::wait_for`] |
//! | balance, delay or cut connections | [`Relay`] |
//! | issue certificates | `Authority` |
//!
//! The harnesses that are written in Go use `tests/launcher`.

mod azure_server;
mod browser;
#[cfg(feature = "certificates")]
mod certificates;
mod cluster;
mod directory;
mod etcdctl;
mod gcs_mock;
pub mod http;
mod member_slot;
mod metrics;
mod program;
mod relay;
mod release;
#[cfg(feature = "certificates")]
mod s3_server;
mod script;
mod server;
mod wait;

pub use azure_server::AzureServer;
pub use browser::Browser;
#[cfg(feature = "certificates")]
pub use certificates::{Authority, Certificate};
pub use cluster::Cluster;
pub use directory::{Scratch, contents, copy};
pub use etcdctl::{Etcdctl, words};
pub use gcs_mock::GcsMock;
pub use member_slot::{MemberSlot, free_ports, initial_cluster_flag};
pub use metrics::{metric, metric_sum};
pub use program::{Outcome, Programs, ours, skip};
pub use relay::{Action, Chunk, Link, Relay, Traffic};
pub use release::Release;
#[cfg(feature = "certificates")]
pub use s3_server::S3Server;
pub use script::isolated_script;
pub use server::{READY, Server};
pub use wait::{HANG_TIMEOUT, eventually, holds_within, wait_for, wait_until, wait_until_within};
