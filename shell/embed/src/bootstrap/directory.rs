//! What a member checks and prepares in its data directory before it boots.

pub(crate) mod copy;
pub(crate) mod fence;
pub(crate) mod locked;
pub(crate) mod removal;
pub(crate) mod restore;
