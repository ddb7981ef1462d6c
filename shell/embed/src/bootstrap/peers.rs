//! What a member asks and tells its peers before it boots.

pub(crate) mod joining;
pub(crate) mod others;
pub(crate) mod own_url;
pub(crate) mod probe;
pub(crate) mod waiting;
