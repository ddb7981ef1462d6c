//! Values as Go's standard library parses and prints them, error texts included.
//!
//! Scripts rely on what Go accepts (`0x10`, `1_000`, `1h30m`, `T`), so the flags of every
//! program are parsed here. The interop test `go_values` compares the parsers with Go's. [`redact`] masks the secrets among them.

pub mod arg;
mod csv;
mod duration;
mod integer;
mod path;
mod query;
mod quote;
pub mod redact;
mod url;

pub use csv::parse_csv_record;
pub use duration::{GoDuration, duration_text, parse_duration};
pub use integer::{NumberError, parse_bool, parse_int, parse_uint, signed, unsigned};
pub use path::clean_path;
pub use query::Query;
pub use quote::{quote, unquote_prefix};
pub use url::path_unescape;
