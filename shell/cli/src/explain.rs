//! Looking for the cause of a failure, with what only the command knew.

use super::failure::Failure;
use std::cell::Cell;

type Explain = Box<dyn FnOnce(&Failure)>;

thread_local! {
    static EXPLAIN: Cell<Option<Explain>> = const { Cell::new(None) };
}

/// Has [`crate::perform`] call `explain` if the command on this thread fails, before it prints the `Error:` line.
/// Replaces an earlier one.
pub fn before_error(explain: impl FnOnce(&Failure) + 'static) {
    EXPLAIN.set(Some(Box::new(explain)));
}

pub(super) fn explain(failure: &Failure) {
    if let Some(explain) = EXPLAIN.take() {
        explain(failure);
    }
}
