//! The parts of `gostd` that this crate uses throughout.

pub use gostd::GoDuration;

/// An argument in double quotes with Go's escapes (`%q`).
pub(crate) fn quote(text: &str) -> String {
    gostd::quote(&gostd::arg::to_bytes(text))
}
