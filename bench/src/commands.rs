//! The command line, and the table of the scenarios that it can run.

pub(crate) mod compare;
pub(crate) mod index;
pub(crate) mod null_server;
pub(crate) mod profile;
pub(crate) mod raft_core;
pub(crate) mod repeatability;
pub(crate) mod table;
pub(crate) mod train;
