//! Splits a line with many keys into parts, because log transports cut long lines: journald at 48 KiB, container runtimes at 16 KiB.

use crate::audit::fields::Fields;
use apply::ChangedKeys;

/// The most that `ranges`, `put` and `deleted` together take of one part. Any single item is smaller.
const LIST_BYTES_MAX: usize = 14 << 10;
/// A byte takes at most this many in JSON.
const ESCAPE_BYTES_MAX: usize = "\\u0000".len();
/// No string contains this, because its quotes are escaped.
const RANGES: &str = ",\"ranges\":[";

/// A line that may need several parts. The thread that writes the log formats it, so that no request waits for that.
pub struct LongLine {
    pub(crate) fields: Fields,
    pub(crate) put: ChangedKeys,
    pub(crate) deleted: ChangedKeys,
}

impl LongLine {
    /// The memory that it holds.
    pub fn size_bytes(&self) -> usize {
        let of = |keys: &ChangedKeys| keys.size_bytes() + keys.count() * size_of::<usize>();
        self.fields.as_str().len() + of(&self.put) + of(&self.deleted)
    }

    /// Its fields, if they certainly fit into one part.
    pub(crate) fn shorten(&mut self) -> Option<&str> {
        let at_most =
            |keys: &ChangedKeys| keys.size_bytes() * ESCAPE_BYTES_MAX + keys.count() * ",\"\"".len();
        let fits = self.fields.as_str().len() + at_most(&self.put) + at_most(&self.deleted) <= LIST_BYTES_MAX;
        fits.then(|| self.fields.list("put", self.put.iter()).list("deleted", self.deleted.iter()).as_str())
    }

    /// Passes the fields of each part to `write`. Each has all fields but the lists, and the next items of those.
    pub fn split(&self, write: &mut dyn FnMut(&str)) {
        let (head, ranges) = cut_ranges(self.fields.as_str());
        let mut parts = Parts { head, lists: Fields::default(), open: None, number: 1, write };
        ranges.into_iter().for_each(|range| parts.add("ranges", range));
        let mut item = Fields::default();
        for (list, keys) in [("put", &self.put), ("deleted", &self.deleted)] {
            keys.iter().for_each(|key| parts.add(list, item.clear().string(key).as_str()));
        }
        parts.end("");
    }
}

struct Parts<'a> {
    head: String,
    lists: Fields,
    /// The list that lacks its closing bracket.
    open: Option<&'static str>,
    number: u64,
    write: &'a mut dyn FnMut(&str),
}

impl Parts<'_> {
    fn add(&mut self, list: &'static str, item: &str) {
        if self.open.is_some() && self.lists.as_str().len() + item.len() > LIST_BYTES_MAX {
            self.end(",\"more\":true");
        }
        match self.open.replace(list) {
            Some(open) if open == list => self.lists.raw(","),
            Some(_) => self.lists.raw("]").name(list).raw("["),
            None => self.lists.name(list).raw("["),
        }
        .raw(item);
    }

    /// `more` is empty for the last part.
    fn end(&mut self, more: &str) {
        if self.open.take().is_some() {
            self.lists.raw("]");
        }
        if self.number > 1 || !more.is_empty() {
            self.lists.plain("part", self.number).raw(more);
        }
        (self.write)(&[&self.head, self.lists.as_str()].concat());
        self.lists.clear();
        self.number += 1;
    }
}

/// Returns the other fields, and the objects of `ranges`.
fn cut_ranges(fields: &str) -> (String, Vec<&str>) {
    let Some((before, list)) = fields.split_once(RANGES) else { return (fields.to_owned(), Vec::new()) };
    let (mut ranges, mut start, mut is_quoted, mut is_escaped) = (Vec::new(), 0, false, false);
    for (at, byte) in list.bytes().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'{' => start = at,
            b'}' => ranges.push(&list[start..=at]),
            b']' => return ([before, &list[at + 1..]].concat(), ranges),
            _ => {}
        }
    }
    unreachable!("`Ranges` closes its list")
}
