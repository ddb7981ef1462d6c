//! Appends more KVs to a bucket than fit in memory, by writing their leaves as they arrive.
//!
//! That is crash-safe: like all pages of a commit, these count as free until its meta page is durable.

use crate::checksums::checksum;
use crate::error::{Error, Result};
use crate::format::{MAX_KEY_LEN, MAX_VALUE_LEN, PageId};
use crate::output::{BranchElement, Output, Run};
use crate::page::LeafElement;
use bytes::Bytes;
use vfs::File;

/// See [`crate::Db::commit_appending`].
pub(crate) struct Appendix<'a> {
    pub bucket: &'a [u8],
    pub pairs: &'a mut (dyn Iterator<Item = (Bytes, Bytes)> + Send),
}

/// The leaves that were written.
#[derive(Default)]
pub(crate) struct Appended {
    /// The first key and the page of each leaf.
    leaves: Vec<(Vec<u8>, PageId)>,
    pub checksums: Vec<(PageId, u32)>,
}

impl Appended {
    /// The elements that refer to these leaves in the parent branch.
    pub fn elements(&self) -> Vec<BranchElement<'_>> {
        self.leaves.iter().map(|(key, page)| BranchElement { key, page: *page }).collect()
    }
}

impl Appendix<'_> {
    /// Writes the leaves to `file`.
    ///
    /// # Panics
    /// If the keys do not ascend.
    pub fn write(&mut self, file: &dyn File, output: &mut Output<'_>) -> Result<Appended> {
        let (mut appended, mut last) = (Appended::default(), Bytes::new());
        let earlier = std::mem::take(&mut output.runs);
        loop {
            let chunk = self.next_chunk(&mut last)?;
            if chunk.is_empty() {
                output.runs = earlier;
                return Ok(appended);
            }
            let elements: Vec<_> =
                chunk.iter().map(|(key, value)| LeafElement { flags: 0, key, value }).collect();
            appended
                .leaves
                .extend(output.leaves(&elements).into_iter().map(|leaf| (leaf.key.to_vec(), leaf.page)));
            for Run { first, bytes } in std::mem::take(&mut output.runs) {
                file.write_at(first.0 * output.page_size as u64, &bytes)?;
                let sums = bytes.chunks(output.page_size).map(checksum);
                appended.checksums.extend((first.0..).map(PageId).zip(sums));
            }
        }
    }

    fn next_chunk(&mut self, last: &mut Bytes) -> Result<Vec<(Bytes, Bytes)>> {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        while bytes < CHUNK_BYTES
            && let Some((key, value)) = self.pairs.next()
        {
            if key.is_empty() || key.len() > MAX_KEY_LEN || value.len() > MAX_VALUE_LEN {
                let bucket = String::from_utf8_lossy(self.bucket).into_owned();
                return Err(Error::PairSize { bucket, key_len: key.len(), value_len: value.len() });
            }
            assert!(*last < key, "appended keys ascend");
            bytes += size_of::<(Bytes, Bytes)>() + key.len() + value.len();
            last.clone_from(&key);
            chunk.push((key, value));
        }
        Ok(chunk)
    }
}

/// The bytes of KVs that are held in memory at a time.
const CHUNK_BYTES: usize = 1 << 20;
