//! What the black-box tests stand on: programs found, started, asked and ended.
//!
//! Layer: above everything. It knows our programs by their command lines, ports and files only; no crate of ours is
//! linked. `cargo xtask interop` builds what the tests start. A test whose programs are missing says so on standard
//! error and passes, unless the variable `CI` is `true`: then it fails.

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
pub use relay::{Link, Relay, Traffic};
pub use release::Release;
#[cfg(feature = "certificates")]
pub use s3_server::S3Server;
pub use server::{READY, Server};
pub use wait::{eventually, holds_within, wait_for, wait_until, wait_until_within};
