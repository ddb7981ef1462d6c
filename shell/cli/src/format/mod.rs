//! How etcd's tools write numbers, strings and tables, and read them from the command line: Go's way.

mod table;

pub use stdx::gostd::{duration_text, parse_int, parse_uint, quote, unquote_prefix};
pub(crate) use stdx::gostd::{parse_bool, parse_duration};
pub use table::Table;
