//! States are told apart by 64-bit hashes. A collision would hide a state; among 100 million states its chance is 0.03%.

use std::fmt::{Debug, Write};
use std::hash::{DefaultHasher, Hash, Hasher};

pub fn of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Hashes the derived `Debug` text, which has every private field, also those that are added later.
pub fn of_debug(value: &impl Debug) -> u64 {
    let mut text = String::with_capacity(8192);
    write!(text, "{value:?}").expect("a String takes any text");
    of(&text)
}
