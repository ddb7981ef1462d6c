//! Whether this member's data is sound, current, and the same as its peers'.

pub(crate) mod catch_up;
pub(crate) mod corruption;
pub(crate) mod history;
pub(crate) mod lost_log;
pub(crate) mod scrub;
