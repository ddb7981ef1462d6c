//! A prefix as a series of range requests, each with a response of bounded size. No I/O.

use crate::Stream;
use bytes::Bytes;
use cli::Failure;
use cli::range_flags::prefix_range;
use prost::Message as _;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use proto::mvccpb::KeyValue;

/// Which state is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// This revision.
    Revision(i64),
    /// The revision that is the newest when the first page is read.
    Newest,
    /// Only keys, and each page at the revision that is the newest by then. A compaction cannot stop this.
    LiveKeys,
}

impl<'a> Stream<'a> {
    /// The keys under `prefix`. `read` performs a request, or returns `None` if the response is too large, which it must
    /// not do for a limit of 1. The first page is read at once.
    ///
    /// # Errors
    /// Those of `read`.
    pub fn paged(
        prefix: &[u8],
        at: At,
        read: impl FnMut(RangeRequest) -> Result<Option<RangeResponse>, Failure> + 'a,
    ) -> Result<Self, Failure> {
        let (start, end) = prefix_range(prefix.to_vec());
        let mut pages = Pages {
            read: Box::new(read),
            at,
            prefix_len: prefix.len(),
            start: Some(start),
            window_end: end.clone(),
            end,
            size: PageSize::INITIAL,
            page: Vec::new().into_iter(),
        };
        let first = pages.turn()?;
        let newest = first.header.unwrap_or_default().revision;
        if at == At::Newest {
            pages.at = At::Revision(newest);
        }
        let revision = if let At::Revision(revision) = at { revision } else { newest };
        Ok(Self { total: first.count.unsigned_abs(), revision, keys: Box::new(pages) })
    }
}

/// How many keys to ask for. No request can limit the bytes of its response, so this follows the sizes seen so far.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PageSize(usize);

impl PageSize {
    pub const INITIAL: Self = Self(8);

    pub fn keys(self) -> usize {
        self.0
    }

    /// A response had `bytes` for so many `keys`.
    pub fn adapt(&mut self, keys: usize, bytes: usize) {
        if let Some(key_bytes) = bytes.checked_div(keys) {
            self.0 = (PAGE_BYTES / key_bytes.max(1)).clamp(1, PAGE_KEYS_MAX.min(self.0 * 4));
        }
    }

    /// The response for so many `keys` was too large.
    pub fn shrink(&mut self, keys: usize) {
        self.0 = (keys / 16).max(1);
    }
}

struct Pages<'a> {
    read: Box<dyn FnMut(RangeRequest) -> Result<Option<RangeResponse>, Failure> + 'a>,
    at: At,
    prefix_len: usize,
    /// `None` after the last page.
    start: Option<Bytes>,
    /// The `range_end` of the next request, which is at most `end`.
    window_end: Bytes,
    end: Bytes,
    size: PageSize,
    page: std::vec::IntoIter<KeyValue>,
}

impl Pages<'_> {
    /// Reads the next page, and returns its response without the KVs.
    fn turn(&mut self) -> Result<RangeResponse, Failure> {
        let key = self.start.take().expect("a page is left");
        let mut response = loop {
            let request = RangeRequest {
                key: key.clone(),
                range_end: self.window_end.clone(),
                limit: self.size.keys() as i64,
                revision: if let At::Revision(revision) = self.at { revision } else { 0 },
                keys_only: self.at == At::LiveKeys,
                ..RangeRequest::default()
            };
            match (self.read)(request)? {
                Some(response) => break response,
                None => self.size.shrink(self.size.keys()),
            }
        };
        self.size.adapt(response.kvs.len(), response.encoded_len());
        let is_narrowed = self.window_end != self.end;
        match response.kvs.first().zip(response.kvs.last()).filter(|_| response.more) {
            Some((first, last)) => {
                self.start = Some([&last.key[..], b"\0"].concat().into());
                if !is_narrowed {
                    self.window_end = self.window_around(&first.key, &last.key);
                }
            }
            None if is_narrowed => {
                self.start = Some(std::mem::replace(&mut self.window_end, self.end.clone()))
            }
            None => {}
        }
        self.page = std::mem::take(&mut response.kvs).into_iter();
        Ok(response)
    }

    /// The end of a range that probably holds some pages like the one from `first` to `last`.
    ///
    /// A member counts all keys of a range, whatever the limit. If each page named the end of the prefix, the time would
    /// grow with the square of the number of keys.
    fn window_around(&self, first: &[u8], last: &[u8]) -> Bytes {
        let common_len = first.iter().zip(last).take_while(|(first, last)| first == last).count();
        prefix_range(last[..common_len.saturating_sub(1).max(self.prefix_len)].to_vec()).1
    }
}

