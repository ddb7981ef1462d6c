//! What every scenario needs: servers, clients, load generation, measurement, and the context and figures of one run.
//!
//! It knows no scenario.

pub(crate) mod cgroup;
pub(crate) mod client;
pub(crate) mod cluster;
pub(crate) mod cpu;
pub(crate) mod dataset;
pub(crate) mod disk;
pub(crate) mod extent;
pub(crate) mod failure;
pub(crate) mod figures;
mod flame_graph;
pub(crate) mod frames;
pub(crate) mod latencies;
pub(crate) mod load;
pub(crate) mod objects;
pub(crate) mod pace;
pub(crate) mod pki;
pub(crate) mod pprof;
pub(crate) mod process;
pub(crate) mod relay;
pub(crate) mod requests;
pub(crate) mod run;
pub(crate) mod scratch;
pub(crate) mod server;
pub(crate) mod status;
pub(crate) mod svg;
pub(crate) mod target;
pub(crate) mod tools;
pub(crate) mod usage;
