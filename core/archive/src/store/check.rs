//! Tries a target before a member depends on it.

use super::{Store, StoreResult};
use bytes::Bytes;

/// Lists `store`, and writes and reads an object, as the archiver will. `unique` must differ from that of earlier checks, because
/// an object that exists is not written again.
///
/// # Errors
/// That of the first operation that fails.
pub fn check_target(store: &dyn Store, unique: u64) -> StoreResult<()> {
    let (name, content) =
        (format!("checks/{unique:016x}"), Bytes::from_static(b"This object can be deleted.\n"));
    store.create(&name, content.len() as u64, &mut std::iter::once(Ok(content)))?;
    let outcome = store.directories().and_then(|_| store.read(&name, &mut |_| Ok(())));
    // A target that forbids deletion can still hold a backup, and readers skip what is not a timeline.
    let _ = store.delete(&[name]);
    outcome
}
