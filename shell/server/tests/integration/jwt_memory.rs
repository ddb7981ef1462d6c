//! What a hostile JWT costs. In a process of its own, because it measures all allocations of the process.

use server::jwt;
use std::alloc::System;
use std::hint::black_box;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: os::heap::Sampled<System> = os::heap::Sampled(System);

/// Exact to within [`os::heap::INTERVAL`].
fn bytes_allocated_by(work: impl FnOnce()) -> i64 {
    let total = || os::heap::sites().iter().flatten().map(|site| site.allocated_bytes).sum::<i64>();
    let before = total();
    work();
    total() - before
}

/// The vulnerable parser splits at every dot before it counts the parts, which takes 16 bytes per dot.
#[test]
fn cve_2025_30204_dots_take_no_memory() {
    crate::own_process::in_own_process(verify_dots);
}

fn verify_dots() {
    let tokens = jwt::Tokens::with_secret(b"secret");
    let valid = tokens.sign(&jwt::Claims::new("alice", 1), Duration::ZERO).unwrap();
    let dots = ".".repeat(2 << 20);
    assert!(os::heap::start());
    let split = bytes_allocated_by(|| drop(black_box(dots.split('.').collect::<Vec<_>>())));
    assert!(split > 30 << 20, "the measurement detects the flaw");
    for token in [format!("{valid}{dots}"), format!("{dots}{valid}"), valid.replace('.', &dots), dots] {
        let bytes = bytes_allocated_by(|| assert!(tokens.verify(&token, Duration::ZERO).is_err()));
        assert!(bytes <= os::heap::INTERVAL, "{bytes} bytes allocated for a token of {}", token.len());
    }
}
