//! What is measured. A scenario starts servers, puts a load on them and adds figures to its run.

pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod backup;
pub(crate) mod etcd_benchmark;
pub(crate) mod failover;
pub(crate) mod fan_out;
pub(crate) mod high_rtt;
pub(crate) mod keys;
pub(crate) mod kubernetes;
pub(crate) mod large;
pub(crate) mod leases;
pub(crate) mod lower_bounds;
pub(crate) mod maintenance;
pub(crate) mod overload;
pub(crate) mod ranges;
pub(crate) mod restart;
pub(crate) mod scale;
pub(crate) mod shapes;
pub(crate) mod slow_disk;
pub(crate) mod sustained;
pub(crate) mod watch;
