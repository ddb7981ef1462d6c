//! Whether the fence of a data directory still holds.

pub(crate) mod fence_review;
pub(crate) mod fence_validity;
