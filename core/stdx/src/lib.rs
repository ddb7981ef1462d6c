//! Small parts that every layer needs and the standard library lacks. Depends on nothing.
//!
//! Layer: the lowest. Never touches clock, randomness, threads or files: what needs a seed takes one.

pub mod fnv;
pub mod gostd;
pub mod hex;
mod instant;
pub mod json;
pub mod mix;
pub mod password_file;
pub mod prng;
pub mod text;

pub use instant::{Instant, nanos};
