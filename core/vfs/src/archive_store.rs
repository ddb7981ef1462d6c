//! What a backup archive needs from the shell: an object store, and encryption.
//!
//! They are here so that `objects` and `encryption` compile without the server. `archive` re-exports them.

mod cipher;
mod layout;
mod store;

pub use cipher::{Encrypting, Identities, Recipients};
pub use layout::is_archive_name;
pub use store::{Store, StoreError, StoreResult};
