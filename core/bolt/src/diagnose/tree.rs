//! A walk of all trees that verifies nothing, and skips the pages that it cannot parse.

use crate::error::Result;
use crate::format::{
    BUCKET_HEADER_LEN, ELEMENT_LEN, FIRST_DATA_PAGE, FLAG_BRANCH, FLAG_FREELIST, FLAG_LEAF, Meta,
    PAGE_HEADER_LEN, PageHeader, PageId, u32_at, u64_at,
};
use crate::walk::PageSet;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;
use vfs::File;

/// The most that is read of one key or value.
const PREFIX_BYTES: u64 = 4096;

/// The state of `meta`, with the content of some pages replaced.
pub(super) struct Tree<'a> {
    pub file: &'a dyn File,
    pub meta: Meta,
    pub replaced: &'a BTreeMap<PageId, Vec<u8>>,
}

/// A page with its overflow pages. Positions are offsets in the file.
pub(super) struct Node {
    /// `None` in the root tree.
    pub bucket: Option<Bytes>,
    page_size: u64,
    extent: Range<u64>,
    /// Where the padding begins.
    used_end: u64,
    children: Vec<PageId>,
    records: Vec<Record>,
}

struct Record {
    element_at: u64,
    key: Range<u64>,
    value: Range<u64>,
}

impl Node {
    pub fn pages(&self) -> impl Iterator<Item = PageId> {
        (self.extent.start / self.page_size..self.extent.end / self.page_size).map(PageId)
    }

    /// The offset of the padding within page `id`; the page size if it has none.
    pub fn padding_at(&self, id: PageId) -> usize {
        self.used_end.saturating_sub(id.0 * self.page_size).min(self.page_size) as usize
    }
}

