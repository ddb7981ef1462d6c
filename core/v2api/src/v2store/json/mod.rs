//! JSON as Go's `encoding/json` reads and writes it.
//!
//! serde_json does not fit: it recurses on nesting, which follows the depth of keys, and rejects strings that are not
//! UTF-8. Clients also see the text of Go's syntax errors.

mod read;
mod write;

pub use read::{Document, Kind, Value};
pub use write::Object;
