//! Server log lines and metrics for what core reports.

pub(crate) mod apply_metrics;
pub(crate) mod auth_log;
pub(crate) mod backend_log;
pub(crate) mod changes;
pub(crate) mod compaction_log;
pub(crate) mod heartbeats;
pub(crate) mod leader_changes;
pub(crate) mod maintenance_log;
pub(crate) mod node_log;
pub(crate) mod repair_log;
