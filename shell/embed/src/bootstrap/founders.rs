//! How the members of a new cluster find each other.

pub(crate) mod discovery;
pub(crate) mod srv_discovery;
pub(crate) mod url_discovery;
