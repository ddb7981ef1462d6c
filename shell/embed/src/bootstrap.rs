//! How a member without a usable WAL finds its cluster, before it boots.

pub(crate) mod discovery;
pub(crate) mod fence;
pub(crate) mod joining;
pub(crate) mod rejoin;
pub(crate) mod srv_discovery;
pub(crate) mod url_discovery;
