//! Appends in whole pages. For a part of a page that it has evicted, the kernel reads the page first, behind all other reads.

const PAGE_BYTES: usize = 4096;
/// A larger append is not worth the copy.
const PADDED_BYTES_MAX: usize = 64 << 10;

/// The end of the last append to a file.
#[derive(Default)]
pub(crate) struct PageTail {
    /// Of a page.
    start: u64,
    /// What that page holds.
    bytes: Vec<u8>,
}

impl PageTail {
    /// Has `write` put `data` at `offset` of a file of `len` bytes, which has only zeros from there on. If the beginning of the
    /// first page is known, it gets whole pages.
    pub fn append<E>(
        &mut self,
        (offset, data): (u64, &[u8]),
        len: u64,
        write: impl FnOnce(u64, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let end = offset + data.len() as u64;
        let (start, mut bytes) = (self.start, std::mem::take(self).bytes);
        let in_last_page = (end % PAGE_BYTES as u64) as usize;
        if start + bytes.len() as u64 == offset
            && data.len() <= PADDED_BYTES_MAX
            && end.next_multiple_of(PAGE_BYTES as u64) <= len
        {
            bytes.extend_from_slice(data);
            let filled = bytes.len();
            bytes.resize(filled.next_multiple_of(PAGE_BYTES), 0);
            write(start, &bytes)?;
            bytes.truncate(filled);
            bytes.drain(..filled - in_last_page);
        } else {
            write(offset, data)?;
            let Some(first) = data.len().checked_sub(in_last_page) else { return Ok(()) };
            bytes.clear();
            bytes.extend_from_slice(&data[first..]);
        }
        *self = Self { start: end - in_last_page as u64, bytes };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_appends_write_whole_pages_and_leave_the_same_file() {
        let (mut tail, mut file, mut expected) = (PageTail::default(), vec![0; 300_000], vec![1; 100]);
        file[..100].fill(1);
        let mut whole = Vec::new();
        for (number, len) in [10, 5000, 10, 3072, 4096, 7, 70_000, 1, 217_000, 700].into_iter().enumerate() {
            let data = vec![number as u8 + 2; len];
            let write = |at: u64, bytes: &[u8]| {
                whole.push(at.is_multiple_of(4096) && bytes.len().is_multiple_of(4096));
                file[at as usize..][..bytes.len()].copy_from_slice(bytes);
                Ok::<_, ()>(())
            };
            tail.append((expected.len() as u64, &data), 300_000, write).unwrap();
            expected.extend(data);
            assert!(
                file[..expected.len()] == expected && file[expected.len()..].iter().all(|byte| *byte == 0)
            );
        }
        assert_eq!(whole, [false, false, true, true, true, true, false, true, false, false]);
    }
}
