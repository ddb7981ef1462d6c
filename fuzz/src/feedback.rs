//! What libFuzzer steers by in a build without coverage, in which it would find no input worth mutating.

use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicU8, Ordering};

/// At most so many inputs are kept for this reason.
const COUNTERS_LEN: usize = 512;

/// libFuzzer clears this section word by word before each input.
#[repr(align(64))]
struct Counters([AtomicU8; COUNTERS_LEN]);

#[expect(unsafe_code, reason = "libFuzzer only reads and clears the section, between inputs")]
#[used]
#[unsafe(link_section = "__libfuzzer_extra_counters")]
static COUNTERS: Counters = Counters([const { AtomicU8::new(0) }; COUNTERS_LEN]);

/// Has libFuzzer keep `input` for further mutation, unless it has one with the same hash.
pub(crate) fn keep(input: &[u8]) {
    let mut hasher = DefaultHasher::new();
    hasher.write(input);
    let [low, high, ..] = hasher.finish().to_le_bytes();
    COUNTERS.0[usize::from(u16::from_le_bytes([low, high])) % COUNTERS_LEN].store(1, Ordering::Relaxed);
}
