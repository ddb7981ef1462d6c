//! What a backup archive needs from the shell: an object store, and encryption.
//!
//! Layer: core, with no other crate below it, so that `objects` and `encryption` compile without the server. `archive`
//! re-exports the traits and their types.

mod cipher;
mod layout;
mod store;

pub use cipher::{Encrypting, Identities, Recipients};
pub use layout::is_archive_name;
pub use store::{Store, StoreError, StoreResult};
