//! The text of an export file: `docs/internals/formats/export.md`.

mod reader;
#[cfg(test)]
mod tests;

pub use reader::{Error, Problem, Reader};

use proto::mvccpb::KeyValue;
use std::fmt::Write as _;
use stdx::gostd::quote;
use stdx::text::is_invisible;

/// The last line. Without it a file counts as truncated.
pub const END: &str = "@end";

/// The lines before the keys of `prefix`.
pub fn header(prefix: &[u8]) -> String {
    let mut text = format!("{MAGIC} {VERSION}\n{PREFIX} ");
    push_key(&mut text, prefix);
    text + "\n"
}

/// Appends the line of `kv`, with its line feed.
pub fn push_line(out: &mut String, kv: &KeyValue) {
    push_key(out, &kv.key);
    if kv.lease != 0 {
        write!(out, " {LEASE}{:016x}", kv.lease).expect("a string accepts any text");
    }
    out.push_str(" = ");
    push_field(out, &kv.value, is_bare_value);
    out.push('\n');
}

/// Appends `key`, in quotes if it needs them.
pub fn push_key(out: &mut String, key: &[u8]) {
    push_field(out, key, is_bare_key);
}

fn push_field(out: &mut String, bytes: &[u8], is_bare: fn(&str) -> bool) {
    match str::from_utf8(bytes) {
        Ok(text) if is_bare(text) => out.push_str(text),
        _ => out.push_str(&quote(bytes)),
    }
}

/// Whether `text` stands for itself as a key.
fn is_bare_key(text: &str) -> bool {
    is_bare_value(text) && !text.starts_with('@') && !text.contains(char::is_whitespace)
}

/// Whether `text` stands for itself as a value. What a reader may take for a comment or for other quotes does not.
fn is_bare_value(text: &str) -> bool {
    !text.is_empty()
        && !text.starts_with(['"', '\'', '#'])
        && text.trim().len() == text.len()
        && !text.contains(" #")
        && !text.contains(is_invisible)
}

const MAGIC: &str = "@etcd-export";
const VERSION: &str = "1";
const PREFIX: &str = "@prefix";
const LEASE: &str = "lease=";