impl Iterator for Pages<'_> {
    type Item = Result<KeyValue, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.page.len() == 0 && self.start.is_some() {
            if let Err(failure) = self.turn() {
                return Some(Err(failure));
            }
        }
        self.page.next().map(Ok)
    }
}

/// What a response should have.
const PAGE_BYTES: usize = 2 << 20;
/// A larger response is dropped unread, unless it has only one key.
pub(crate) const PAGE_BYTES_MAX: usize = 8 * PAGE_BYTES;
/// As in Go's `make-mirror`. This bounds what a member builds when large values follow small ones.
const PAGE_KEYS_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::ResponseHeader;
    use std::collections::BTreeMap;
    use stdx::prng::Prng;

    /// A member whose revision grows with each request.
    #[derive(Default)]
    struct Member {
        keys: BTreeMap<Bytes, Bytes>,
        revisions_read: Vec<i64>,
        counted: usize,
        rejected: usize,
    }

    impl Member {
        fn range(&mut self, request: RangeRequest) -> Option<RangeResponse> {
            let is_inside = |(key, _): &(&Bytes, _)| request.range_end == "\0" || **key < request.range_end;
            let all = self.keys.range(request.key.clone()..).take_while(is_inside);
            let kv = |(key, value): (&Bytes, &Bytes)| KeyValue {
                key: key.clone(),
                value: value.clone(),
                ..Default::default()
            };
            let (count, kvs) =
                (all.clone().count(), Vec::from_iter(all.take(request.limit as usize).map(kv)));
            self.revisions_read.push(request.revision);
            self.counted += count;
            let header =
                Some(ResponseHeader { revision: 6 + self.revisions_read.len() as i64, ..Default::default() });
            let response = RangeResponse { header, more: count > kvs.len(), count: count as i64, kvs };
            let fits = request.limit == 1 || response.encoded_len() <= PAGE_BYTES_MAX;
            self.rejected += usize::from(!fits);
            fits.then_some(response)
        }

        #[track_caller]
        fn check(&mut self, prefix: &[u8]) {
            let expected = Vec::from_iter(self.keys.keys().filter(|key| key.starts_with(prefix)).cloned());
            let stream = Stream::paged(prefix, At::Newest, |request| Ok(self.range(request))).unwrap();
            assert_eq!((stream.total(), stream.revision()), (expected.len() as u64, 7));
            assert_eq!(Vec::from_iter(stream.map(|kv| kv.unwrap().key)), expected);
            assert!(self.revisions_read[1..].iter().all(|revision| *revision == 7));
        }
    }

    #[test]
    fn each_key_of_the_prefix_is_read_once_at_one_revision() {
        for seed in 0..200 {
            println!("seed {seed}");
            let mut random = Prng::new(seed);
            let mut word = |min| {
                let len = min + random.below(7 - min);
                Vec::from_iter((0..len).map(|_| b"\0a\xff"[random.below(3) as usize]))
            };
            let keys = (0..seed * 2).map(|_| (word(1).into(), Bytes::new())).collect();
            let prefix = word(2);
            Member { keys, ..Member::default() }.check(&prefix[..seed as usize % 3]);
        }
    }

    #[test]
    fn the_member_does_not_count_the_whole_prefix_for_each_page() {
        const KEYS: usize = 100_000;
        let keys = (0..KEYS).map(|n| (format!("/app/{n:07}").into(), Bytes::new())).collect();
        let mut member = Member { keys, ..Member::default() };
        member.check(b"/app/");
        assert!(member.counted < KEYS * KEYS / PAGE_KEYS_MAX / 4, "{}", member.counted);
    }

    #[test]
    fn pages_shrink_for_large_values_and_grow_again() {
        let large = Bytes::from(vec![0; PAGE_BYTES_MAX + 1]);
        let size = |n| match n {
            2000..2100 => 1 << 20,
            2100 => large.len(),
            _ => 1,
        };
        let keys = (0..5000).map(|n| (format!("{n:04}").into(), large.slice(..size(n)))).collect();
        let mut member = Member { keys, ..Member::default() };
        member.check(b"");
        assert!((1..10).contains(&member.rejected), "{}", member.rejected);
        // One request for each large value, and few for the others.
        assert!(member.revisions_read.len() < 101 + 30, "{}", member.revisions_read.len());
    }
}
