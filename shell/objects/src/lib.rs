//! Object storage for backups.
