//! The names and contents of the objects in an archive (`docs/internals/formats/archive.md`).

pub(crate) mod base;
pub(crate) mod cipher;
pub(crate) mod name;
pub(crate) mod note;
pub(crate) mod origin;
pub(crate) mod segment;
pub(crate) mod standing;
pub(crate) mod tokens;
