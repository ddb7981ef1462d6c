//! Data directories that are not as a member left them: copied while it ran, restored next to an old WAL, corrupt, or on a
//! full disk.

mod corrupt_pages;
mod failed_fsync;
mod fences;
mod file_backup;
mod files;
mod full_disk;
mod interrupted;
mod leftover_force;
mod restored;
mod unreadable;
