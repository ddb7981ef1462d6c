//! A WAL that is lost, short, corrupt or of another history.

pub(crate) mod foreign_wal;
pub(crate) mod loss_record;
pub mod lost_wal;
pub(crate) mod short_wal;
pub(crate) mod skew;
