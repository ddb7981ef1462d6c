//! Makes the last segment durable as it was read, before anything is appended to it (contract C3).
//!
//! An fsync alone does not: it skips the pages of an earlier one that failed (see [`vfs::rewrite`]). Nothing tells whether one did, so
//! every opening assumes it. Earlier segments were fsynced successfully before the next one got its name.

use crate::error::Result;
use crate::reader::{End, Next, Reader};
use crate::record::Kind;
use crate::segment::Segment;
use vfs::{Cx, ErrorKind};

/// How much of a segment its own records show to be fsynced.
///
/// In Go etcd and oxetcd alike, a STATE record ends a batch, a batch with entries is fsynced before the next one is written, and a
/// failed fsync stops the process. So a record after a STATE shows that the entries before that STATE were fsynced.
#[derive(Default)]
pub(crate) struct SyncedPrefix {
    last_entry_end: u64,
    last_entry_end_before_state: u64,
    len: u64,
}

impl SyncedPrefix {
    /// Takes the next record, which ends at the offset `end`.
    pub(crate) fn note(&mut self, kind: Kind, end: u64) {
        self.len = self.last_entry_end_before_state;
        match kind {
            Kind::Entry => self.last_entry_end = end,
            Kind::State => self.last_entry_end_before_state = self.last_entry_end,
            Kind::Crc | Kind::Metadata | Kind::Snapshot => {}
        }
    }
}

/// Erases what follows `end`, and makes that and the records before it durable.
pub(crate) async fn settle(
    cx: &Cx,
    tail: &Segment,
    synced: &SyncedPrefix,
    end: &End,
    segment_size_bytes: u64,
) -> Result<()> {
    assert!(synced.len <= end.offset, "no fsynced entry is erased");
    // Unconditional, because some file systems serve direct reads from the cache. Not the whole segment, because on a copy-on-write
    // file system that needs as much free space.
    vfs::rewrite(&*tail.file, synced.len..end.offset)?;
    erase_after(tail, end, segment_size_bytes)?;
    cx.sync_data(&tail.file).await?;
    if is_on_device(tail, end) {
        return Ok(());
    }
    // Go etcd or an older release was restarted after the failure, and has appended after the hole.
    vfs::rewrite(&*tail.file, 0..end.offset)?;
    cx.sync_data(&tail.file).await?;
    if is_on_device(tail, end) {
        return Ok(());
    }
    // Not `Error::Corrupt`: the kernel may have evicted unacknowledged records meanwhile, and the next start does without them.
    let detail = "the disk does not return the records that were just read and fsynced; check the disk and restart the member, \
                  and if this repeats, reboot the host";
    Err(vfs::Error::new("verify", tail.file.path(), ErrorKind::Other, detail).into())
}

fn erase_after(tail: &Segment, end: &End, segment_size_bytes: u64) -> vfs::Result<()> {
    for (offset, byte) in &end.restored {
        tail.file.write_at(*offset, &[*byte])?;
    }
    tail.file.set_len(end.offset)?;
    if end.offset < segment_size_bytes {
        tail.file.allocate(segment_size_bytes)?;
    }
    Ok(())
}

/// Whether direct reads find the same records. An error counts as a difference: ext4 can fail the direct read of an unwritten page.
fn is_on_device(tail: &Segment, end: &End) -> bool {
    let Ok(mut reader) = Reader::new(std::slice::from_ref(tail)) else { return false };
    reader.bypass_page_cache();
    reader.expect_no_torn_write();
    loop {
        match reader.next() {
            Ok(Next::Record(_)) => {}
            Ok(Next::End(found)) => return (found.offset, found.crc) == (end.offset, end.crc),
            Err(_) => return false,
        }
    }
}
