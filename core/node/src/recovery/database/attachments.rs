//! Which keys have a lease, collected during boot without a second copy of the keys.

use bytes::Bytes;
use mvcc::{Index, KeyRange, Record, Scan};
use std::ops::ControlFlow;
use types::Revision;

/// The puts with a lease among consecutive records.
#[derive(Default)]
pub(super) struct Attachments {
    /// In revision order.
    puts: Vec<(Revision, i64)>,
    /// The least and the greatest of their keys.
    span: Option<(Vec<u8>, Vec<u8>)>,
}

impl Attachments {
    /// Notes the next record in revision order, if it has a `lease`.
    pub fn push(&mut self, record: &Record<'_>, lease: Option<i64>) {
        if let Some(lease) = lease {
            self.puts.push((record.revision, lease));
            self.cover(record.key);
        }
    }

    /// Appends the puts of the records that follow these.
    pub fn append(&mut self, next: Self) {
        self.puts.extend(next.puts);
        next.span.iter().flat_map(|(least, greatest)| [least, greatest]).for_each(|key| self.cover(key));
    }

    fn cover(&mut self, key: &[u8]) {
        let (least, greatest) = self.span.get_or_insert_with(|| (key.to_vec(), key.to_vec()));
        if key < least.as_slice() {
            key.clone_into(least);
        } else if key > greatest.as_slice() {
            key.clone_into(greatest);
        }
    }

    /// The keys whose last put up to revision `at` has a lease, ascending, with that lease.
    pub fn resolve(self, index: &Index, at: i64) -> Vec<(Bytes, i64)> {
        let mut attached = Vec::new();
        let Some((least, greatest)) = self.span else { return attached };
        let end = [&greatest[..], &[0]].concat().into();
        let mut scan = Scan::new(KeyRange::Span { start: least.into(), end }, at);
        while !scan.is_done() {
            scan.step(index, 1024, |key, found| {
                if let Ok(put) = self.puts.binary_search_by_key(&found.modified, |(revision, _)| *revision) {
                    attached.push((key.to_bytes(), self.puts[put].1));
                }
                ControlFlow::Continue(())
            });
        }
        attached
    }
}
