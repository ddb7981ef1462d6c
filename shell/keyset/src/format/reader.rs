//! The parser of an export file.

use super::{END, LEASE, MAGIC, PREFIX, VERSION, is_bare_key, is_bare_value};
use bytes::Bytes;
use proto::mvccpb::KeyValue;
use std::io::{BufRead, Read as _};
use stdx::gostd::{quote, unquote_prefix};

/// Why a file is rejected. It quotes no value, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {problem}")]
pub struct Error {
    /// Counted from 1.
    pub line: u64,
    /// The cause and its remedy.
    pub problem: Problem,
}

/// What is wrong with a line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Problem {
    #[error("cannot read: {0}")]
    Unreadable(String),
    #[error("the file is empty; check that the export succeeded")]
    Empty,
    #[error(
        "the file is truncated: it lacks the last line `{END}`; export it again, or add that line if you wrote it"
    )]
    Truncated,
    #[error(
        "this is not an export file, which begins with `{MAGIC} {VERSION}`; decompress it, or add that line"
    )]
    NotAnExport,
    #[error("the file's format is not version {VERSION}; use a newer etcdctl")]
    Version,
    #[error("expected `{PREFIX} PREFIX`, or `{PREFIX} \"\"` for all keys")]
    NoPrefix,
    #[error("the file is in UTF-16; save it as UTF-8, or export it with -o instead of PowerShell's >")]
    Utf16,
    #[error("the line is not UTF-8; save the file as UTF-8, and write other bytes in double quotes as \\xNN")]
    NotUtf8,
    #[error("the line has a carriage return inside; save the file with LF or CRLF line ends")]
    CarriageReturn,
    #[error("the line is longer than {LINE_BYTES_MAX} bytes; check that this is an export file")]
    TooLong,
    #[error("only `{END}` may begin with @ here; remove the line, or write such a key in double quotes")]
    Directive,
    #[error("the line follows `{END}`; move it above that line")]
    AfterEnd,
    #[error("expected KEY = VALUE, with a space before the =; write a key that has spaces in double quotes")]
    NoValue,
    #[error("the key is empty; name one, or remove the line")]
    EmptyKey,
    #[error("the key {key} lacks the file's prefix {prefix}; correct the key, or the line `{PREFIX}`")]
    OutsidePrefix { key: String, prefix: String },
    #[error("the lease ID is not a hexadecimal number; correct it, or remove `{LEASE}`")]
    Lease,
    #[error(
        "the quotes are not closed on this line, or an escape is unknown; write a line feed as \\n, a backslash as \\\\ \
         and a quote as \\\""
    )]
    Quotes,
    #[error("text follows the closing quote; remove it, or write a quote inside as \\\"")]
    AfterQuotes,
    #[error(
        "the key or value begins with ' or #, or has a comment, a tab or an invisible character; write it in double \
         quotes, and give a comment its own line"
    )]
    NeedsQuotes,
}

/// Yields the keys of a file in the order of its lines. Finding duplicates is left to the caller.
pub struct Reader<R> {
    input: R,
    buffer: Vec<u8>,
    line: u64,
    prefix: Vec<u8>,
}

