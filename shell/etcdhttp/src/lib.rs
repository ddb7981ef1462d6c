//! Plain HTTP beside gRPC: health and version for operators, the peer listener's endpoints that need no stream.
//!
//! Layer: shell. Answers from the newest view; decides nothing. Source: `docs/internals/formats/http.md`; all else answers 404
//! and is listed in docs/internals/differences.md.

mod client;
mod dashboard;
mod health;
mod hosts;
mod pages;
mod peer;
mod prometheus;
mod reply;
mod site;
mod v2;
mod v2_stats;
pub mod v2discovery;
pub mod v2http;
pub mod v2proxy;
mod vars;

pub use client::{handle_monitoring, serve as serve_clients};
pub use hosts::Hosts;
pub use net::Cors;
pub use pages::Pages;
pub use peer::{BACKUP_PROGRESS_PATH, serve_peer};
pub use site::{Feature, Site, SiteSettings};
