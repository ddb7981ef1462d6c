//! How etcd's tools write numbers, strings and tables, and read them from the command line: Go's way.

mod size;
mod table;

pub use gostd::{duration_text, parse_bool, parse_duration, parse_int, parse_uint, quote, unquote_prefix};
pub use size::size_text;
pub use table::Table;
