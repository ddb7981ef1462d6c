//! How a member without a usable WAL finds its cluster, before it boots.

pub(crate) mod directory;
pub(crate) mod founders;
pub(crate) mod peers;
pub(crate) mod rejoin;
pub(crate) mod replace;
