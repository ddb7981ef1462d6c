//! Opens, verifies and scans the backend file.

mod attachments;
pub(crate) mod checksums;
pub(crate) mod foreign_database;
pub(crate) mod index_file;
pub(crate) mod open_backend;
pub(crate) mod remains;
pub(crate) mod restore;
pub(crate) mod sent_ahead;
pub(crate) mod unreadable;
pub(crate) mod verify_database;
