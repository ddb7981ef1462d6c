//! From committed entries to the backend.

pub(crate) mod apply_stage;
pub(crate) mod commit_age;
pub(crate) mod compactions;
pub(crate) mod growth;
