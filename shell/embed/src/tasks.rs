//! A member's background tasks.

pub(crate) mod audit_log;
pub(crate) mod backup;
mod config_file;
pub(crate) mod corruption;
pub(crate) mod defragment;
pub(crate) mod history;
pub(crate) mod root_user;
pub(crate) mod rules_file;
pub(crate) mod self_check;
pub(crate) mod standby;
pub(crate) mod v2_tasks;
pub(crate) mod writers;
