//! The JSON of a line. Whatever bytes a client sends, they stay inside one string of bounded length.

use crate::audit::filter::Filter;
use std::fmt::{Display, Write as _};
use std::net::{IpAddr, SocketAddr};
use stdx::json::Escaping;
use types::RequestId;

const TEXT_BYTES_MAX: usize = 4096;
/// Of a text with its escapes. It keeps a line with the longest texts below journald's limit of 48 KiB.
const JSON_BYTES_MAX: usize = 6 << 10;
/// Enough for the line of a put.
const LINE_BYTES: usize = 384;

/// Fields of a JSON object, each after a comma.
#[derive(Default)]
pub(crate) struct Fields {
    json: String,
    /// The keys and range ends of the request, if a filter needs them.
    ranges: Option<Vec<[Vec<u8>; 2]>>,
}

impl Fields {
    pub fn for_line() -> Self {
        Self { json: String::with_capacity(LINE_BYTES), ranges: None }
    }

    /// Keeps the ranges that are added from now on, if `filter` depends on them.
    pub fn note_ranges_for(&mut self, filter: &Filter) -> &mut Self {
        self.ranges = (!filter.prefixes.is_empty()).then(Vec::new);
        self
    }

    #[inline]
    pub fn note_range(&mut self, key: &[u8], end: &[u8]) -> &mut Self {
        self.ranges.iter_mut().for_each(|ranges| ranges.push([key.to_vec(), end.to_vec()]));
        self
    }

    pub fn noted_ranges(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.ranges.iter().flatten().map(|[key, end]| (&**key, &**end))
    }

    pub fn append(&mut self, other: &Self) -> &mut Self {
        other.noted_ranges().for_each(|(key, end)| _ = self.note_range(key, end));
        self.raw(&other.json)
    }

    pub fn clear(&mut self) -> &mut Self {
        self.ranges = None;
        self.json.clear();
        self
    }

    pub fn as_str(&self) -> &str {
        &self.json
    }

    /// Appends JSON as it is.
    #[inline]
    pub fn raw(&mut self, json: &str) -> &mut Self {
        self.json.push_str(json);
        self
    }

    #[inline]
    pub fn name(&mut self, name: &'static str) -> &mut Self {
        self.raw(",\"").raw(name).raw("\":")
    }

    #[inline]
    pub fn word(&mut self, name: &'static str, word: &'static str) -> &mut Self {
        self.name(name).raw("\"").raw(word).raw("\"")
    }

    /// For a value that displays as JSON, such as a number.
    pub fn plain(&mut self, name: &'static str, value: impl Display) -> &mut Self {
        let _infallible = write!(self.name(name).json, "{value}");
        self
    }

    /// Every put has six numbers, for which `Display` is too slow.
    #[inline]
    fn digits(&mut self, mut number: u64) -> &mut Self {
        let (mut digits, mut start) = ([0; 20], 20);
        while start == 20 || number > 0 {
            start -= 1;
            (digits[start], number) = ((number % 10) as u8, number / 10);
        }
        self.json.extend(digits[start..].iter().map(|digit| char::from(b'0' | digit & 0xf)));
        self
    }

    pub fn sender(&mut self, user: &str, cn: Option<&str>, address: Option<SocketAddr>, via: &'static str) {
        self.nonempty("user", user).nonempty("cn", cn.unwrap_or_default()).address(address).word("via", via);
    }

    fn address(&mut self, address: Option<SocketAddr>) -> &mut Self {
        let Some(address) = address else { return self.word("address", "unix") };
        let IpAddr::V4(ip) = address.ip().to_canonical() else {
            return self.plain("address", format_args!("\"{address}\""));
        };
        let [a, b, c, d] = ip.octets().map(u64::from);
        self.name("address").raw("\"").digits(a).raw(".").digits(b).raw(".").digits(c).raw(".").digits(d);
        self.raw(":").digits(address.port().into()).raw("\"")
    }

    /// What a put has changed.
    pub fn put(&mut self, revision: i64, key: &[u8]) -> &mut Self {
        self.name("revision").digits(revision.cast_unsigned()).name("put").raw("[").string(key).raw("]")
    }

    #[inline]
    pub fn flag(&mut self, name: &'static str, is_set: bool) -> &mut Self {
        if is_set { self.name(name).raw("true") } else { self }
    }

    #[inline]
    pub fn text(&mut self, name: &'static str, text: impl AsRef<[u8]>) -> &mut Self {
        self.name(name).string(text.as_ref())
    }

    #[inline]
    pub fn nonempty(&mut self, name: &'static str, text: impl AsRef<[u8]>) -> &mut Self {
        if text.as_ref().is_empty() { self } else { self.text(name, text) }
    }

    /// IDs are hexadecimal strings, as etcdctl prints them. Many JSON parsers would round the numbers.
    pub fn member(&mut self, id: u64) -> &mut Self {
        self.plain("member_id", format_args!("\"{id:x}\""))
    }

    pub fn lease(&mut self, id: i64) -> &mut Self {
        match id {
            0 => self,
            1.. => self.plain("lease", format_args!("\"{id:016x}\"")),
            _ => self.plain("lease", format_args!("\"-{:015x}\"", id.unsigned_abs())),
        }
    }

    pub fn ids(&mut self, name: &'static str, ids: &[RequestId]) -> &mut Self {
        self.list(name, ids.iter().map(|id| format!("{:x}", id.0)))
    }

    pub fn peer_urls(&mut self, urls: &[String]) -> &mut Self {
        self.text("peer_urls", &*stdx::gostd::redact::text(&urls.join(",")))
    }

    pub fn list(&mut self, name: &'static str, items: impl IntoIterator<Item: AsRef<[u8]>>) -> &mut Self {
        let mut rest = items.into_iter();
        let Some(first) = rest.next() else { return self };
        self.name(name).raw("[").string(first.as_ref());
        for item in rest {
            self.raw(",").string(item.as_ref());
        }
        self.raw("]")
    }

    /// In the decoded string, `\x` always begins an escape: `\xff` is a byte that is not UTF-8, and `\x...` stands for the rest of a long text.
    pub fn string(&mut self, bytes: &[u8]) -> &mut Self {
        let shown = &bytes[..bytes.len().min(TEXT_BYTES_MAX)];
        self.raw("\"");
        // Without an early exit, the compiler checks many bytes at once.
        let is_plain =
            |all: bool, byte: &u8| all & matches!(byte, b' '..=b'~') & (*byte != b'"') & (*byte != b'\\');
        if shown.len() == bytes.len()
            && shown.iter().fold(true, is_plain)
            && let Ok(text) = str::from_utf8(shown)
        {
            return self.raw(text).raw("\"");
        }
        let limit = self.json.len() + JSON_BYTES_MAX;
        let is_whole = shown.utf8_chunks().all(|chunk| {
            self.escape(chunk.valid(), limit) && {
                chunk.invalid().iter().for_each(|byte| _ = write!(self.json, "\\\\x{byte:02x}"));
                self.json.len() <= limit
            }
        });
        self.raw(if is_whole && shown.len() == bytes.len() { "\"" } else { "\\\\x...\"" })
    }

    /// Returns false if the line has reached `limit` before the end of `text`.
    fn escape(&mut self, text: &str, limit: usize) -> bool {
        for (at, character) in text.char_indices() {
            if self.json.len() >= limit {
                return false;
            }
            if character == '\\' && text[at + 1..].starts_with('x') {
                self.json.push_str("\\\\x5c");
            } else {
                Escaping::Invisible.push_char(&mut self.json, character);
            }
        }
        true
    }
}