impl<R: BufRead> Reader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// It is missing or malformed.
    pub fn new(input: R) -> Result<Self, Error> {
        let mut reader = Self { input, buffer: Vec::new(), line: 0, prefix: Vec::new() };
        reader.prefix = reader.header().map_err(|problem| reader.error(problem))?;
        Ok(reader)
    }

    /// The prefix that the file covers, and that all its keys have.
    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// The number of the line that was read last.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// The next key. `None` means that the file was complete, and has been read to its end.
    ///
    /// # Errors
    /// A line is malformed, or the file is truncated.
    pub fn next_key(&mut self) -> Result<Option<KeyValue>, Error> {
        self.key().map_err(|problem| self.error(problem))
    }

    fn error(&self, problem: Problem) -> Error {
        Error { line: self.line.max(1), problem }
    }

    fn header(&mut self) -> Result<Vec<u8>, Problem> {
        if !self.advance()? {
            return Err(Problem::Empty);
        }
        let line = self.text().map_err(|problem| match problem {
            Problem::NotUtf8 => Problem::NotAnExport,
            problem => problem,
        })?;
        match word(line) {
            (MAGIC, VERSION) => {}
            (MAGIC, _) => return Err(Problem::Version),
            _ => return Err(Problem::NotAnExport),
        }
        if !self.advance()? {
            return Err(Problem::Truncated);
        }
        match word(self.text()?) {
            (PREFIX, rest) if !rest.is_empty() => match key(rest)? {
                (prefix, "") => Ok(prefix.into()),
                _ => Err(Problem::NoPrefix),
            },
            _ => Err(Problem::NoPrefix),
        }
    }

    fn key(&mut self) -> Result<Option<KeyValue>, Problem> {
        if !self.advance()? {
            return Err(Problem::Truncated);
        }
        if self.buffer.trim_ascii() == END.as_bytes() {
            return if self.advance()? { Err(Problem::AfterEnd) } else { Ok(None) };
        }
        if !self.buffer.ends_with(b"\n") {
            return Err(Problem::Truncated);
        }
        let kv = key_value(self.text()?)?;
        if !kv.key.starts_with(&self.prefix) {
            return Err(Problem::OutsidePrefix { key: quote(&kv.key), prefix: quote(&self.prefix) });
        }
        Ok(Some(kv))
    }

    /// Reads the next line that is neither blank nor a comment. Returns false at the end of the input.
    fn advance(&mut self) -> Result<bool, Problem> {
        loop {
            self.buffer.clear();
            let read =
                self.input.by_ref().take(LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut self.buffer);
            if read.map_err(|error| Problem::Unreadable(os::words(&error)))? == 0 {
                return Ok(false);
            }
            self.line += 1;
            if self.buffer.len() > LINE_BYTES_MAX {
                return Err(Problem::TooLong);
            }
            match self.buffer[..] {
                [0xef, 0xbb, 0xbf, ..] if self.line == 1 => _ = self.buffer.drain(..3),
                [0xff, 0xfe, ..] | [0xfe, 0xff, ..] if self.line == 1 => return Err(Problem::Utf16),
                _ => {}
            }
            match self.buffer.trim_ascii() {
                [] => {}
                // What follows the carriage return looks like a line of its own.
                comment @ [b'#', ..] if comment.contains(&b'\r') => return Err(Problem::CarriageReturn),
                [b'#', ..] => {}
                _ => return Ok(true),
            }
        }
    }

    fn text(&self) -> Result<&str, Problem> {
        let text = str::from_utf8(self.buffer.trim_ascii()).map_err(|_| Problem::NotUtf8)?;
        if text.contains('\r') { Err(Problem::CarriageReturn) } else { Ok(text) }
    }
}

fn key_value(line: &str) -> Result<KeyValue, Problem> {
    if line.starts_with('@') {
        return Err(Problem::Directive);
    }
    let (key, mut rest) = key(line)?;
    if key.is_empty() {
        return Err(Problem::EmptyKey);
    }
    let mut lease = 0;
    if let Some(after) = rest.strip_prefix(LEASE) {
        let (id, after) = word(after);
        lease = u64::from_str_radix(id, 16).map_err(|_| Problem::Lease)?.cast_signed();
        rest = after;
    }
    let value = value(rest.strip_prefix('=').ok_or(Problem::NoValue)?.trim_ascii_start())?;
    Ok(KeyValue { key, value, lease, ..KeyValue::default() })
}

/// The key at the start of `text`, and the rest after the spaces.
fn key(text: &str) -> Result<(Bytes, &str), Problem> {
    if text.starts_with('"') {
        return quoted(text);
    }
    let (key, rest) = word(text);
    if is_bare_key(key) {
        Ok((Bytes::copy_from_slice(key.as_bytes()), rest))
    } else {
        Err(Problem::NeedsQuotes)
    }
}

fn value(text: &str) -> Result<Bytes, Problem> {
    if text.is_empty() || is_bare_value(text) {
        return Ok(Bytes::copy_from_slice(text.as_bytes()));
    }
    if !text.starts_with('"') {
        return Err(Problem::NeedsQuotes);
    }
    match quoted(text)? {
        (value, "") => Ok(value),
        _ => Err(Problem::AfterQuotes),
    }
}

fn quoted(text: &str) -> Result<(Bytes, &str), Problem> {
    let (bytes, rest) = unquote_prefix(text).ok_or(Problem::Quotes)?;
    Ok((bytes.into(), rest.trim_ascii_start()))
}

/// What precedes the first spaces of `text`, and what follows them.
fn word(text: &str) -> (&str, &str) {
    text.split_once([' ', '\t']).map_or((text, ""), |(word, rest)| (word, rest.trim_ascii_start()))
}

/// Room for a value of 64 MiB in which every byte is escaped.
const LINE_BYTES_MAX: usize = 257 << 20;
