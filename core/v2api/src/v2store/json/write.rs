//! Writes JSON objects field by field.

use std::fmt::{Display, Write};
use stdx::json::Escaping;

/// An unfinished object.
#[derive(Debug)]
pub struct Object {
    text: String,
    is_lossless: bool,
}

impl Default for Object {
    fn default() -> Self {
        Self::new()
    }
}

impl Object {
    /// An object whose strings have U+FFFD for each byte that is not UTF-8, as in Go.
    pub fn new() -> Self {
        Self { text: "{".to_owned(), is_lossless: false }
    }

    /// An object whose strings have the lone surrogate U+DCxx for such a byte. Go reads that as U+FFFD, and
    /// [`super::Value::bytes`] as the byte, so a member that restarts from a snapshot stays equal to its peers.
    pub(crate) fn lossless() -> Self {
        Self { is_lossless: true, ..Self::new() }
    }

    /// Adds a field whose value is JSON already. It may open a nested object or array.
    pub fn raw(&mut self, name: impl AsRef<[u8]>, value: impl Display) -> &mut Self {
        self.element("").quote(name.as_ref());
        self.push(":").push(value)
    }

    /// Adds a string field.
    pub fn string(&mut self, name: &str, value: impl AsRef<[u8]>) -> &mut Self {
        self.raw(name, "").quote(value.as_ref());
        self
    }

    /// Adds an array of strings, or `null`.
    pub fn strings(&mut self, name: &str, values: Option<&[String]>) -> &mut Self {
        let Some(values) = values else { return self.raw(name, "null") };
        stdx::json::push_strings(&mut self.raw(name, "").text, values);
        self
    }

    /// Adds an element to the open array.
    pub(crate) fn element(&mut self, value: impl Display) -> &mut Self {
        if !self.text.ends_with(['{', '[']) {
            self.text.push(',');
        }
        self.push(value)
    }

    /// Appends text unchanged, such as closing brackets.
    pub fn push(&mut self, text: impl Display) -> &mut Self {
        write!(self.text, "{text}").expect("a string accepts any text");
        self
    }

    /// Closes the object and takes its text.
    pub fn finish(&mut self) -> String {
        std::mem::take(&mut self.push("}").text)
    }

    fn quote(&mut self, bytes: &[u8]) {
        self.text.push('"');
        for chunk in bytes.utf8_chunks() {
            Escaping::Go.push_unquoted(&mut self.text, chunk.valid());
            for byte in chunk.invalid() {
                let unit = if self.is_lossless { 0xdc00 | u16::from(*byte) } else { 0xfffd };
                self.push(format_args!("\\u{unit:04x}"));
            }
        }
        self.text.push('"');
    }
}
