//! Flags, environment variables and the configuration file through the public interface.

#![allow(clippy::unwrap_used, reason = "a failed step fails the test")]

mod checks;
mod common;
mod file;
mod flags_of_3_5;
mod old_flags;
mod own_flags;
mod parsing;
