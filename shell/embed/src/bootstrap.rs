//! How a member without a usable WAL finds its cluster, before it boots.

pub(crate) mod copy;
pub(crate) mod discovery;
pub(crate) mod fence;
pub(crate) mod joining;
pub(crate) mod locked;
mod others;
pub(crate) mod rejoin;
mod rejoin_client;
pub(crate) mod removal;
pub(crate) mod restore;
pub(crate) mod srv_discovery;
mod survivor;
pub(crate) mod url_discovery;
mod waiting;
