//! The cost of a step, in units of about 100 ns, so that it can end after a few milliseconds without a clock (contract C9).

/// The effort after which a step ends, even within a revision.
pub(crate) const STEP_MAX: usize = 20 << 10;
/// Of a message to one watcher.
pub(crate) const MESSAGE: usize = 16;

/// Of reading `records` with their previous KVs, and of verifying or copying `bytes`.
pub(crate) fn of_records(records: usize, bytes: usize) -> usize {
    16 * records + bytes / 128
}