impl Tree<'_> {
    /// Visits each reachable node once.
    pub fn walk(
        &self,
        progress: &mut dyn FnMut(u64, u64),
        visit: &mut dyn FnMut(&Node) -> Result<()>,
    ) -> Result<()> {
        let Meta { root, freelist, high_water, page_size, .. } = self.meta;
        let (mut done, total) = (0, high_water.0 * u64::from(page_size));
        let queued = PageSet::new(high_water);
        let mut stack: Vec<_> = freelist.into_iter().chain([root]).map(|id| (id, None)).collect();
        while let Some((id, bucket)) = stack.pop() {
            let Some(node) = self.node(id, bucket)? else { continue };
            let overflow = (node.extent.end - node.extent.start) / node.page_size - 1;
            if !queued.insert(PageId(id.0 + 1), overflow) {
                continue;
            }
            let mut below: Vec<_> = node.children.iter().map(|id| (*id, node.bucket.clone())).collect();
            for record in node.records.iter().filter(|_| node.bucket.is_none()) {
                let first = u64_at(&self.read_prefix(&record.value)?, 0).unwrap_or(0);
                below.push((PageId(first), Some(self.read_prefix(&record.key)?.into())));
            }
            stack.extend(below.into_iter().rev().filter(|(id, _)| queued.insert(*id, 1)));
            visit(&node)?;
            done = total.min(done + node.extent.end - node.extent.start);
            progress(done, total);
        }
        Ok(())
    }

    /// Visits the beginnings of key and value of each record of `node` that has bytes on page `id`.
    pub fn records_on(&self, node: &Node, id: PageId, visit: &mut dyn FnMut(&[u8], &[u8])) -> Result<()> {
        let page = id.0 * node.page_size..(id.0 + 1) * node.page_size;
        for Record { element_at, key, value } in &node.records {
            if page.contains(element_at) || key.start < page.end && value.end > page.start {
                visit(&self.read_prefix(key)?, &self.read_prefix(value)?);
            }
        }
        Ok(())
    }

    /// The beginning of the value of `key` in `bucket`. It searches the whole bucket, which should be small.
    pub fn value(&self, bucket: &[u8], key: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(stored) = self.search(self.node(self.meta.root, None)?, bucket)? else { return Ok(None) };
        let root = match self.inline_node(&stored)? {
            None => self.node(PageId(u64_at(&self.read_prefix(&stored)?, 0).unwrap_or(0)), None)?,
            inline => inline,
        };
        self.search(root, key)?.map(|value| self.read_prefix(&value)).transpose()
    }

    /// Visits the values of `bucket` that are stored in `node`.
    pub fn visit_values(&self, node: &Node, bucket: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<()> {
        for Record { key, value, .. } in &node.records {
            if node.bucket.as_deref() == Some(bucket) {
                visit(&self.read(value.start, value.end - value.start)?);
            } else if node.bucket.is_none()
                && self.read_prefix(key)? == bucket
                && let Some(inline) = self.inline_node(value)?
            {
                self.visit_values(
                    &Node { bucket: Some(Bytes::copy_from_slice(bucket)), ..inline },
                    bucket,
                    visit,
                )?;
            }
        }
        Ok(())
    }

    /// The page of a small bucket, which is `stored` whole in the list of buckets.
    fn inline_node(&self, stored: &Range<u64>) -> Result<Option<Node>> {
        let bytes = self.read_prefix(stored)?;
        match (u64_at(&bytes, 0), bytes.get(BUCKET_HEADER_LEN..).and_then(PageHeader::decode)) {
            (Some(0), Some(inline)) => {
                self.parse(inline, stored.start + BUCKET_HEADER_LEN as u64..stored.end, None)
            }
            _ => Ok(None),
        }
    }

    /// Where the value of `key` is, in the tree below `root`.
    fn search(&self, root: Option<Node>, key: &[u8]) -> Result<Option<Range<u64>>> {
        let (queued, mut below, mut node) = (PageSet::new(self.meta.high_water), Vec::new(), root);
        loop {
            for Record { key: stored, value, .. } in node.iter().flat_map(|node| &node.records) {
                if self.read_prefix(stored)? == key {
                    return Ok(Some(value.clone()));
                }
            }
            below.extend(node.iter().flat_map(|node| &node.children).filter(|id| queued.insert(**id, 1)));
            let Some(id) = below.pop() else { return Ok(None) };
            node = self.node(id, None)?;
        }
    }

    fn node(&self, id: PageId, bucket: Option<Bytes>) -> Result<Option<Node>> {
        if !(FIRST_DATA_PAGE..self.meta.high_water).contains(&id) {
            return Ok(None);
        }
        let page_size = u64::from(self.meta.page_size);
        let start = id.0 * page_size;
        let header = PageHeader::decode(&self.read(start, PAGE_HEADER_LEN as u64)?)
            .filter(|header| header.id == id && u64::from(header.overflow) < self.meta.high_water.0 - id.0);
        let Some(header) = header else { return Ok(None) };
        self.parse(header, start..start + (u64::from(header.overflow) + 1) * page_size, bucket)
    }

    /// `extent` begins with `header`.
    fn parse(&self, header: PageHeader, extent: Range<u64>, bucket: Option<Bytes>) -> Result<Option<Node>> {
        let (Range { start, end }, page_size) = (extent, u64::from(self.meta.page_size));
        let (children, records) = Default::default();
        let mut node = Node { bucket, page_size, extent: start..end, used_end: end, children, records };
        if header.flags == FLAG_FREELIST {
            return Ok(Some(node));
        }
        let (first, table_len) =
            (start + PAGE_HEADER_LEN as u64, u64::from(header.count) * ELEMENT_LEN as u64);
        if !matches!(header.flags, FLAG_BRANCH | FLAG_LEAF) || first + table_len > end {
            return Ok(None);
        }
        node.used_end = first + table_len;
        let table = self.read(first, table_len)?;
        for (element_at, element) in (first..).step_by(ELEMENT_LEN).zip(table.chunks(ELEMENT_LEN)) {
            let word = |at| u64::from(u32_at(element, at).unwrap_or(0));
            if header.flags == FLAG_BRANCH {
                node.used_end = node.used_end.max(element_at + word(0) + word(4));
                node.children.extend(u64_at(element, 8).map(PageId));
                continue;
            }
            let key = element_at + word(4)..element_at + word(4) + word(8);
            let value = key.end..key.end + word(12);
            node.used_end = node.used_end.max(value.end);
            if value.end <= end {
                node.records.push(Record { element_at, key, value });
            }
        }
        Ok(Some(node))
    }

    fn read_prefix(&self, range: &Range<u64>) -> Result<Vec<u8>> {
        self.read(range.start, PREFIX_BYTES.min(range.end - range.start))
    }

    fn read(&self, offset: u64, len: u64) -> Result<Vec<u8>> {
        let (page_size, mut bytes) = (u64::from(self.meta.page_size), vec![0; len as usize]);
        self.file.read_at(offset, &mut bytes)?;
        for (id, page) in self.replaced.range(PageId(offset / page_size)..=PageId((offset + len) / page_size))
        {
            let page_at = id.0 * page_size;
            let (from, to) = (offset.max(page_at), (offset + len).min(page_at + page_size));
            bytes[(from - offset) as usize..(to - offset) as usize]
                .copy_from_slice(&page[(from - page_at) as usize..(to - page_at) as usize]);
        }
        Ok(bytes)
    }
}
