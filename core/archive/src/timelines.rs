//! Interprets the objects of an archive: which histories it holds, which one replaced which, and when their entries were written.

pub(crate) mod ancestry;
pub(crate) mod branches;
pub(crate) mod catalog;
pub(crate) mod clock;
pub(crate) mod dating;
pub(crate) mod ownership;
pub(crate) mod select;
pub(crate) mod timeline_branch;
