//! `--audit-exclude-prefixes` and `--audit-exclude-users`.

use crate::audit::fields::Fields;
use apply::Receipt;

/// Which successful requests for keys and leases get no line. If both lists have entries, both must match.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Every key that the request names or changes has one of these prefixes.
    pub prefixes: Vec<Vec<u8>>,
    /// The request's user, or without one the CN of its certificate, is one of these.
    pub users: Vec<String>,
}

impl Filter {
    /// Whether it excludes nothing.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.prefixes.is_empty() && self.users.is_empty()
    }

    /// The JSON fields that state the filter, each after a comma.
    pub fn describe(&self) -> String {
        let mut fields = Fields::default();
        fields.list("exclude_prefixes", &self.prefixes).list("exclude_users", &self.users);
        fields.as_str().to_owned()
    }

    /// Whether it excludes a line with the ranges of `fields` and the keys of `receipt`.
    pub(crate) fn excludes_line(
        &self,
        user: &str,
        cn: Option<&str>,
        fields: &Fields,
        receipt: Option<&Receipt>,
    ) -> bool {
        let changed = receipt.into_iter().flat_map(|it| it.put.iter().chain(it.deleted.iter()));
        self.excludes(user, cn, fields.noted_ranges().chain(changed.map(|key| (key, &[][..]))))
    }

    /// `ranges` are pairs of key and range end.
    #[inline]
    pub(crate) fn excludes<'a>(
        &self,
        user: &str,
        cn: Option<&str>,
        ranges: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> bool {
        let sender = if user.is_empty() { cn.unwrap_or_default() } else { user };
        !self.is_empty()
            && (self.users.is_empty() || self.users.iter().any(|name| name == sender))
            && (self.prefixes.is_empty() || self.covers(ranges))
    }

    /// A request without keys is below no prefix.
    fn covers<'a>(&self, ranges: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> bool {
        let mut ranges = ranges.peekable();
        ranges.peek().is_some()
            && ranges.all(|(key, end)| self.prefixes.iter().any(|prefix| is_below(prefix, key, end)))
    }
}

fn is_below(prefix: &[u8], key: &[u8], end: &[u8]) -> bool {
    // An end of one zero byte has no limit.
    key.starts_with(prefix)
        && (end.is_empty()
            || end != [0] && (end.starts_with(prefix) || *end == *crate::queue::prefix_end(prefix)))
}
